package cli_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

const tenantWithOwnersManifest = `kind: Tenant
metadata: {name: acme}
spec: {owner: owner@acme.example, cost_center: CC-1, limits: {concurrency: 64}}
---
kind: Project
metadata: {name: web, tenant: acme}
spec: {environments: {prod: {}, test: {}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@acme.example}
`

var createKeyBaseArgs = []string{"key", "create", "--tenant", "acme", "--project", "web", "--service-account", "bot", "-o", "json"}

// keyCreateArgs returns a key create command for the account bot, followed by args.
func keyCreateArgs(args ...string) []string {
	return append(append([]string{}, createKeyBaseArgs...), args...)
}

func decodeJSON(t *testing.T, out string) map[string]any {
	t.Helper()
	var v map[string]any
	if err := json.Unmarshal([]byte(out), &v); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	return v
}

func TestAPIKeyCanBeRetrievedFromItsOneTimeLinkOnlyOnce(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	made := decodeJSON(t, s.mustRun(keyCreateArgs("--env", "prod", "--wrap", "1h")...))
	token, _ := made["link_token"].(string)
	if made["key"] != nil || !strings.HasPrefix(token, "bhl_") ||
		made["link"] != s.env["BULKHEAD_ADDR"]+"/admin/v1/unwrap#"+token || made["expires_at"] == nil {
		t.Fatalf("wrapped: %v", made)
	}
	delete(s.env, "BULKHEAD_TOKEN") // Redeeming a link needs no credential.
	addr := s.env["BULKHEAD_ADDR"]
	delete(s.env, "BULKHEAD_ADDR") // The link contains the address.
	s.stdin = made["link"].(string) + "\n"
	got := decodeJSON(t, s.mustRun("key", "unwrap", "-", "-o", "json"))
	if key, _ := got["key"].(string); got["id"] != made["id"] || !strings.HasPrefix(key, "bh_") {
		t.Errorf("unwrapped: %v", got)
	}
	s.env["BULKHEAD_ADDR"] = addr
	s.mustFail(cli.ExitFailure, "already used", "key", "unwrap", token)
	s.mustFail(cli.ExitFailure, "the link is not valid", "key", "unwrap", "bhl_nonsense")
	s.mustFail(cli.ExitUsage, "no token", "key", "unwrap", " ")
}

func TestKeyCreateFlagsAreValidatedAndStored(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	made := decodeJSON(t, s.mustRun(keyCreateArgs("--env", "test", "--personal", "--owner", "me@acme.example", "--label", "=cmd|' /C calc'!A0",
		"--source", "10.0.0.0/8", "--source", "192.0.2.7", "--expires-in", "1h")...))
	k, _ := f.Cluster.State().View().Key(bulkhead.KeyID(made["id"].(string)))
	if !k.Personal || len(k.Sources) != 2 || k.Label == "" || time.Until(time.UnixMilli(k.ExpiresAt)) > time.Hour+time.Minute {
		t.Errorf("key %+v", k)
	}
	if out := s.mustRun("key", "list", "-o", "csv"); !strings.Contains(out, ",'=cmd|' /C calc'!A0,") ||
		!strings.Contains(out, ",10.0.0.0/8 192.0.2.7/32,") {
		t.Errorf("csv:\n%s", out)
	}
	if out := s.mustRun("get", "orphans", "--tenant", "acme", "--unused-days", "0", "-o",
		"csv"); !strings.Contains(out, ",'=cmd|' /C calc'!A0,never_used,") {
		t.Errorf("orphans as csv:\n%s", out)
	}
	key := made["key"].(string)
	for _, verb := range []string{"revoke", "rotate"} {
		s.mustFail(cli.ExitUsage, "that is a secret key; use its ID", "key", verb, key)
		if _, out, errs := s.run("key", verb, key); strings.Contains(out+errs, key) {
			t.Errorf("key %s printed the secret key: %s%s", verb, out, errs)
		}
	}
	s.mustFail(cli.ExitUsage, "whole seconds", keyCreateArgs("--env", "test", "--wrap", "1500ms")...)
	s.mustFail(cli.ExitFailure, "is neither an address", keyCreateArgs("--env", "test", "--source", "office")...)
	s.mustFail(cli.ExitFailure, "wrap_seconds", keyCreateArgs("--env", "test", "--wrap", "1s")...)
}

func TestOldKeyIsListedWhileStillValidAfterRotation(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	old := decodeJSON(t, s.mustRun(keyCreateArgs("--env", "prod")...))["id"].(string)
	next := decodeJSON(t, s.mustRun("key", "rotate", old, "--overlap", "2h", "-o", "json"))["id"].(string)
	if out := s.mustRun("key", "rotations", "--tenant", "acme", "-o", "csv"); !strings.Contains(out,
		"\n"+old+","+next+",acme,web,prod,bot,dev@acme.example,") || !strings.Contains(out, ",false,0\n") {
		t.Errorf("rotations:\n%s", out)
	}
	s.mustRun("key", "rotate", next, "--overlap", "0")
	if k, _ := f.Cluster.State().View().Key(bulkhead.KeyID(next)); k.RevokedAt == 0 {
		t.Error("the old key is still valid with an overlap of 0")
	}
	s.mustFail(cli.ExitFailure, "overlap_seconds", "key", "rotate", old, "--overlap", "2161h")
	s.mustFail(cli.ExitUsage, "--overlap", "key", "rotate", old, "--overlap", "-1h")
}

