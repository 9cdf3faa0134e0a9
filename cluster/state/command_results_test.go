package state

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// beginEpoch returns a command that registers a new worker of the tenant acme on node n1, which increments the
// tenant's epoch (fencing token).
func beginEpoch() *command.BeginEpoch {
	return &command.BeginEpoch{Tenant: "acme", Node: "n1", PublicKey: make([]byte, 32)}
}

func TestCommandWithRepeatedIDAppliesOnce(t *testing.T) {
	fx := newFixture(t)
	commands := []command.Command{
		createTenant("acme"), initCluster("n1"), createKey("acme", "k1"), &command.RevokeKey{ID: "k1"}, beginEpoch(),
		setDataKey("acme", "w"), &command.SetSuspended{Tenant: "acme", Suspended: true},
		createKey("acme", "k2"), rotateKey("k2", "k3"), wrapKey(fx, "w1"),
		grantAccess(fx, "g1", "a@bank.example", dayMillis), &command.RevokeAccess{Tenant: "acme", ID: "g1"},
		appendAudit("platform"), &command.AnchorAudit{Anchors: []command.Anchor{{Log: "platform", Size: 1, Note: []byte("note")}}},
		&command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "case 7", By: "admin"}, &command.SetLegalHold{Tenant: "acme"},
	}
	wrapped := commands[9].(*command.CreateWrappedKey)
	wrapped.Key = "k3"
	commands = append(commands, unwrapKey(wrapped), beginErasure("acme"),
		&command.AdvanceErasure{Tenant: "acme", ID: "e-acme", Step: command.StepDrain, Node: "n1"})
	var first []any
	for i, cmd := range commands {
		r, err := fx.applyWithID(fmt.Sprint("c", i), cmd)
		if err != nil {
			t.Fatal(err)
		}
		first = append(first, r)
	}
	repeat := func(st *State) {
		t.Helper()
		fx.state = st
		before := fx.contentChecksum()
		for i, cmd := range commands {
			r, err := fx.applyWithID(fmt.Sprint("c", i), cmd)
			if err != nil || fmt.Sprintf("%#v", r) != fmt.Sprintf("%#v", first[i]) {
				t.Errorf("%T repeated: %#v, %v; first %#v", cmd, r, err, first[i])
			}
		}
		if fx.contentChecksum() != before {
			t.Error("repeated commands changed the state")
		}
	}
	repeat(fx.state)
	repeat(restoredCopy(t, fx.state))
}

func TestIDReusedForDifferentCommandIsRejected(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.assignTenants()
	if _, err := fx.applyWithID("same", beginEpoch()); err != nil {
		t.Fatal(err)
	}
	other := beginEpoch()
	other.Node = "n2"
	for _, cmd := range []command.Command{other, &command.SetSuspended{Tenant: "acme"}} {
		_, err := fx.applyWithID("same", cmd)
		var rejection *bulkhead.Error
		if !errors.As(err, &rejection) || rejection.Code != "command_id_reused" {
			t.Errorf("%T under a used id: %v", cmd, err)
		}
	}
}

func TestRejectedCommandCanBeRetriedWithSameID(t *testing.T) {
	fx := newFixture(t)
	if _, err := fx.applyWithID("early", beginEpoch()); err == nil {
		t.Fatal("an epoch began for a tenant that does not exist")
	}
	fx.mustApply(createTenant("acme"))
	fx.assignTenants()
	if r, err := fx.applyWithID("early", beginEpoch()); err != nil || r != bulkhead.Epoch(1) {
		t.Errorf("retry after the tenant was created: %v, %v", r, err)
	}
}

