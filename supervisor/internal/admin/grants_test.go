package admin_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

const (
	grantsPath            = "/tenants/acme/grants"
	testEnvRequestLogPath = "/logs?tenant=acme&env=test"
)

// testEnvGrant gives the platform administrator access to the request log of acme's test environment. The
// address differs from the administrator's in case.
var testEnvGrant = wire.CreateGrant{To: "Platform-Admin@bank.example", Envs: []string{"test"}, Reason: "incident 8", ExpiresIn: 7200}

func createTestEnvGrant(f *fixture) wire.Grant {
	f.t.Helper()
	var grant wire.Grant
	f.withToken(acmeOwner).expect(201, "POST", grantsPath, testEnvGrant).decode(&grant)
	return grant
}

func TestPlatformAdminReadsTenantLogsOnlyWithAnAccessGrantAndAReason(t *testing.T) {
	f := newMultiTenantFixture(t).withToken(platformAdmin)
	f.CommitReceipts(t, successfulRequestUsageRecord("acme", "prod"), successfulRequestUsageRecord("acme", "test"))
	f.expect(403, "GET", testEnvRequestLogPath, nil)
	f.expect(403, "POST", grantsPath, testEnvGrant)

	createTestEnvGrant(f)
	f.expect(403, "GET", "/logs?tenant=acme", nil)
	f.expect(403, "GET", "/logs?tenant=acme&env=prod", nil)
	f.withToken(userWithoutRole).expect(404, "GET", testEnvRequestLogPath, nil)
	f.withReason("").expect(422, "GET", testEnvRequestLogPath, nil).mustContain(`"reason_required"`)

	if log := f.get(testEnvRequestLogPath).body; strings.Count(log, "\n") != 1 || !strings.Contains(log, `"env":"test"`) {
		t.Errorf("got log:\n%s\nwant only the request in the test environment", log)
	}
}

func TestReadingLogsWithTemporaryAccessGrantIsRecordedInTenantsAuditLog(t *testing.T) {
	const reason = "incident 8: grüße"
	f := newMultiTenantFixture(t)
	grant := createTestEnvGrant(f)
	f.clearRecordedEventsAndCalls()
	f.withToken(platformAdmin).withReason(reason).get(testEnvRequestLogPath + "&model=fast")

	events := f.AuditRecorder.TakeEvents()
	if len(events) != 1 {
		t.Fatalf("events = %+v, want one", events)
	}
	event := events[0]
	if event.Log != "tenant/acme" || event.Action != "logs" || event.Result != audit.Done || event.Reason != reason || event.Request == "" {
		t.Errorf("event = %+v", event)
	}
	actor := event.Actor
	if actor.Name != "platform-admin@bank.example" || actor.Role != "grantee "+grant.ID || actor.Address != clientIP || actor.Method != "oidc" {
		t.Errorf("actor = %+v", actor)
	}
	if filter := string(event.After); !strings.Contains(filter, `"env":"test"`) || !strings.Contains(filter, `"model":"fast"`) {
		t.Errorf("recorded filter = %s, want the environment and the model", filter)
	}
}

func TestRevokingALogAccessGrantDeniesReadsAndAbortsOpenLogStreams(t *testing.T) {
	f := newMultiTenantFixture(t)
	grant := createTestEnvGrant(f)
	f.clearRecordedEventsAndCalls()

	followed := make(chan response, 1)
	go func() { followed <- f.withToken(platformAdmin).do("GET", testEnvRequestLogPath+"&follow=true", nil) }()
	testbed.Eventually(t, "the stream to be audited", func() bool { return len(f.AuditRecorder.TakeEvents()) > 0 })

	f.withToken(acmeOwner).expect(204, "DELETE", grantsPath+"/"+grant.ID, nil)
	if resp := <-followed; !resp.aborted {
		t.Errorf("the stream ended with %v, want an aborted connection", resp)
	}
	f.withToken(platformAdmin).expect(403, "GET", testEnvRequestLogPath, nil)

	var list wire.Grants
	f.withToken(tenantAuditor).get(grantsPath).decode(&list)
	i := slices.IndexFunc(list.Grants, func(listed wire.Grant) bool { return listed.ID == grant.ID })
	if i < 0 || list.Grants[i].Live || list.Grants[i].By != "owner@bank.example" {
		t.Errorf("grants = %+v, want %s to be listed as ended", list.Grants, grant.ID)
	}
	f.withToken(acmeOwner).expect(404, "DELETE", grantsPath+"/grant_none", nil)
}

func TestInvalidRequestsToGrantLogAccessAreRejected(t *testing.T) {
	f := newMultiTenantFixture(t).withToken(acmeOwner)
	for name, req := range map[string]wire.CreateGrant{
		"31 days":             {To: "a@b.example", Reason: "x", ExpiresIn: int64((31 * day).Seconds())},
		"no expiry":           {To: "a@b.example", Reason: "x"},
		"no reason":           {To: "a@b.example", ExpiresIn: 1},
		"no grantee":          {Reason: "x", ExpiresIn: 1},
		"invalid address":     {To: "bob", Reason: "x", ExpiresIn: 1},
		"unknown environment": {To: "a@b.example", Reason: "x", ExpiresIn: 1, Envs: []string{"live"}},
		"unknown scope":       {To: "a@b.example", Reason: "x", ExpiresIn: 1, Scope: "all"},
	} {
		if resp := f.do("POST", grantsPath, req); resp.status != 422 {
			t.Errorf("%s: got %v, want status 422", name, resp)
		}
	}
}

func TestAdminTokenNeedsAccessGrantForTenantLogsUnlessExemptedByConfig(t *testing.T) {
	newAcmeFixture(t).get("/logs?tenant=acme")

	f := newFixture(t, func(cfg *admin.Config) { cfg.Auth.TokenReadsContent = false })
	f.apply(acmeManifest)
	grant := wire.CreateGrant{To: "token", Reason: "x", ExpiresIn: 99}
	f.expect(403, "GET", "/logs?tenant=acme", nil)
	f.expect(403, "POST", grantsPath, grant)
	f.withToken(acmeOwner).expect(201, "POST", grantsPath, grant)
	f.get("/logs?tenant=acme")
}

func TestRevokedGrantEndsAtOnceOnANodeWhoseClockIsBehind(t *testing.T) {
	f := newMultiTenantFixture(t).withToken(platformAdmin)
	grant := createTestEnvGrant(f)
	f.get(testEnvRequestLogPath)

	f.Cluster.AdvanceClock(time.Minute)
	f.withToken(acmeOwner).expect(204, "DELETE", grantsPath+"/"+grant.ID, nil)
	f.expect(403, "GET", testEnvRequestLogPath, nil)
}