// Revoking by owner asks once, keeps service account keys, and lists the objects that need a new owner.
func TestRevokeByOwnerRevokesOnlyPersonalKeys(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	s.mustRun("apply", "-f", s.tempFile("globex.yaml", strings.ReplaceAll(tenantWithOwnersManifest, "acme", "globex")))
	personal := decodeJSON(t, s.mustRun(keyCreateArgs("--env", "test", "--personal", "--owner", "dev@acme.example")...))["id"].(string)
	service := decodeJSON(t, s.mustRun(keyCreateArgs("--env", "prod")...))["id"].(string)
	named := decodeJSON(t, s.mustRun(keyCreateArgs("--env", "prod", "--owner", "other@acme.example")...))["id"].(string)
	revoke := []string{"key", "revoke", "--owner", "Dev@acme.example"}
	for terminal, want := range map[bool]int{false: cli.ExitUsage, true: cli.ExitFailure} {
		s.isTerminal, s.stdin = terminal, "n\n"
		if status, _, errs := s.run(revoke...); status != want || !strings.Contains(errs, personal) ||
			!strings.Contains(errs, "nothing was changed") {
			t.Errorf("on a terminal %v: exit %d: %s", terminal, status, errs)
		}
	}
	s.isTerminal = false
	live := func(id string) bool {
		k, _ := f.Cluster.State().View().Key(bulkhead.KeyID(id))
		return k.RevokedAt == 0
	}
	if !live(personal) {
		t.Fatal("a key was revoked without confirmation")
	}
	status, out, errs := s.run(append(revoke, "--yes")...)
	if status != cli.ExitOK || strings.Count(out, "\n") != 3 ||
		!strings.Contains(errs, service+" was not revoked") || live(personal) || !live(service) {
		t.Errorf("revoked:\n%s%s", out, errs)
	}
	left := s.mustRun("get", "orphans", "--owner", "dev@acme.example", "-o", "csv")
	if strings.Count(left, "\n") != 2 || !strings.Contains(left, "ServiceAccount,acme,web,,bot,") {
		t.Errorf("to hand over:\n%s", left)
	}
	s.mustRun("apply", "-f", s.tempFile("heir.yaml", strings.ReplaceAll(tenantWithOwnersManifest, "dev@", "heir@")))
	if out := s.mustRun("get", "orphans", "--owner", "dev@acme.example", "-o", "csv"); strings.Count(out, "\n") != 1 {
		t.Errorf("after the handover:\n%s", out)
	}
	if k, _ := f.Cluster.State().View().Key(bulkhead.KeyID(service)); k.Owner != "heir@acme.example" {
		t.Errorf("the service's key belongs to %s", k.Owner)
	}
	if out := s.mustRun("get", "orphans", "--owner", "other@acme.example", "-o", "csv"); !strings.Contains(out, "key rotate "+named+" --owner") {
		t.Errorf("a key with an explicit owner:\n%s", out)
	}
	next := decodeJSON(t, s.mustRun("key", "rotate", named, "--owner", "heir@acme.example", "-o", "json"))["id"].(string)
	if k, _ := f.Cluster.State().View().Key(bulkhead.KeyID(next)); k.Owner != "heir@acme.example" {
		t.Errorf("its successor belongs to %s", k.Owner)
	}
	s.mustRun("key", "revoke", "--service-account", "bot", "--tenant", "acme", "--yes")
	if live(service) || live(next) {
		t.Error("the service account's keys are still valid")
	}
	s.mustFail(cli.ExitFailure, "no keys of", "key", "revoke", "--owner", "nobody@acme.example", "--tenant", "acme")
	s.mustFail(cli.ExitFailure, "owns no keys", "key", "revoke", "--owner", "nobody@acme.example")
	s.mustFail(cli.ExitUsage, "--tenant is required", "key", "revoke", "--service-account", "bot")
	s.mustFail(cli.ExitUsage, "expected ID", "key", "revoke")
	s.mustFail(cli.ExitUsage, "an ID cannot be used together", "key", "revoke", "key_1", "--owner", "leaver@acme.example")
}

// A suspended key cannot be rotated, because the replacement key would be valid and so bypass the suspension.
func TestKeyCanBeSuspendedAndResumed(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	id := decodeJSON(t, s.mustRun(keyCreateArgs("--env", "prod")...))["id"].(string)
	for _, verb := range []string{"suspend", "resume"} {
		s.mustRun("key", verb, id)
		if k, _ := f.Cluster.State().View().Key(bulkhead.KeyID(id)); k.Suspended != (verb == "suspend") {
			t.Errorf("key %s: %+v", verb, k)
		}
		if verb == "suspend" {
			s.mustFail(cli.ExitFailure, "is suspended", "key", "rotate", id)
		}
	}
	s.mustRun("key", "revoke", id)
	s.mustFail(cli.ExitFailure, "is revoked", "key", "suspend", id)
	s.mustFail(cli.ExitFailure, "was not found", "key", "suspend", "key_none")
}

func TestUnusedAndOwnerlessObjectsAreListedWithSuggestedFix(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	if out := s.mustRun("get", "orphans"); strings.Contains(out, "acme") {
		t.Errorf("newly created objects are listed as orphans:\n%s", out)
	}
	if all := s.mustRun("get", "orphans", "--unused-days", "0", "-o", "wide"); !strings.Contains(all, " no_keys ") {
		t.Errorf("want no_keys in\n%s", all)
	}
	out := s.mustRun("get", "orphans", "--unused-days", "0")
	for _, want := range []string{"bot", "bulkhead delete ServiceAccount bot --tenant acme --project web",
		"not checked: whether an owner has left"} {
		if !strings.Contains(out, want) {
			t.Errorf("want %q in\n%s", want, out)
		}
	}
	if found := decodeJSON(t, s.mustRun("get", "orphans", "--unused-days", "0", "-o", "json")); found["unused_days"] != 0.0 {
		t.Errorf("orphans: %v", found)
	}
	s.mustFail(cli.ExitUsage, "--unused-days", "get", "orphans", "--unused-days", "-1")
}
