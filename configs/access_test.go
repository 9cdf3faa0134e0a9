package configs

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

const validIssuerConfig = `node_id: n1
allow_plain: true
access:
  issuers:
  - issuer: https://login.bank.example
    client_id: cli
    audiences: {admin: [cli], data: [api]}
    roles: [{group: g, role: user, tenant: acme}]
    request_scopes: [{tenant: acme, project: p, env: test, service_account: people}]
`

func TestOmittedSingleSignOnSettingsGetDefaults(t *testing.T) {
	s, err := Decode("s.yaml", strings.NewReader(validIssuerConfig))
	if err != nil {
		t.Fatal(err)
	}
	i := s.Access.Issuers[0]
	if !slices.Equal(i.Algorithms, []string{"RS256", "ES256"}) || !slices.Equal(i.Scopes, []string{"openid", "email"}) ||
		i.Claims != (Claims{Email: "email", Groups: "groups", Tenant: "tenant"}) {
		t.Errorf("completed: %+v", i)
	}
	if s.Access.Token != TokenPlatform || s.Access.TokenReadsContent() {
		t.Errorf("with an issuer the token's scope is %q", s.Access.Token)
	}
	const noIssuer = "node_id: n1\nallow_plain: true\n"
	s, err = Decode("s.yaml", strings.NewReader(noIssuer))
	if err != nil || s.Access.Token != TokenAll || !s.Access.TokenReadsContent() {
		t.Errorf("without an issuer the token's scope is %q, %v", s.Access.Token, err)
	}
	s, err = Decode("s.yaml", strings.NewReader(noIssuer+"access: {token: platform}\n"))
	if err != nil || s.Access.TokenReadsContent() {
		t.Errorf("a token that was narrowed: %q, %v", s.Access.Token, err)
	}
	if d := Defaults(); !d.Access.TokenReadsContent() {
		t.Error("a configuration made in code without an issuer does not let the token read")
	}
}

// An omitted value must never match every user, and each error must name its field.
func TestInvalidSingleSignOnSettingsAreRejected(t *testing.T) {
	const path = "access.issuers[0]"
	for _, tt := range []struct{ name, old, new, want string }{
		{"no issuer", "issuer: https://login.bank.example", "issuer: \"\"", path + ".issuer: is missing"},
		{"http", "https://login", "http://login", path + ".issuer: must use https"},
		{"no host", "https://login.bank.example", "https://", path + ".issuer: \"https://\" is not an issuer"},
		{"query", "bank.example", "bank.example?x=1", path + ".issuer: \"https://login.bank.example?x=1\" is not an issuer"},
		{"password", "https://login", "https://a:b@login", " is not an issuer"},
		{"scheme", "https://login", "file://login", path + ".issuer: must use https"},
		{"no client", "client_id: cli", "client_id: \"\"", path + ".client_id: is missing"},
		{"no audience", "audiences: {admin: [cli], data: [api]}", "audiences: {}", path + ".audiences: must have an audience under admin or data"},
		{"empty audience", "admin: [cli]", `admin: [""]`, path + ".audiences.admin[0]: is empty"},
		{"empty data audience", "data: [api]", `data: [api, " "]`, path + ".audiences.data[1]: is empty"},
		{"none", "client_id: cli", "client_id: cli\n    algorithms: [none]", path + `.algorithms[0]: "none" cannot be trusted`},
		{"none in capitals", "client_id: cli", "client_id: cli\n    algorithms: [None]", path + `.algorithms[0]: "None" cannot be trusted`},
		{"shared secret", "client_id: cli", "client_id: cli\n    algorithms: [RS256, HS256]", path + `.algorithms[1]: "HS256" cannot be trusted`},
		{"scopes", "client_id: cli", "client_id: cli\n    scopes: [email]", path + ".scopes: must include openid"},
		{"ca without tls", "issuer: https://login.bank.example", "issuer: http://127.0.0.1:5556\n    ca_file: /a", path + ".ca_file: has no effect"},
		{"no roles", "roles: [{group: g, role: user, tenant: acme}]", "roles: []", path + ".roles: must have a rule"},
		{"rule for all", "group: g, role", "role", path + ".roles[0]: must have a group, or a claim and a value"},
		{"empty group", "group: g", `group: ""`, path + ".roles[0]: must have a group, or a claim and a value"},
		{"half a claim", "group: g, role", "claim: c, role", path + ".roles[0]: must have both a claim and a value"},
		{"group and claim", "group: g, role", "group: g, claim: c, value: v, role", path + ".roles[0]: must have either"},
		{"no role", "role: user, tenant", "tenant", path + ".roles[0].role: is missing"},
		{"role", "role: user", "role: root", path + `.roles[0].role: "root" is not a role`},
		{"role of nothing", "role: user, tenant: acme", "role: tenant-owner", path + ".roles[0].tenant: is missing"},
		{"admin of a tenant", "role: user", "role: platform-admin", path + ".roles[0].role: platform-admin is not a tenant role"},
		{"both tenants", "tenant: acme}]\n    request_scopes", "tenant: acme, tenant_claim: true}]\n    request_scopes", path + ".roles[0].tenant: cannot be combined"},
		{"tenant name", "tenant: acme}]\n    request_scopes", "tenant: ACME}]\n    request_scopes", path + `.roles[0].tenant: "ACME" is not a valid name`},
		{"no request scope", "request_scopes: [{tenant: acme, project: p, env: test, service_account: people}]", "request_scopes: []", path + ".request_scopes: must have a rule"},
		{"scope without a tenant", "{tenant: acme, project", "{project", path + ".request_scopes[0].tenant: is missing"},
		{"no project", "project: p, env", "env", path + ".request_scopes[0].project: is missing"},
		{"no account", ", service_account: people", "", path + ".request_scopes[0].service_account: is missing"},
		{"env", "env: test", "env: Staging", path + `.request_scopes[0].env: "Staging" is not a valid environment name`},
		{"scopes without a data audience", ", data: [api]", "", path + ".request_scopes: has no effect without audiences.data"},
		{"reach", "access:\n", "access:\n  token: most\n", `access.token: "most" is not a token scope`},
		{"field", "client_id", "clientid", "unknown field; did you mean client_id?"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			in := strings.Replace(validIssuerConfig, tt.old, tt.new, 1)
			if in == validIssuerConfig {
				t.Fatal("the case changes nothing")
			}
			_, err := Decode("s.yaml", strings.NewReader(in))
			var errs Errors
			if !errors.As(err, &errs) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got\n%v\nwant\n%s", err, tt.want)
			}
		})
	}
	_, issuer, _ := strings.Cut(validIssuerConfig, "  - issuer")
	twice := validIssuerConfig + "  - issuer" + issuer
	if _, err := Decode("s.yaml", strings.NewReader(twice)); err == nil || !strings.Contains(err.Error(), "access.issuers[1].issuer: duplicates") {
		t.Errorf("one issuer twice: %v", err)
	}
}
