package state

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TestTrailGoesOnOverARestore: a backup brings back an old state, but not an old
// trail; one that has nothing in common with the present trail keeps its own.
func TestTrailGoesOnOverARestore(t *testing.T) {
	m := newMachine(t)
	m.must(appendAudit(audit.Platform, audit.Platform))
	old := restored(t, m.st)
	m.must(appendAudit(audit.Platform))
	if err := old.PreserveOnRestore(m.st.View()); err != nil {
		t.Fatal(err)
	}
	if log, _ := old.View().AuditLog(audit.Platform); log.Size != 3 || old.View().AuditCount() != 3 {
		t.Errorf("after the restore the trail has %d records, %d in all", log.Size, old.View().AuditCount())
	}
	if again := restored(t, old); again.View().AuditCount() != 3 {
		t.Errorf("after another snapshot it has %d records", again.View().AuditCount())
	}
	shorter, another := newMachine(t), newMachine(t)
	shorter.must(appendAudit(audit.Platform))
	another.must(appendAudit(audit.Platform))
	another.must(appendAudit(audit.Platform)) // two first events, not a first and a second
	for name, present := range map[string]*machine{"shorter": shorter, "another": another} {
		m := newMachine(t)
		m.must(appendAudit(audit.Platform, audit.Platform))
		want, _ := m.st.View().AuditLog(audit.Platform)
		if err := m.st.PreserveOnRestore(present.st.View()); err != nil {
			t.Fatal(err)
		}
		if log, _ := m.st.View().AuditLog(audit.Platform); log.Size != 2 || string(log.Head) != string(want.Head) {
			t.Errorf("%s trail: %d records took the place of the saved two", name, log.Size)
		}
	}
}

// TestLogsOutliveARestore: of tenants that first wrote after the backup, or are not in
// it at all, the key to what is on the disks stays, and the ledger begins anew.
func TestLogsOutliveARestore(t *testing.T) {
	m := newMachine(t)
	m.must(initCluster("n1"))
	m.must(team("served"))
	m.must(dataKey("served", "old"))
	m.must(team("quiet"))
	m.must(team("gone"))
	m.erase("gone")
	old := restored(t, m.st)
	for _, id := range []string{"young", "gone"} {
		m.must(team(id))
	}
	for _, id := range []string{"quiet", "young", "gone"} {
		m.must(dataKey(id, id))
		m.must(move(id, "", "n1"))
	}
	m.must(&command.RemoveNode{ID: m.join(testNode("n2")).ID})
	if err := old.PreserveOnRestore(m.st.View()); err != nil {
		t.Fatal(err)
	}
	again := restored(t, old)
	for _, id := range []bulkhead.TenantID{"served", "quiet", "young", "gone"} {
		is, ok := again.View().Tenant(id)
		want, _ := m.st.View().Tenant(id)
		if !ok || string(is.DataKey) != string(want.DataKey) || string(is.ShareID) != string(want.ShareID) || is.Assigned != want.Assigned {
			t.Errorf("%s: %+v, want %+v", id, is, want)
		}
	}
	if projects := again.View().ObjectsOf(manifest.KindProject, "young"); len(projects) != 0 {
		t.Errorf("what was applied after the backup is still there: %v", projects)
	}
}

// TestNothingOfAnotherHistoryIsKept: a new node has served tenants of its own when the
// backup of a lost cluster is restored on it. Their slots are those of others there.
func TestNothingOfAnotherHistoryIsKept(t *testing.T) {
	lost, fresh := newMachine(t), newMachine(t)
	lost.must(initCluster("n1"))
	lost.must(team("a"))
	fresh.must(team("b"))
	fresh.must(dataKey("b", "b"))
	old := restored(t, lost.st)
	if err := old.PreserveOnRestore(fresh.st.View()); err != nil {
		t.Fatal(err)
	}
	if tenants := restored(t, old).View().Tenants(); len(tenants) != 1 {
		t.Errorf("tenants %v", tenants)
	}
}

// TestTenantMadeAgain: since the backup a tenant was deleted and another one has its
// name. That one's log is kept, and no key of the first one opens it.
func TestTenantMadeAgain(t *testing.T) {
	m := newMachine(t)
	m.must(team("x"))
	m.must(testKey("x", "k1"))
	old := restored(t, m.st)
	m.erase("x")
	m.must(team("x"))
	m.must(dataKey("x", "new"))
	if err := old.PreserveOnRestore(m.st.View()); err != nil {
		t.Fatal(err)
	}
	v := restored(t, old).View()
	is, _ := v.Tenant("x")
	want, _ := m.st.View().Tenant("x")
	if is.Slot != want.Slot || string(is.DataKey) != "new" || len(v.Keys("x")) != 0 {
		t.Errorf("%+v with the keys %v, want %+v", is, v.Keys("x"), want)
	}
}

