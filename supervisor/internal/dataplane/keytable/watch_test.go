package keytable

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Placement.Changed fires when the tenant is assigned to a node, starts a new worker or is suspended, and on
// no other change.
func TestWatchersAreNotifiedWhenTenantNodeOrWorkerChanges(t *testing.T) {
	m, table := newMachine(t), NewTable()
	m.apply(applyTenantCommand("acme"))
	m.apply(applyTenantCommand("globex"))
	table.Sync(m.st)
	if p := table.Tenant("acme").Placement(); p.Assigned != "" || p.Epoch != 0 || p.Suspended {
		t.Errorf("place %+v", p)
	}
	steps := []struct {
		name string
		cmd  command.Command
		want Placement // the expected placement; its field Changed is not compared
	}{
		{"cluster", &command.InitCluster{ID: "c1", CACert: []byte("c"), CAKey: []byte("k"),
			Node: command.Node{ID: "n1", Addr: "h:1", Level: 1, DiskID: "d1"}}, Placement{Assigned: "n1"}},
		{"epoch", &command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32)}, Placement{Assigned: "n1", Node: "n1", Epoch: 1}},
		{"taken away", &command.Assign{Moves: []command.Move{{Tenant: "acme", From: "n1"}}}, Placement{Node: "n1", Epoch: 1}},
		{"suspended", &command.SetSuspended{Tenant: "acme", Suspended: true}, Placement{Node: "n1", Epoch: 1, Suspended: true}},
	}
	other := table.Tenant("globex")
	for _, s := range steps {
		before := table.Tenant("acme").Placement()
		elsewhere := other.Placement()
		m.apply(s.cmd)
		table.Sync(m.st)
		p := table.Tenant("acme").Placement()
		if !isClosed(before.Changed) || isClosed(p.Changed) || !p.equal(&s.want) {
			t.Errorf("%s: %+v, notified: %v", s.name, p, isClosed(before.Changed))
		}
		if s.name != "cluster" && isClosed(elsewhere.Changed) {
			t.Errorf("%s: another tenant's place changed", s.name)
		}
	}
	before, rev := table.Tenant("acme").Placement(), table.Tenant("acme").Rev()
	m.apply(createKey("acme", "k1"))
	table.Sync(m.st)
	if isClosed(before.Changed) || table.Tenant("acme").Rev() == rev {
		t.Errorf("a new key: moved %v, policy %d", isClosed(before.Changed), table.Tenant("acme").Rev())
	}
	if n := len(table.Tenants()); n != 2 {
		t.Errorf("%d tenants", n)
	}
}

func TestWaitBlocksUntilTableReachesRaftIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, table := newMachine(t), NewTable()
		m.apply(applyTenantCommand("acme"))
		table.Sync(m.st)
		if err := table.Wait(t.Context(), m.raftIndex); err != nil || table.Index() != m.raftIndex {
			t.Fatal(table.Index(), err)
		}
		done := make(chan error, 2)
		for _, ahead := range []uint64{1, 2} {
			go func() { done <- table.Wait(t.Context(), m.raftIndex+ahead) }()
		}
		synctest.Wait()
		next := m.raftIndex + 1
		m.apply(createKey("acme", "k1"))
		table.Sync(m.st)
		if err := <-done; err != nil || table.Index() != next {
			t.Errorf("first: %v at %d", err, table.Index())
		}
		synctest.Wait()
		if len(done) != 0 {
			t.Fatal("the second Wait returned too early")
		}
		m.apply(createKey("acme", "k2"))
		table.Sync(m.st)
		if err := <-done; err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := table.Wait(ctx, m.raftIndex+1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("an index that never comes: %v", err)
		}
	})
}
