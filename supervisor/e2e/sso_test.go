package e2e_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// minimalChatBody is a minimal chat request for the route "model".
const minimalChatBody = `{"model":"model","messages":[{"role":"user","content":"hello"}]}`

// singleSignOnConfig returns the node configuration that trusts an issuer and assigns roles by rules.
func singleSignOnConfig(issuer, rules string) string {
	return fmt.Sprintf(`access:
  issuers:
    - issuer: %s
      client_id: %s
      scopes: [openid, email, groups, offline_access]
      audiences: {admin: [%[2]s], data: [%s]}
      roles:
%s
      request_scopes:
        - {tenant: fraud, project: app, env: test, service_account: bot}
`, issuer, adminClientID, inferenceClientID, rules)
}

// roleRulesByEmail assigns roles for an issuer without groups.
const roleRulesByEmail = `        - {claim: email, value: admin@bank.example, role: platform-admin}
        - {claim: email, value: revision@bank.example, role: auditor}
        - {claim: email, value: olga@fraud.example, role: tenant-owner, tenant: fraud}
        - {claim: email, value: dan@fraud.example, role: user, tenant: fraud}
        - {claim: email, value: ruth@risk.example, role: tenant-owner, tenant: risk}`

// roleRulesByGroup assigns roles by the groups claim.
const roleRulesByGroup = `        - {group: platform, role: platform-admin}
        - {group: fraud-leads, role: tenant-owner, tenant: fraud}`

// Users sign in with Dex and have exactly the permissions of their roles. Each read of a tenant's
// request log is recorded in that tenant's audit log.
func TestSignedInUsersAreLimitedByTheirRoles(t *testing.T) {
	longParallelTest(t)
	dex := identityProviderDir.startDex(t, dexOptions{emails: []string{
		"admin@bank.example", "revision@bank.example", "olga@fraud.example", "dan@fraud.example", "ruth@risk.example", "nobody@bank.example",
	}})
	n, upstream := startServer(t, singleSignOnConfig(dex.issuer, roleRulesByEmail)), startUpstream(t)
	fraud, risk := n.createTenant("fraud", "{}", upstream), n.createTenant("risk", "{}", upstream)
	served := n.chat(200, fraud.Key, minimalChatBody)
	n.chat(200, risk.Key, minimalChatBody)

	admin := n.newCLIUser("admin@bank.example")
	olga := n.newCLIUser("olga@fraud.example")
	dev := n.newCLIUser("dan@fraud.example")
	admin.signIn()
	olga.signIn("--device")
	dev.signIn()
	result := n.newCLIUser("nobody@bank.example").run("key", "list")
	if result.ExitCode != 2 || !strings.Contains(result.Stderr, "bulkhead login") {
		t.Errorf("without a sign-in: exit %d %s", result.ExitCode, result.Stderr)
	}

	// An owner manages the keys and reads the log of one tenant only.
	createKey := []string{"key", "create", "--tenant", "fraud", "--project", "app", "--service-account", "bot", "-o", "json"}
	made := decode[testbed.APIKey](t, olga.mustRun(append(createKey, "--env", "prod")...))
	n.chat(200, made.Key, minimalChatBody)
	if list := olga.mustRun("key", "list", "-o", "json"); strings.Contains(list, risk.ID) || !strings.Contains(list, made.ID) {
		t.Errorf("an owner lists %s", list)
	}
	if log := olga.mustRun("logs", "--tenant", "fraud", "-o", "json"); !strings.Contains(log, served.RequestID()) {
		t.Errorf("an owner reads %s", log)
	}
	olga.expectDenied(`Tenant "risk" was not found`, "logs", "--tenant", "risk")
	olga.expectDenied(`Tenant "absent" was not found`, "logs", "--tenant", "absent")
	olga.expectDenied("", "tenant", "suspend", "fraud")

	// A platform administrator reads a tenant's log only with the owner's grant and a reason.
	admin.expectDenied("", "logs", "--tenant", "fraud", "--reason", "curious")
	olga.mustRun("grant", "create", "--tenant", "fraud", "--to", admin.email, "--expires-in", "1h", "--reason", "case 7")
	admin.expectDenied("reason", "logs", "--tenant", "fraud")
	log := admin.mustRun("logs", "--tenant", "fraud", "--reason", "case 7: slow answers", "-o", "json")
	if !strings.Contains(log, served.RequestID()) {
		t.Errorf("with a grant: %s", log)
	}
	admin.expectDenied("", "logs", "--tenant", "risk", "--reason", "case 7")
	auditRecords := olga.mustRun("audit", "--tenant", "fraud", "--action", "logs", "-o", "json")
	if !strings.Contains(auditRecords, "case 7: slow answers") || !strings.Contains(auditRecords, admin.email) ||
		!strings.Contains(auditRecords, `"denied"`) {
		t.Errorf("the tenant's audit log does not record the reads: %s", auditRecords)
	}

	// A user can create a short-lived personal key in the test environment, and nothing in production.
	own := decode[testbed.APIKey](t, dev.mustRun(append(createKey, "--personal", "--env", "test")...))
	n.chat(200, own.Key, minimalChatBody)
	dev.expectDenied("", append(createKey, "--personal", "--env", "prod")...)
	dev.expectDenied("", "logs", "--tenant", "fraud")
	if list := dev.mustRun("key", "list", "-o", "json"); strings.Contains(list, made.ID) || !strings.Contains(list, own.ID) {
		t.Errorf("a user lists %s", list)
	}

	// An auditor verifies the audit log, but cannot read request logs or change anything.
	auditor := n.newCLIUser("revision@bank.example")
	auditor.signIn()
	auditor.mustRun("audit", "verify")
	auditor.expectDenied("", "logs", "--tenant", "fraud", "--reason", "audit")
	auditor.expectDenied("", "key", "revoke", made.ID)
	n.chat(200, made.Key, minimalChatBody)

	// With an issuer configured, the admin token no longer reads tenants' logs.
	n.expectFailure(1, "", "logs", "--tenant", "fraud")
	olga.mustRun("logout")
	if result := olga.run("key", "list"); result.ExitCode != 2 {
		t.Errorf("after the logout: exit %d %s", result.ExitCode, result.Stderr)
	}
}

