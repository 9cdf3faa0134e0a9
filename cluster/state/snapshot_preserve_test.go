package state

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TestRestoringBackupKeepsAuditRecordsWrittenSince checks that restoring a backup keeps the current audit log if
// that log extends the backup's log. Otherwise the backup's log is used.
func TestRestoringBackupKeepsAuditRecordsWrittenSince(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(appendAudit(audit.Platform, audit.Platform))
	old := restoredCopy(t, fx.state)
	fx.mustApply(appendAudit(audit.Platform))
	if err := old.PreserveOnRestore(fx.state.View()); err != nil {
		t.Fatal(err)
	}
	if log, _ := old.View().AuditLog(audit.Platform); log.Size != 3 || old.View().AuditCount() != 3 {
		t.Errorf("after the restore, the log has %d records and the state %d, want 3", log.Size, old.View().AuditCount())
	}
	if again := restoredCopy(t, old); again.View().AuditCount() != 3 {
		t.Errorf("after another snapshot it has %d records", again.View().AuditCount())
	}
	shorter, another := newFixture(t), newFixture(t)
	shorter.mustApply(appendAudit(audit.Platform))
	another.mustApply(appendAudit(audit.Platform))
	another.mustApply(appendAudit(audit.Platform)) // the second event differs from the backup's
	for name, present := range map[string]*fixture{"shorter": shorter, "another": another} {
		fx := newFixture(t)
		fx.mustApply(appendAudit(audit.Platform, audit.Platform))
		want, _ := fx.state.View().AuditLog(audit.Platform)
		if err := fx.state.PreserveOnRestore(present.state.View()); err != nil {
			t.Fatal(err)
		}
		if log, _ := fx.state.View().AuditLog(audit.Platform); log.Size != 2 || string(log.Head) != string(want.Head) {
			t.Errorf("%s log: %d records replaced the two in the backup", name, log.Size)
		}
	}
}

// TestRestoreKeepsDataKeysCreatedAfterBackup checks that tenants that first wrote data after the backup,
// or are missing from it, keep the keys that decrypt their data on disk.
func TestRestoreKeepsDataKeysCreatedAfterBackup(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(initCluster("n1"))
	fx.mustApply(createTenant("served"))
	fx.mustApply(setDataKey("served", "old"))
	fx.mustApply(createTenant("quiet"))
	fx.mustApply(createTenant("gone"))
	fx.erase("gone")
	old := restoredCopy(t, fx.state)
	for _, id := range []string{"young", "gone"} {
		fx.mustApply(createTenant(id))
	}
	for _, id := range []string{"quiet", "young", "gone"} {
		fx.mustApply(setDataKey(id, id))
		fx.mustApply(moveTenant(id, "", "n1"))
	}
	fx.mustApply(&command.RemoveNode{ID: fx.join(testNode("n2")).ID})
	if err := old.PreserveOnRestore(fx.state.View()); err != nil {
		t.Fatal(err)
	}
	again := restoredCopy(t, old)
	for _, id := range []bulkhead.TenantID{"served", "quiet", "young", "gone"} {
		rec, ok := again.View().Tenant(id)
		want, _ := fx.state.View().Tenant(id)
		if !ok || string(rec.DataKey) != string(want.DataKey) || string(rec.ShareID) != string(want.ShareID) || rec.Assigned != want.Assigned {
			t.Errorf("%s: %+v, want %+v", id, rec, want)
		}
	}
	if projects := again.View().ObjectsOf(manifest.KindProject, "young"); len(projects) != 0 {
		t.Errorf("objects applied after the backup still exist: %v", projects)
	}
}

