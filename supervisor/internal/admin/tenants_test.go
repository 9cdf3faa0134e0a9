package admin_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

func TestTenantCanBeSuspendedAndResumed(t *testing.T) {
	f := newAcmeFixture(t)
	for _, action := range []string{"suspend", "resume"} {
		var reported wire.TenantState
		f.expect(200, "POST", "/tenants/acme/"+action, nil).decode(&reported)
		stored, _ := f.view().Tenant("acme")
		if want := action == "suspend"; stored.Suspended != want || reported.Suspended != want {
			t.Errorf("after %s: stored %+v, reported %+v", action, stored, reported)
		}
		f.checkAPIWaitedForConfigOfTenants("acme")
	}
	f.expect(404, "POST", "/tenants/ghost/suspend", nil)
}

// Resetting a tenant's journal suspends the tenant temporarily. The tenant must be resumed after a failure, and again
// after a retry with the same idempotency key.
func TestFailedRequestLogResetLeavesTenantUnsuspendedAndCanBeRetried(t *testing.T) {
	f := newAcmeFixture(t).withHeader(wire.HeaderIdempotencyKey, "renew-0001")
	f.Cluster.SetProposeHook(func(cmd command.Command) error {
		if _, ok := cmd.(*command.ResetLog); ok {
			return bulkhead.NewError(bulkhead.CodeLevelTooLow, "Not yet.")
		}
		return nil
	})
	f.expect(409, "POST", "/tenants/acme/renew", nil)
	if tenant, _ := f.view().Tenant("acme"); tenant.Suspended || tenant.LogGeneration != 0 {
		t.Errorf("after the failure: %+v", tenant)
	}

	f.Cluster.SetProposeHook(nil)
	f.expect(200, "POST", "/tenants/acme/renew", nil)
	if tenant, _ := f.view().Tenant("acme"); tenant.Suspended || tenant.LogGeneration != 1 {
		t.Errorf("after the retry: %+v", tenant)
	}
}

// A legal hold must increment the revision of the tenant's configuration. Until the tenant's worker process receives
// a new revision, it keeps deleting expired request log records.
func TestPlacingALegalHoldIncrementsTheTenantsConfigRevision(t *testing.T) {
	f := newAcmeFixture(t)
	before, _ := f.view().Tenant("acme")
	f.expect(200, "POST", "/tenants/acme/hold", wire.HoldTenant{Hold: true})
	if after, _ := f.view().Tenant("acme"); after.Rev <= before.Rev {
		t.Errorf("the revision is still %d", after.Rev)
	}
}