// Every kind of invalid token gets 401 on the inference and admin ports and never reaches the upstream. A
// valid token is served, and its request is logged for the user.
func TestForgedUserTokensAreRejected(t *testing.T) {
	longParallelTest(t)
	users := []string{"dan@fraud.example", "ruth@risk.example"}
	dex := identityProviderDir.startDex(t, dexOptions{emails: users})
	brief := identityProviderDir.startDex(t, dexOptions{emails: users, tokenLifetime: "1s"})
	n, upstream := startServer(t, singleSignOnConfig(dex.issuer, roleRulesByEmail)+"  token: all\n"), startUpstream(t)
	n.createTenant("fraud", "{}", upstream)
	admin, data := dex.issueToken(adminClientID, users[0]), dex.issueToken(inferenceClientID, users[0])

	line := n.waitForLogRecord("fraud", n.chat(200, data, minimalChatBody).RequestID())
	if line.KeyOwner != users[0] || line.Env != "test" || line.Account != "bot" || !strings.HasPrefix(line.KeyID, "user_") {
		t.Errorf("a user's request is logged as %+v", line)
	}
	if resp := n.adminGet("/admin/v1/whoami", admin); resp.Status != 200 || !strings.Contains(resp.Body, users[0]) {
		t.Errorf("whoami: %s", resp)
	}
	calls, _, _ := upstream.Charged()

	pem := dex.publicKey()
	modulus, err := base64.RawURLEncoding.DecodeString(pem["n"])
	requireNoError(t, err)
	for port, good := range map[string]string{"admin": admin, "data": data} {
		f := parseJWT(t, good)
		other := dex.issueToken(unrelatedClientID, users[0])
		bad := map[string]string{
			"another audience":       other,
			"the other port's":       map[string]string{"admin": data, "data": admin}[port],
			"another issuer":         brief.issueToken(map[string]string{"admin": adminClientID, "data": inferenceClientID}[port], users[0]),
			"alg none":               f.unsigned(),
			"HS256 with the modulus": f.signedWithHMAC(modulus, f.encodedParts[1]),
			"HS256 with the JWK":     f.signedWithHMAC([]byte(pem["n"]), f.encodedParts[1]),
			"tenant claim changed":   f.withClaims(map[string]any{"tenant": "risk"}),
			"e-mail changed":         f.withClaims(map[string]any{"email": users[1]}),
			"expiry changed":         f.withClaims(map[string]any{"exp": time.Now().Add(240 * time.Hour).Unix()}),
			"signature of another":   f.encodedParts[0] + "." + f.encodedParts[1] + "." + parseJWT(t, other).encodedParts[2],
			"no signature":           f.encodedParts[0] + "." + f.encodedParts[1] + ".",
			"truncated":              good[:len(good)-4],
			"kid of a file": f.encodePart(map[string]any{"alg": "RS256", "kid": "../../../../dev/null"}) +
				"." + f.encodedParts[1] + "." + f.encodedParts[2],
			"made up": "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJ4In0.AAAA",
		}
		for what, token := range bad {
			var resp testbed.Response
			if port == "admin" {
				resp = n.adminGet("/admin/v1/keys", token)
			} else {
				resp = n.post(token, "chat/completions", minimalChatBody)
			}
			if resp.Status != http.StatusUnauthorized {
				t.Errorf("%s port, %s: %s", port, what, resp)
			}
		}
	}
	if after, _, _ := upstream.Charged(); after != calls {
		t.Errorf("the upstream was called %d times for invalid tokens", after-calls)
	}
}