func TestResultCacheIsBounded(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.assignTenants()
	for i := range resultCacheLen + 10 {
		if _, err := fx.applyWithID(fmt.Sprint("w", i), beginEpoch()); err != nil {
			t.Fatal(err)
		}
	}
	w := fx.state.View().commandResults
	if w.byID.len() != resultCacheLen || w.idsByIndex.len() != resultCacheLen {
		t.Fatalf("%d results by ID and %d in order, want %d", w.byID.len(), w.idsByIndex.len(), resultCacheLen)
	}
	last, _ := fx.state.View().Tenant("acme")
	if r, err := fx.applyWithID("w4100", beginEpoch()); err != nil || r != bulkhead.Epoch(4101) {
		t.Errorf("cached ID: %v, %v", r, err)
	}
	if r, err := fx.applyWithID("w0", beginEpoch()); err != nil || r != last.Epoch+1 {
		t.Errorf("evicted ID: %v, %v", r, err)
	}

	var big resultCache
	result := bytes.Repeat([]byte{' '}, 1<<20)
	for i := range 40 {
		big = big.add(&cachedResult{ID: fmt.Sprint(i), Index: uint64(i + 1), Result: result})
	}
	if big.sizeBytes > resultCacheBytes || big.byID.len() == 0 {
		t.Errorf("the cache has %d bytes in %d results", big.sizeBytes, big.byID.len())
	}
}

func TestRollbackCounterIncreasesOnlyWhenOlderSnapshotIsRestored(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.assignTenants()
	older := snapshotOf(t, fx.state)
	fx.mustApply(beginEpoch())
	put := func(file []byte, want uint64) {
		t.Helper()
		if err := fx.state.Restore(bytes.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		fx.mustApply(beginEpoch())
		if got := fx.state.View().RestoreCount(); got != want {
			t.Errorf("RestoreCount() = %d, want %d", got, want)
		}
	}
	put(snapshotOf(t, fx.state), 0) // restoring the current state is not a rollback
	put(older, 1)
	put(older, 2)
	if restoredCopy(t, fx.state).View().RestoreCount() != 0 {
		t.Error("restoring a snapshot at startup was counted")
	}
}

func TestChangeFeedReportsAffectedKeysAndTenants(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.assignTenants()
	since := fx.logIndex
	fx.mustApply(createKey("acme", "k1"))
	fx.mustApply(upsert(providerObject("", "main")))
	fx.mustReject("key_not_found", &command.RevokeKey{ID: "k9"})
	var got []string
	ok := fx.state.View().Changes(since, func(keys []bulkhead.KeyID, tenants []bulkhead.TenantID, platform bool) {
		got = append(got, fmt.Sprint(keys, tenants, platform))
	})
	if !ok || fmt.Sprint(got) != "[[k1] [acme] false [] [] true]" {
		t.Errorf("changes %v, %v", got, ok)
	}
	for i := range changeFeedLength {
		fx.mustApply(&command.SetSuspended{Tenant: "acme", Suspended: i%2 == 0})
	}
	never := func([]bulkhead.KeyID, []bulkhead.TenantID, bool) { t.Error("the feed reports an unexpected change") }
	if fx.state.View().Changes(since, never) {
		t.Error("the feed covers an index that it has evicted")
	}
	if !fx.state.View().Changes(fx.logIndex, never) {
		t.Error("the feed does not cover the current index")
	}
	if restoredCopy(t, fx.state).View().Changes(since, never) {
		t.Error("the feed covers an index from before the restore")
	}
	if fx.state.View().Changes(fx.logIndex+1, never) {
		t.Error("the feed covers a future index")
	}
	if err := fx.state.Restore(bytes.NewReader(snapshotOf(t, fx.state))); err != nil {
		t.Fatal(err)
	}
	if fx.state.View().Changes(fx.logIndex, never) {
		t.Error("after a restore at the same index, the feed reports that nothing changed")
	}
	fx.mustApply(beginEpoch())
	fx.mustApply(beginEpoch())
	if !fx.state.View().Changes(fx.logIndex-1, func([]bulkhead.KeyID, []bulkhead.TenantID, bool) {}) {
		t.Error("the feed does not cover commands applied after a restore")
	}
}
