package e2e_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
)

// platformPolicy is the manifest of an access policy that the platform's administrator sets for every tenant.
const platformPolicy = `kind: Policy
metadata: {name: house}
spec: {models: [model, expensive], endpoints: [chat/completions], required_tags: [feature, user], limits: {daily: {requests: 6}}}
`

// permissiveTenantPolicy is a tenant owner's attempt to allow more than platformPolicy does.
const permissiveTenantPolicy = `kind: Policy
metadata: {name: ours, tenant: fraud}
spec: {models: [model, expensive, forbidden], endpoints: [chat/completions, embeddings], limits: {daily: {requests: 1000}}}
---
kind: Project
metadata: {name: app, tenant: fraud}
spec:
  environments:
    prod: {models: [model, expensive, forbidden], limits: {daily: {requests: 1000}}}
    test: {models: [model, forbidden]}
`

// The platform's required tags, models, endpoints and limits hold regardless of the tenant's own
// policies. A test key cannot reach production models, and its users cannot read the production
// log. Rejected requests cost nothing.
func TestTenantCannotLoosenPlatformPolicy(t *testing.T) {
	longParallelTest(t)
	const rules = `        - {claim: email, value: admin@bank.example, role: platform-admin}
        - {claim: email, value: olga@fraud.example, role: tenant-owner, tenant: fraud}
        - {claim: email, value: pia@fraud.example, role: power-user, tenant: fraud}
        - {claim: email, value: dan@fraud.example, role: user, tenant: fraud}`
	dex := identityProviderDir.startDex(t, dexOptions{emails: []string{"olga@fraud.example", "pia@fraud.example", "dan@fraud.example"}})
	n, upstream := startServer(t, singleSignOnConfig(dex.issuer, rules)), startUpstream(t)
	prod := n.createTenant("fraud", "{}", upstream)
	n.addProvider("fraud", "expensive", upstream, "")
	n.addProvider("fraud", "forbidden", upstream, "")
	n.apply(platformPolicy)
	olga := n.newCLIUser("olga@fraud.example")
	pia := n.newCLIUser("pia@fraud.example")
	dan := n.newCLIUser("dan@fraud.example")
	for _, p := range []*cliUser{olga, pia, dan} {
		p.signIn()
	}
	tags := []string{"X-Bulkhead-Feature", "search", "X-Bulkhead-User", "ann"}

	// The platform's policy holds before and after the owner applies a permissive one.
	for _, round := range []string{"as it is", "loosened"} {
		if round == "loosened" {
			olga.mustRun("apply", "-f", n.createFile("loosened.yaml", permissiveTenantPolicy))
		}
		for _, some := range [][]string{nil, tags[:2], tags[2:], {"X-Bulkhead-Feature", " ", "X-Bulkhead-User", "ann"}} {
			if resp := n.chat(403, prod.Key, chatBody("x"), some...); resp.ErrorCode() != "missing_tag" {
				t.Errorf("%s, with %q only: %s", round, some, resp)
			}
		}
		if resp := n.chat(403, prod.Key, chatBodyFor("forbidden", "x"), tags...); resp.ErrorCode() != "model_not_allowed" {
			t.Errorf("%s: %s", round, resp)
		}
		resp := n.post(prod.Key, "embeddings", `{"model":"model","input":"x"}`, tags...)
		if resp.Status != 403 || resp.ErrorCode() != "endpoint_not_allowed" {
			t.Errorf("%s: %s", round, resp)
		}
	}
	if calls := upstream.Calls(); len(calls) > 0 {
		t.Errorf("%d refused requests reached the provider", len(calls))
	}
	if row := n.waitForUsage("fraud", 12); row.RefusedPolicy != 12 || row.Served != 0 || row.InputTokens+row.OutputTokens != 0 {
		t.Errorf("rejected requests were charged: %+v", row)
	}

	// The owner cannot change a platform policy.
	olga.expectDenied("", "apply", "-f",
		n.createFile("house.yaml", strings.Replace(platformPolicy, "required_tags: [feature, user], ", "", 1)))
	olga.expectDenied("", "delete", "policy", "house")

	// The test environment is separated from production, for keys and for users.
	test := n.createKey("fraud", "test")
	if resp := n.chat(403, test.Key, chatBodyFor("expensive", "x"), tags...); resp.ErrorCode() != "model_not_allowed" {
		t.Errorf("the test key at the model of prod: %s", resp)
	}
	tried := n.chat(200, test.Key, chatBody("x"), tags...)
	served := n.chat(200, prod.Key, chatBodyFor("expensive", "x"), tags...)
	eventually(t, "the owner sees both requests in the log", func() error {
		log := olga.mustRun("logs", "--tenant", "fraud", "-o", "json")
		if !strings.Contains(log, tried.RequestID()) || !strings.Contains(log, served.RequestID()) {
			return errors.New(log)
		}
		return nil
	})
	pia.expectDenied("", "logs", "--tenant", "fraud")
	pia.expectDenied("", "logs", "--tenant", "fraud", "--env", "prod")
	log := pia.mustRun("logs", "--tenant", "fraud", "--env", "test", "-o", "json")
	if !strings.Contains(log, tried.RequestID()) || strings.Contains(log, served.RequestID()) {
		t.Errorf("a power user reads %s", log)
	}
	dan.expectDenied("", "logs", "--tenant", "fraud", "--env", "test")
	dan.expectDenied("", "logs", "--tenant", "fraud", "--env", "prod")
	pia.expectDenied("", "key", "create", "--tenant", "fraud", "--project", "app", "--env", "prod", "--service-account", "bot")

	// The owner may be stricter than the platform, and the platform's limit still applies.
	stricter := strings.Replace(permissiveTenantPolicy, "models: [model, expensive, forbidden], endpoints", "models: [model], endpoints", 1)
	olga.mustRun("apply", "-f", n.createFile("stricter.yaml", stricter))
	if resp := n.chat(403, prod.Key, chatBodyFor("expensive", "x"), tags...); resp.ErrorCode() != "model_not_allowed" {
		t.Errorf("the owner's own policy: %s", resp)
	}
	passed := 2
	for range 10 {
		switch resp := n.post(prod.Key, "chat/completions", chatBody("x"), tags...); {
		case resp.Status == 200:
			passed++
		case resp.Status != 429 || resp.ErrorCode() != "daily_requests_exceeded":
			t.Errorf("at the limit: %s", resp)
		}
	}
	if passed != 6 {
		t.Errorf("%d requests passed a limit of 6", passed)
	}
	if calls, _, _ := upstream.Charged(); calls != 6 {
		t.Errorf("the provider served %d", calls)
	}
}

// createFile writes a file into the node's directory and returns its path.
func (n *node) createFile(name, text string) string {
	n.t.Helper()
	path := filepath.Join(n.Dir, name)
	writeFile(n.t, path, text)
	return path
}