// A token is accepted for one minute after its expiry, to allow for clock skew, and then rejected
// even though it was accepted before.
func TestExpiredTokenIsRejectedAfterClockSkewAllowance(t *testing.T) {
	longParallelTest(t)
	dex := identityProviderDir.startDex(t, dexOptions{emails: []string{"dan@fraud.example"}, tokenLifetime: "12s"})
	n, upstream := startServer(t, singleSignOnConfig(dex.issuer, roleRulesByEmail)), startUpstream(t)
	n.chat(200, n.createTenant("fraud", "{}", upstream).Key, minimalChatBody) // Start the worker before the token's time begins to run.
	token := dex.issueToken(inferenceClientID, "dan@fraud.example")
	n.chat(200, token, minimalChatBody)
	expires := time.Unix(int64(parseJWT(t, token).claims["exp"].(float64)), 0)
	time.Sleep(time.Until(expires.Add(time.Second)))
	n.chat(200, token, minimalChatBody) // still within the allowed clock skew
	time.Sleep(time.Until(expires.Add(time.Minute + time.Second)))
	if resp := n.post(token, "chat/completions", minimalChatBody); resp.Status != http.StatusUnauthorized {
		t.Errorf("an expired token: %s", resp)
	}
}

// New signing keys are picked up without a restart. While the issuer is down, tokens with a cached
// key keep working and all others get 503, never 401 or 200. API keys are unaffected.
func TestSignInSurvivesIssuerKeyRotationAndUsesCachedKeysInOutage(t *testing.T) {
	longParallelTest(t)
	dex := identityProviderDir.startDex(t, dexOptions{emails: []string{"dan@fraud.example", "olga@fraud.example"}, signingKeyLifetime: "4s"})
	n, upstream := startServer(t, singleSignOnConfig(dex.issuer, roleRulesByEmail)), startUpstream(t)
	key := n.createTenant("fraud", "{}", upstream)
	first := dex.issueToken(inferenceClientID, "dan@fraud.example")
	n.chat(200, first, minimalChatBody)
	kid := parseJWT(t, first).header["kid"]
	var second string
	eventually(t, "Dex signs with another key", func() error {
		second = dex.issueToken(inferenceClientID, "olga@fraud.example")
		if parseJWT(t, second).header["kid"] == kid {
			return fmt.Errorf("still %v of %v", kid, dex.keyIDs())
		}
		return nil
	})
	// The node limits how often it fetches the issuer's signing keys.
	eventually(t, "the new key is known", func() error {
		if resp := n.post(second, "chat/completions", minimalChatBody); resp.Status != 200 {
			if resp.Status != http.StatusServiceUnavailable {
				t.Fatalf("with a new key: %s", resp)
			}
			return fmt.Errorf("%s", resp)
		}
		return nil
	})
	n.chat(200, first, minimalChatBody)

	dex.stop()
	n.chat(200, first, minimalChatBody)
	n.chat(200, second, minimalChatBody)
	n.chat(200, key.Key, minimalChatBody)
	n.kill()
	n.start() // The cached signing keys are gone.
	for _, token := range []string{first, second, parseJWT(t, first).withClaims(map[string]any{"email": "x@y.example"})} {
		if resp := n.post(token, "chat/completions", minimalChatBody); resp.Status != http.StatusServiceUnavailable {
			t.Errorf("with the issuer down: %s", resp)
		}
		if resp := n.adminGet("/admin/v1/whoami", token); resp.Status != http.StatusServiceUnavailable {
			t.Errorf("admin port with the issuer down: %s", resp)
		}
	}
	n.chat(200, key.Key, minimalChatBody)
	n.mustRun("", "key", "list")
	dex.start()
	fresh := dex.issueToken(inferenceClientID, "dan@fraud.example")
	eventually(t, "tokens are accepted again", func() error { return n.tryChat(testbed.APIKey{Key: fresh}) })
}