// TestRestoringBackupOfAnotherClusterDropsExistingTenants restores the backup of a lost cluster on a new node
// that has its own tenants. They cannot be kept, because the Unix user IDs of their workers (derived from
// Tenant.Slot) belong to other tenants in the backup.
func TestRestoringBackupOfAnotherClusterDropsExistingTenants(t *testing.T) {
	lost, fresh := newFixture(t), newFixture(t)
	lost.mustApply(initCluster("n1"))
	lost.mustApply(createTenant("a"))
	fresh.mustApply(createTenant("b"))
	fresh.mustApply(setDataKey("b", "b"))
	old := restoredCopy(t, lost.state)
	if err := old.PreserveOnRestore(fresh.state.View()); err != nil {
		t.Fatal(err)
	}
	if tenants := restoredCopy(t, old).View().Tenants(); len(tenants) != 1 {
		t.Errorf("tenants %v", tenants)
	}
}

// TestRestoreKeepsNewTenantThatReusedErasedTenantsName covers a tenant that was erased after the backup and
// whose name was then reused. The new tenant's log must be kept, and the old tenant's API keys must not
// return.
func TestRestoreKeepsNewTenantThatReusedErasedTenantsName(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("x"))
	fx.mustApply(createKey("x", "k1"))
	old := restoredCopy(t, fx.state)
	fx.erase("x")
	fx.mustApply(createTenant("x"))
	fx.mustApply(setDataKey("x", "new"))
	if err := old.PreserveOnRestore(fx.state.View()); err != nil {
		t.Fatal(err)
	}
	v := restoredCopy(t, old).View()
	rec, _ := v.Tenant("x")
	want, _ := fx.state.View().Tenant("x")
	if rec.Slot != want.Slot || string(rec.DataKey) != "new" || len(v.Keys("x")) != 0 {
		t.Errorf("%+v with the keys %v, want %+v", rec, v.Keys("x"), want)
	}
}

// TestUsageCommitsContinueAfterTenantJournalIsDiscarded abandons a tenant's log, once with ResetLog and once
// by restoring a backup on new machines. In both cases a worker with an empty journal can add usage to what
// was committed before.
func TestUsageCommitsContinueAfterTenantJournalIsDiscarded(t *testing.T) {
	fx, w := newBillingFixture(t)
	fx.mustApply(appendAudit(audit.Platform))
	fx.mustApply(setDataKey("acme", "old"))
	w.commit(w.nextReceipt(), w.nextReceipt(), w.nextReceipt())
	w.commit(w.nextReceipt(), w.nextReceipt())
	fx.mustApply(archiveReceipts("acme", 0, 2, 2))
	previous, _ := fx.state.View().Tenant("acme")

	moved, fresh := restoredCopy(t, fx.state), newFixture(t)
	fresh.mustApply(initCluster("n1")) // a new machine may reuse the name of a lost node
	if err := moved.PreserveOnRestore(fresh.state.View()); err != nil {
		t.Fatal(err)
	}
	fx.mustReject("tenant_not_suspended", &command.ResetLog{Tenant: "acme"})
	fx.mustApply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	fx.mustApply(&command.ResetLog{Tenant: "acme"})
	for what, st := range map[string]*State{"new machines": restoredCopy(t, moved), "reset": restoredCopy(t, fx.state)} {
		node := st.View().Nodes()[0].ID
		rec, ok := st.View().Tenant("acme")
		emptyLog := len(rec.DataKey)+len(rec.ShareID) == 0 && rec.AppliedSeq == 0 && rec.LogID() != previous.LogID()
		sameLedger := rec.TreeSize == previous.TreeSize && rec.Slot == previous.Slot
		if !ok || !emptyLog || !sameLedger || rec.Assigned != "" {
			t.Errorf("%s: %+v, previously %+v", what, rec, previous)
		}
		next := uint64(0)
		for _, a := range st.View().ReceiptArchives("acme") {
			if a.First != next || a.Seq != 0 {
				t.Errorf("%s: archived %+v, want it to begin with %d", what, a, next)
			}
			next = a.First + a.Count
		}
		if next != previous.TreeSize {
			t.Errorf("%s: %d of %d receipts are accounted for", what, next, previous.TreeSize)
		}
		on := newFixture(t)
		on.state, on.logIndex = st, st.Index()
		on.now = fx.now
		on.mustApply(moveTenant("acme", "", node))
		on.mustApply(setDataKey("acme", "new"))
		sign := newFakeWorkerOn(on, node, "acme", string(w.keyID))
		if got := sign.commit(sign.nextReceipt()); got.AppliedSeq != 1 || got.TreeSize != previous.TreeSize+1 {
			t.Errorf("%s: the ledger continues at %+v", what, got)
		}
	}
}

