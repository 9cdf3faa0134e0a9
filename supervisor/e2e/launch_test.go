package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// productionReadyTenantManifests defines two teams (tenants) that are ready to go into production. Its format
// arguments are the limits and the models of the first team's test environment, the owner of the second team's
// account, and the upstream URL.
const productionReadyTenantManifests = `kind: Tenant
metadata: {name: fraud}
spec: {owner: owner@fraud.example, cost_center: CC-1}
---
kind: Project
metadata: {name: app, tenant: fraud}
spec:
  environments:
    prod: {models: [model, expensive], limits: {daily: {requests: 1000}}}
    test: {models: [%[2]s], required_tags: [feature]%[1]s}
---
kind: ServiceAccount
metadata: {name: bot, tenant: fraud, project: app}
spec: {owner: dev@fraud.example}
---
kind: ServiceAccount
metadata: {name: bot-test, tenant: fraud, project: app}
spec: {owner: dev@fraud.example}
---
kind: Tenant
metadata: {name: risk}
spec: {owner: owner@risk.example, cost_center: CC-2}
---
kind: Project
metadata: {name: shop, tenant: risk}
spec:
  environments:
    prod: {limits: {daily: {requests: 1000}}}
    sandbox: {limits: {daily: {requests: 100}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: risk, project: shop}
spec: {owner: %[3]s}
---
kind: Provider
metadata: {name: up}
spec: {adapter: openai, base_url: "%[4]s/v1", allow_private: true}
---
kind: Route
metadata: {name: model}
spec: {targets: [{provider: up, model: upstream-model}]}
---
kind: Route
metadata: {name: expensive}
spec: {targets: [{provider: up, model: upstream-model}]}
---
kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: [{provider: up, model: upstream-model, per: 1000000, input: "0.25", output: "2.00"}]}
`

// readinessCheckFinding is one element of `doctor --launch -o json`.
type readinessCheckFinding struct{ Team, Env, Check, Result, Why string }

// The launch check, `doctor --launch`, passes for two correctly configured teams and leaves nothing behind
// except its requests. The test then breaks one thing at a time, and the check must name it.
func TestProductionReadinessCheckReportsEachTenantMisconfiguration(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	n.CLIEnv = []string{"BULKHEAD_URL=" + n.URL}
	const (
		limits = ", limits: {daily: {requests: 100}}"
		models = "model"
		owner  = "dev@risk.example"
	)
	restore := func() { n.apply(productionReadyTenantManifests, limits, models, owner, upstream.URL) }
	restore()
	create := []string{"key", "create", "--tenant", "fraud", "--project", "app"}
	n.issueKey(append(create, "--env", "prod", "--service-account", "bot")...)
	n.issueKey(append(create, "--env", "test", "--service-account", "bot-test", "--expires-in", "24h")...)
	before := n.mustRun("", "get", "all", "-o", "yaml")

	for _, f := range n.runReadinessCheck(0) {
		if f.Result != "ok" && f.Result != "-" {
			t.Errorf("a team that is ready: %+v", f)
		}
	}
	if after := n.mustRun("", "get", "all", "-o", "yaml"); after != before {
		t.Errorf("the check left something behind: before\n%s\nafter\n%s", before, after)
	}
	for _, key := range decode[[]struct {
		ID, Label string
		RevokedAt string `json:"revoked_at"`
	}](t, n.mustRun("", "key", "list", "-o", "json")) {
		if strings.Contains(key.Label, "launch") && key.RevokedAt == "" {
			t.Errorf("a key of the check was not revoked: %+v", key)
		}
	}
	if calls, _, _ := upstream.Charged(); calls != 4 {
		t.Errorf("the check of two teams cost %d requests, want 4", calls)
	}

	n.expectReadinessCheckFailure("fraud/app", "test", "limits present", "limits", func() { n.apply(productionReadyTenantManifests, "", models, owner, upstream.URL) }, restore)
	var made issuedKey
	revoke := func() { n.mustRun("", "key", "revoke", made.ID) }
	n.expectReadinessCheckFailure("fraud/app", "", "keys expire", "never expire", func() {
		made = n.issueKey(append(create, "--env", "test", "--service-account", "bot-test")...)
	}, revoke)
	n.expectReadinessCheckFailure("fraud/app", "", "keys separated", "bot", func() {
		made = n.issueKey(append(create, "--env", "test", "--service-account", "bot", "--expires-in", "24h")...)
	}, revoke)
	n.expectReadinessCheckFailure("fraud/app risk/shop", "", "owners separated", "dev@fraud.example", func() {
		n.apply(productionReadyTenantManifests, limits, models, "dev@fraud.example", upstream.URL)
	}, restore)
	n.expectReadinessCheckFailure("risk/shop", "", "owners separated", "owner@risk.example", func() {
		n.apply(productionReadyTenantManifests, limits, models, "owner@risk.example", upstream.URL)
	}, restore)
	n.expectReadinessCheckFailure("fraud/app", "prod", "request", "403", func() {
		n.apply("kind: Policy\nmetadata: {name: shut, tenant: fraud}\nspec: {environments: [prod], endpoints: [embeddings]}\n")
	}, func() { n.mustRun("", "delete", "policy", "shut", "--tenant", "fraud") })
	n.expectReadinessCheckFailure("risk/shop", "", "environments", "prod", func() {
		n.apply("kind: Project\nmetadata: {name: shop, tenant: risk}\nspec: {environments: {prod: {}}}\n")
	}, restore)
	n.runReadinessCheck(0)
	n.expectFailure(2, "--yes", "doctor", "--launch", "--team", "fraud/app")
}

// runReadinessCheck runs `doctor --launch` for both test teams, requires it to exit with code, and returns its
// findings.
func (n *node) runReadinessCheck(code int) []readinessCheckFinding {
	n.t.Helper()
	result := n.run("", "doctor", "--launch", "--team", "fraud/app", "--team", "risk/shop", "--yes", "-o", "json")
	if result.ExitCode != code {
		n.t.Fatalf("exit %d, want %d: %s%s", result.ExitCode, code, result.Stdout, result.Stderr)
	}
	return decode[[]readinessCheckFinding](n.t, result.Stdout)
}

// expectReadinessCheckFailure calls sabotage, requires the launch check to report the described failure, and
// calls restore.
func (n *node) expectReadinessCheckFailure(team, env, check, why string, sabotage, restore func()) {
	n.t.Helper()
	sabotage()
	found := n.runReadinessCheck(1)
	var bad []string
	named := slices.ContainsFunc(found, func(f readinessCheckFinding) bool {
		if f.Result == "FAIL" {
			bad = append(bad, fmt.Sprintf("%+v", f))
		}
		return f.Result == "FAIL" && f.Team == team && f.Env == env && f.Check == check && strings.Contains(f.Why, why)
	})
	if !named {
		n.t.Errorf("want a failure of %q in %s %s, got %s", check, team, env, bad)
	}
	restore()
}