func TestSAMLGroupsMapToRoles(t *testing.T) {
	longParallelTest(t)
	dex := identityProviderDir.startDex(t, dexOptions{samlUsers: []idpUser{
		{Email: "olga@fraud.example", Groups: []string{"fraud-leads", "canteen"}},
		{Email: "guest@bank.example", Groups: []string{"canteen"}},
	}})
	n := startServer(t, singleSignOnConfig(dex.issuer, roleRulesByGroup))
	n.createTenant("fraud", "{}", nil)
	olga, guest := n.newCLIUser("olga@fraud.example"), n.newCLIUser("guest@bank.example")
	olga.signIn()
	guest.signIn()
	me := decode[struct {
		Email   string
		Tenants []struct{ Tenant, Role string }
	}](t, olga.mustRun("whoami", "-o", "json"))
	if me.Email != olga.email || len(me.Tenants) != 1 || me.Tenants[0].Role != "tenant-owner" || me.Tenants[0].Tenant != "fraud" {
		t.Errorf("signed in through SAML as %+v", me)
	}
	olga.mustRun("key", "list", "--tenant", "fraud")
	guest.expectDenied("", "key", "list", "--tenant", "fraud")
}

// Unlike Dex, the npm package oidc-provider signs with ES256, has a tenant claim, and rotates refresh
// tokens.
func TestSignInWorksWithNodeJSOIDCProvider(t *testing.T) {
	longParallelTest(t)
	op := startOIDCProvider(t, []idpUser{
		{Email: "olga@fraud.example", Groups: []string{"leads"}, Tenant: "fraud"},
		{Email: "eve@other.example", Groups: []string{"leads"}, Tenant: "absent"},
	})
	n := startServer(t, singleSignOnConfig(op.issuer, "        - {group: leads, role: tenant-owner, tenant_claim: true}"))
	n.createTenant("fraud", "{}", nil)
	for i, how := range [][]string{nil, {"--device"}} {
		olga := n.newCLIUser("olga@fraud.example")
		olga.signIn(how...)
		if out := olga.mustRun("whoami", "-o", "json"); !strings.Contains(out, `"fraud"`) {
			t.Errorf("sign-in %d: %s", i, out)
		}
		token := parseJWT(t, olga.bearerToken())
		if resp := n.adminGet("/admin/v1/keys", token.withClaims(map[string]any{"tenant": "risk"})); resp.Status != http.StatusUnauthorized {
			t.Errorf("with another tenant in the claim: %s", resp)
		}
		if alg := token.header["alg"]; alg != "ES256" {
			t.Errorf("signed with %v", alg)
		}
	}
	eve := n.newCLIUser("eve@other.example")
	eve.signIn()
	eve.expectDenied("", "key", "list", "--tenant", "fraud")
}