// TestRestoreKeepsCurrentMembers checks that a backup never changes the membership, even if the backup
// predates InitCluster.
func TestRestoreKeepsCurrentMembers(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(appendAudit(audit.Platform))
	fx.mustApply(createTenant("acme"))
	fx.mustApply(setDataKey("acme", "k"))
	old := restoredCopy(t, fx.state)
	fx.mustApply(initCluster("n1"))
	fx.join(testNode("n2"))
	fx.mustApply(moveTenant("acme", "n1", "n2"))
	fx.mustApply(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n1": fx.logIndex}})
	if err := old.PreserveOnRestore(fx.state.View()); err != nil {
		t.Fatal(err)
	}
	v := restoredCopy(t, old).View()
	rec, _ := v.Tenant("acme")
	if c, ok := v.Cluster(); !ok || c.ID == "" || len(v.Nodes()) != 2 || rec.Assigned != "n2" || len(rec.Voters) != 1 {
		t.Errorf("%+v, %v, %+v", c, v.Nodes(), rec)
	}
}

// TestRestoreKeepsTenantJournalStartedAfterBackup checks that the tenant continues with its new log and that
// the log's records are committed from the beginning.
func TestRestoreKeepsTenantJournalStartedAfterBackup(t *testing.T) {
	fx, w := newBillingFixture(t)
	fx.mustApply(appendAudit(audit.Platform))
	fx.mustApply(setDataKey("acme", "old"))
	w.commit(w.nextReceipt(), w.nextReceipt())
	saved := restoredCopy(t, fx.state)
	fx.mustApply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	fx.mustApply(&command.ResetLog{Tenant: "acme"})
	for _, opened := range []bool{false, true} {
		if opened {
			fx.mustApply(setDataKey("acme", "new"))
		}
		st := restoredCopy(t, saved)
		if err := st.PreserveOnRestore(fx.state.View()); err != nil {
			t.Fatal(err)
		}
		rec, _ := st.View().Tenant("acme")
		want, _ := fx.state.View().Tenant("acme")
		if rec.LogID() != want.LogID() || string(rec.DataKey) != string(want.DataKey) || rec.AppliedSeq != 0 || rec.TreeSize != 2 {
			t.Errorf("opened %v: %+v, want %+v", opened, rec, want)
		}
	}
	// If an unrelated cluster has a tenant with the same name, the restored tenant's journal gets an ID that
	// this cluster's disks have never seen.
	other := newFixture(t)
	other.mustApply(createTenant("acme"))
	other.mustApply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	other.mustApply(&command.ResetLog{Tenant: "acme"})
	other.mustApply(initCluster("n9"))
	if err := saved.PreserveOnRestore(other.state.View()); err != nil {
		t.Fatal(err)
	}
	rec, _ := saved.View().Tenant("acme")
	if there, _ := other.state.View().Tenant("acme"); rec.LogID() <= there.LogID() {
		t.Errorf("log generation %d is not above generation %d on the disks", rec.LogGeneration, there.LogGeneration)
	}
}

func TestRestoreUnassignsTenantsOfRemovedNodes(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(appendAudit(audit.Platform))
	fx.mustApply(initCluster("n1"))
	fx.join(testNode("n2"))
	fx.mustApply(createTenant("acme"))
	fx.mustApply(moveTenant("acme", "", "n2"))
	saved := restoredCopy(t, fx.state)
	fx.mustApply(moveTenant("acme", "n2", "n1"))
	fx.mustApply(&command.RemoveNode{ID: "n2"})
	if err := saved.PreserveOnRestore(fx.state.View()); err != nil {
		t.Fatal(err)
	}
	if rec, _ := restoredCopy(t, saved).View().Tenant("acme"); rec.Assigned == "n2" {
		t.Errorf("%+v", rec)
	}
}