// TestNewLogsGoOnWithTheLedger: a log is given up, by an operator or since a backup comes
// to new machines. The tenant keeps what is booked, and a worker with an empty journal goes
// on from there.
func TestNewLogsGoOnWithTheLedger(t *testing.T) {
	m, w := ledger(t)
	m.must(appendAudit(audit.Platform))
	m.must(dataKey("acme", "old"))
	w.book(w.receipt(), w.receipt(), w.receipt())
	w.book(w.receipt(), w.receipt())
	m.must(archived("acme", 0, 2, 2))
	m.must(initCluster("n1"))
	was, _ := m.st.View().Tenant("acme")

	moved, fresh := restored(t, m.st), newMachine(t)
	fresh.must(initCluster("n1")) // a machine may have the name of a lost one
	if err := moved.PreserveOnRestore(fresh.st.View()); err != nil {
		t.Fatal(err)
	}
	m.refused("tenant_not_suspended", &command.ResetLog{Tenant: "acme"})
	m.must(&command.SetSuspended{Tenant: "acme", Suspended: true})
	m.must(&command.ResetLog{Tenant: "acme"})
	for what, st := range map[string]*State{"new machines": restored(t, moved), "renewed": restored(t, m.st)} {
		node := st.View().Nodes()[0].ID
		is, ok := st.View().Tenant("acme")
		if !ok || len(is.DataKey)+len(is.ShareID) != 0 || is.AppliedSeq != 0 || is.TreeSize != was.TreeSize || is.LogID() == was.LogID() || is.Slot != was.Slot || is.Assigned != "" {
			t.Errorf("%s: %+v, it was %+v", what, is, was)
		}
		next := uint64(0)
		for _, a := range st.View().ReceiptArchives("acme") {
			if a.First != next || a.Seq != 0 {
				t.Errorf("%s: archived %+v, want it to begin with %d", what, a, next)
			}
			next = a.First + a.Count
		}
		if next != was.TreeSize {
			t.Errorf("%s: %d of %d receipts are accounted for", what, next, was.TreeSize)
		}
		on := newMachine(t)
		on.st, on.index, on.now = st, st.Index(), m.now
		on.must(move("acme", "", node))
		on.must(dataKey("acme", "new"))
		sign := newWorkerOn(on, node, "acme", string(w.key))
		if got := sign.book(sign.receipt()); got.AppliedSeq != 1 || got.TreeSize != was.TreeSize+1 {
			t.Errorf("%s: the ledger goes on at %+v", what, got)
		}
	}
}

// TestARestoreKeepsTheMembers: who is in the cluster is no matter of a backup, also of one
// that is older than the cluster.
func TestARestoreKeepsTheMembers(t *testing.T) {
	m := newMachine(t)
	m.must(appendAudit(audit.Platform))
	m.must(team("acme"))
	m.must(dataKey("acme", "k"))
	old := restored(t, m.st)
	m.must(initCluster("n1"))
	m.join(testNode("n2"))
	m.must(move("acme", "n1", "n2"))
	m.must(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n1": m.index}})
	if err := old.PreserveOnRestore(m.st.View()); err != nil {
		t.Fatal(err)
	}
	v := restored(t, old).View()
	is, _ := v.Tenant("acme")
	if c, ok := v.Cluster(); !ok || c.ID == "" || len(v.Nodes()) != 2 || is.Assigned != "n2" || len(is.Voters) != 1 {
		t.Errorf("%+v, %v, %+v", c, v.Nodes(), is)
	}
}

// TestRestoreAfterANewLog: since the backup a log was given up. The tenant goes on with the new one, whose
// first records are booked.
func TestRestoreAfterANewLog(t *testing.T) {
	m, w := ledger(t)
	m.must(appendAudit(audit.Platform))
	m.must(dataKey("acme", "old"))
	w.book(w.receipt(), w.receipt())
	saved := restored(t, m.st)
	m.must(&command.SetSuspended{Tenant: "acme", Suspended: true})
	m.must(&command.ResetLog{Tenant: "acme"})
	for _, opened := range []bool{false, true} {
		if opened {
			m.must(dataKey("acme", "new"))
		}
		st := restored(t, saved)
		if err := st.PreserveOnRestore(m.st.View()); err != nil {
			t.Fatal(err)
		}
		is, _ := st.View().Tenant("acme")
		want, _ := m.st.View().Tenant("acme")
		if is.LogID() != want.LogID() || string(is.DataKey) != string(want.DataKey) || is.AppliedSeq != 0 || is.TreeSize != 2 {
			t.Errorf("opened %v: %+v, want %+v", opened, is, want)
		}
	}
	// On machines that have a tenant of this name, the log has a number that their disks have not seen.
	other := newMachine(t)
	other.must(team("acme"))
	other.must(&command.SetSuspended{Tenant: "acme", Suspended: true})
	other.must(&command.ResetLog{Tenant: "acme"})
	other.must(initCluster("n9"))
	if err := saved.PreserveOnRestore(other.st.View()); err != nil {
		t.Fatal(err)
	}
	is, _ := saved.View().Tenant("acme")
	if there, _ := other.st.View().Tenant("acme"); is.LogID() <= there.LogID() {
		t.Errorf("log %d is on the disks as %d", is.LogGeneration, there.LogGeneration)
	}
}

// TestRestoreLeavesGoneNodes: a tenant that no present node ever served is not placed on one that has left.
func TestRestoreLeavesGoneNodes(t *testing.T) {
	m := newMachine(t)
	m.must(appendAudit(audit.Platform))
	m.must(initCluster("n1"))
	m.join(testNode("n2"))
	m.must(team("acme"))
	m.must(move("acme", "", "n2"))
	saved := restored(t, m.st)
	m.must(move("acme", "n2", "n1"))
	m.must(&command.RemoveNode{ID: "n2"})
	if err := saved.PreserveOnRestore(m.st.View()); err != nil {
		t.Fatal(err)
	}
	if is, _ := restored(t, saved).View().Tenant("acme"); is.Assigned == "n2" {
		t.Errorf("%+v", is)
	}
}
