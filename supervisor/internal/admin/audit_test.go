package admin_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"
	"golang.org/x/mod/sumdb/note"
)

// newFixtureWithRealAuditLog starts an API with a real audit log, and returns the key that verifies its checkpoints.
func newFixtureWithRealAuditLog(t *testing.T) (f *fixture, verifierKey string) {
	t.Helper()
	f = &fixture{t: t, header: defaultHeader()}
	f.Fixture, verifierKey = admintest.NewAudited(t)
	return f, verifierKey
}

func splitLines(text string) []string { return strings.Split(strings.TrimSpace(text), "\n") }

func TestAuditLogAccessIsItselfAudited(t *testing.T) {
	f, verifierKey := newFixtureWithRealAuditLog(t)
	for range 3 {
		f.get("/keys")
	}

	lines := splitLines(f.get("/audit?action=list-keys").body)
	if len(lines) != 3 {
		t.Fatalf("got records %q, want 3", lines)
	}
	for _, line := range lines {
		record, err := audit.ReadRecord([]byte(line))
		if err != nil || record.Action != "list-keys" || record.Log != audit.Platform || record.Result != audit.Done {
			t.Errorf("record = %+v, %v", record, err)
		}
	}

	lines = splitLines(f.get("/audit/verify").body)
	var summary wire.AuditVerifySummary
	requireNoError(t, json.Unmarshal([]byte(lines[len(lines)-1]), &summary))
	if !summary.End || !summary.OK || summary.Logs != len(lines)-1 {
		t.Errorf("verification: %q", lines)
	}

	verifier, err := note.NewVerifier(verifierKey)
	requireNoError(t, err)
	report, err := auditlog.VerifyBundle(strings.NewReader(f.get("/audit/export?log=platform").body), verifier)
	if err != nil || report.Log != audit.Platform || report.Records < 4 {
		t.Errorf("verification of the export = %+v, %v", report, err)
	}

	keyHash := strings.Split(verifierKey, "+")[1]
	f.get("/audit/key").mustContain(keyHash)

	all := f.get("/audit")
	for _, action := range []string{"audit", "verify-audit", "export-audit", "audit-key"} {
		all.mustContain(`"action":"` + action + `"`)
	}
}

func TestInvalidAuditQueriesAreRejected(t *testing.T) {
	f, _ := newFixtureWithRealAuditLog(t)
	for path, status := range map[string]int{
		"/audit?tenant=ghost":             404,
		"/audit?tenant=A%2f..":            404,
		"/audit?log=tenant/ghost":         404,
		"/audit/export?tenant=ghost":      404,
		"/audit?log=../x":                 422,
		"/audit?log=platform&tenant=acme": 422,
		"/audit/verify?log=x":             422,
		"/audit?result=maybe":             422,
		"/audit?limit=0":                  422,
	} {
		f.expect(status, "GET", path, nil)
	}
}

func TestListRequestCoveringSeveralTenantsIsRecordedInEachTenantsAuditLog(t *testing.T) {
	f := newMultiTenantFixture(t)
	f.withToken(userOfTwoTenants).get("/objects")
	f.checkAuditEvents("tenant/acme single list-objects done", "tenant/globex single list-objects done")
}

func TestDangerousOperationsRequireAReasonForTheAuditLog(t *testing.T) {
	f := newFixture(t).withToken(platformAdmin).withReason("  ")
	f.expect(422, "DELETE", "/cluster/nodes/n3", nil).mustContain(wire.HeaderReason)
	f.expect(422, "PUT", "/cluster/snapshot", "snapshot").mustContain(wire.HeaderReason)
	checkMembershipCalls(f)
	f.checkAuditEvents("platform single remove-node failed", "platform single restore-snapshot failed")
}

func TestOptionalReasonHeaderIsValidatedAndWrittenToAuditLog(t *testing.T) {
	f := newFixture(t).withToken(platformAdmin)
	for name, reason := range map[string]string{
		"too long":          strings.Repeat("x", 513),
		"control character": "a\x1b[2Jb",
		"invalid UTF-8":     "a\xffb",
	} {
		if resp := f.withReason(reason).do("GET", "/keys", nil); resp.status != 422 {
			t.Errorf("%s: got %v, want status 422", name, resp)
		}
	}

	f.withReason("annual review").get("/keys")
	if events := f.AuditRecorder.TakeEvents(); len(events) != 1 || events[0].Reason != "annual review" {
		t.Errorf("events = %+v, want one with the reason", events)
	}
}

func TestAuditedOperationsFailWhileTheAuditLogIsUnavailable(t *testing.T) {
	f := newMultiTenantFixture(t)
	before := f.stateHash()
	f.AuditRecorder.Fail(func(audit.Event) error { return errors.New("secret detail") })

	tests := []struct{ token, method, path, body string }{
		{platformAdmin, "GET", "/keys", ""},
		{platformAdmin, "GET", "/cluster/snapshot", ""},
		{platformAdmin, "POST", "/tenants/acme/suspend", ""},
		{platformAdmin, "POST", "/cluster/tokens", "{}"},
		{acmeOwner, "GET", "/logs?tenant=acme", ""},
		{acmeOwner, "POST", "/keys/{prod-key}/revoke", ""},
		{userWithoutRole, "GET", "/keys", ""},
		{globexOwner, "GET", "/keys?tenant=acme", ""},
	}
	for _, tt := range tests {
		resp := f.withToken(tt.token).expect(503, tt.method, tt.path, tt.body)
		resp.mustContain(`"code":"audit_unavailable"`)
		if strings.Contains(resp.body, "secret") || resp.header.Get("Retry-After") == "" {
			t.Errorf("%s %s: got %v with headers %v, want Retry-After and no cause", tt.method, tt.path, resp, resp.header)
		}
	}
	if f.stateHash() != before || len(f.membership.Calls()) != 0 {
		t.Error("an operation was executed without being audited")
	}
	if n := f.Workers.Leases(); n != 0 {
		t.Errorf("%d workers were not released", n)
	}

	// Operators need these operations to diagnose the failure.
	for _, path := range []string{"/status", "/cluster", "/whoami", "/sign-in"} {
		f.withToken(platformAdmin).get(path)
	}
}

// Withholding the response would lose the new API key's secret. The audit log then has the event from before the
// write but none from after it, which shows that the result is unknown.
func TestWriteSucceedsEvenIfAuditingItsResultFails(t *testing.T) {
	f := newAcmeFixture(t)
	f.AuditRecorder.Fail(func(event audit.Event) error {
		if event.Phase == audit.Outcome {
			return errors.New("disk full")
		}
		return nil
	})

	key := f.withToken(acmeOwner).createKey(serviceAccountKeyRequest("prod"))
	if _, ok := f.view().Key(key.ID); !ok || key.Key == "" {
		t.Errorf("key %s was not stored or not returned", key.ID)
	}
	f.checkAuditEvents("tenant/acme intent create-key pending")
}

func TestResultOfAWriteIsAuditedEvenIfTheClientDisconnects(t *testing.T) {
	f := newAcmeFixture(t)
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	f.AuditRecorder.Fail(func(audit.Event) error {
		disconnect()
		return nil
	})

	f.doContext(ctx, "POST", "/tenants/acme/suspend", nil)
	f.checkAuditEvents("tenant/acme intent suspend-tenant pending", "tenant/acme outcome suspend-tenant done")
}
