package state

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"pgregory.net/rapid"
)

func snapshotOf(t testing.TB, st *State) []byte {
	t.Helper()
	var b bytes.Buffer
	if n, err := st.View().WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("wrote %d of %d bytes: %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// restoredCopy returns a new state that is restored from a snapshot of st.
func restoredCopy(t testing.TB, st *State) *State {
	t.Helper()
	out := New()
	if err := out.Restore(bytes.NewReader(snapshotOf(t, st))); err != nil {
		t.Fatal(err)
	}
	return out
}

// newPopulatedFixture returns a fixture with records in most snapshot sections.
func newPopulatedFixture(t testing.TB) *fixture {
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt(), w.nextReceipt(unknownCost(9)))
	fx.mustApply(createTenant("gone"))
	fx.mustApply(&command.Apply{Delete: refsOf(createTenant("gone").Upsert...)})
	fx.mustApply(upsert(providerObject("", "main"), priceBookObject("0.25")))
	fx.mustApply(deleteObject(priceBookObject("")))
	fx.mustApply(&command.RevokeKey{ID: "k1"})
	fx.assignTenants()
	fx.join(testNode("n2"))
	fx.join(testNode("n3"))
	fx.mustApply(&command.RemoveNode{ID: "n3"})
	fx.mustApply(fx.createJoinToken("unused"))
	fx.mustApply(&command.SetReplicas{Tenant: "acme", Epoch: 1, Voters: replicasOn(fx, "n1"), Learners: replicasOn(fx, "n2")})
	fx.mustApply(appendAudit(audit.Platform))
	fx.mustApply(&command.AnchorAudit{Anchors: []command.Anchor{{Log: audit.Platform, Size: 1, Note: []byte("note")}}})
	fx.mustApply(wrapKey(fx, "w1"))
	fx.mustApply(grantAccess(fx, "g1", "a@bank.example", dayMillis))
	fx.mustApply(&command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "case 7", By: "admin"})
	fx.mustApply(createTenant("left"))
	fx.mustApply(beginErasure("left"))
	fx.mustApply(upsert(claimObject("acme", "c1", false)))
	fx.mustApply(offerGPUs("n1", testGPU("GPU-a")))
	fx.mustApply(allocateGPUSlice("acme", "c1", "n1", eighthOfGPU("GPU-a", 0)))
	return fx
}

func TestRestoreRejectsCorruptSnapshot(t *testing.T) {
	fx := newPopulatedFixture(t)
	raw := snapshotOf(t, fx.state)
	st := New()
	before := checksumOf(t, st.View())
	// Each attempt parses everything before the corruption, so testing every byte would be slow. Test
	// every byte at the start and then use a stride, which is short enough to hit every field unless
	// -short is set.
	exhaustive, stride := sizeForTestMode(128, 512), sizeForTestMode(127, 7)
	for i := range len(raw) {
		if i >= exhaustive && i%stride != 0 {
			continue
		}
		for _, damaged := range [][]byte{flipBit(raw, i), raw[:i]} {
			if err := st.Restore(bytes.NewReader(damaged)); err == nil {
				t.Fatalf("corruption at byte %d of %d (input of %d bytes) was not detected", i, len(raw), len(damaged))
			}
		}
	}
	if err := st.Restore(bytes.NewReader(append(bytes.Clone(raw), 0))); !errors.Is(err, ErrSnapshot) {
		t.Errorf("a byte after the end: %v", err)
	}
	if checksumOf(t, st.View()) != before {
		t.Error("a rejected snapshot changed the state")
	}
	broken := errors.New("disk")
	err := st.Restore(io.MultiReader(bytes.NewReader(raw[:100]), iotest.ErrReader(broken)))
	if !errors.Is(err, broken) || errors.Is(err, ErrSnapshot) {
		t.Errorf("read error: %v", err)
	}
}

// flipBit returns a copy of b with one bit of byte i inverted.
func flipBit(b []byte, i int) []byte {
	c := bytes.Clone(b)
	c[i] ^= 0x40
	return c
}

func TestApplyFailsForIndexAlreadyApplied(t *testing.T) {
	fx := newPopulatedFixture(t)
	before := checksumOf(t, fx.state.View())
	for _, index := range []uint64{0, 1, fx.logIndex} {
		_, err := fx.state.Apply(index, fx.envelope("again", beginEpoch()))
		var rejection *bulkhead.Error
		if err == nil || errors.As(err, &rejection) {
			t.Errorf("index %d after %d: %v", index, fx.logIndex, err)
		}
	}
	if checksumOf(t, fx.state.View()) != before {
		t.Error("the state changed")
	}
}

func TestStateClockIsMonotonic(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	late := fx.now
	fx.now = late.Add(-1e12)
	k := fx.mustApply(createKey("acme", "k1")).(command.Key)
	if k.CreatedAt != late.UnixMilli() || !fx.state.View().Time().Equal(late) {
		t.Errorf("created at %d, want the latest timestamp %d", k.CreatedAt, late.UnixMilli())
	}
}

func TestSkippedUnknownCommandOnlyAdvancesLogIndex(t *testing.T) {
	fx := newPopulatedFixture(t)
	before := fx.contentChecksum()
	if r, err := fx.state.Apply(fx.logIndex+1, Envelope{ID: "x", At: fx.now}); r != nil || err != nil {
		t.Errorf("%v, %v", r, err)
	}
	if fx.contentChecksum() != before || fx.state.Index() != fx.logIndex+1 {
		t.Error("the command changed the state or did not advance the index")
	}
}

// formatDerivedIndexes formats the derived indexes and counters of a view, which are not part of its snapshot.
func formatDerivedIndexes(v *View) string {
	var all []string
	v.tenantsByNode.scan("", func(key string, _ bool) bool { all = append(all, key); return true })
	v.keyIDsByHash.scan("", func(hash string, id bulkhead.KeyID) bool {
		all = append(all, fmt.Sprintf("%x %s", hash, id))
		return true
	})
	all = append(all, fmt.Sprint(v.auditRecords.lastLineNumber, v.auditRecords.sizeBytes, v.commandResults.sizeBytes))
	return fmt.Sprint(all)
}

// TestFullReplayEqualsSnapshotPlusLaterCommands applies the same random commands to two states, one of which is
// restored from its own snapshot at random points. Both must end with the same content.
func TestFullReplayEqualsSnapshotPlusLaterCommands(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		fx, first := newBillingFixture(t)
		if rapid.Bool().Draw(rt, "with an erasure in progress") {
			fx.mustApply(setDataKey("acme", "w"))
			e := fx.mustApply(beginErasure("acme")).(command.Erasure)
			e = fx.mustApply(advanceErasure(e, command.StepShred)).(command.Erasure)
			fx.confirmOnAllNodes(*advanceErasure(e, ""))
			fx.mustApply(advanceErasure(e, command.StepDeleteState))
		}
		twin := restoredCopy(t, fx.state)
		workers := []*fakeWorker{first}
		steps := rapid.IntRange(1, 60).Draw(rt, "steps")
		for range steps {
			cmd := drawCommand(rt, fx, &workers)
			fx.logIndex++
			fx.now = fx.now.Add(time.Second)
			env := fx.envelope(fmt.Sprint("c", rapid.IntRange(0, 400).Draw(rt, "id")), cmd)
			r1, err1 := fx.state.Apply(fx.logIndex, env)
			r2, err2 := twin.Apply(fx.logIndex, env)
			if fmt.Sprint(r1, err1) != fmt.Sprint(r2, err2) {
				rt.Fatalf("%T: %v, %v on one node; %v, %v on the other", cmd, r1, err1, r2, err2)
			}
			if rapid.IntRange(0, 4).Draw(rt, "snapshot") == 0 {
				twin = restoredCopy(t, twin)
			}
		}
		if formatDerivedIndexes(fx.state.View()) != formatDerivedIndexes(twin.View()) {
			rt.Fatal("the indexes differ")
		}
		if checksumOf(t, fx.state.View()) != checksumOf(t, twin.View()) {
			rt.Fatal("two nodes that applied the same commands have different states")
		}
	})
}

func drawCommand(rt *rapid.T, fx *fixture, workers *[]*fakeWorker) command.Command {
	name := func() string { return rapid.SampledFrom([]string{"acme", "globex"}).Draw(rt, "tenant") }
	key := func() string { return rapid.SampledFrom([]string{"k1", "k2", "k3"}).Draw(rt, "key") }
	if rapid.IntRange(0, 2).Draw(rt, "of the cluster") == 0 {
		return drawMembershipCommand(rt, fx, name())
	}
	if rapid.IntRange(0, 2).Draw(rt, "of access") == 0 {
		return drawAccessCommand(rt, fx, name(), key())
	}
	switch rapid.IntRange(0, 16).Draw(rt, "command") {
	case 15, 16:
		return drawSliceCommand(rt, fx)
	case 0, 1:
		return createTenant(name())
	case 2:
		return upsert(providerObject("", "main"), priceBookObject(rapid.SampledFrom([]string{"0.1", "0.2"}).Draw(rt, "price")))
	case 3:
		n := name()
		return &command.Apply{Delete: refsOf(tenantObject(n), projectObject(n, "chat"), accountObject(n, "chat", "bot"))}
	case 4:
		return deleteObject(priceBookObject(""))
	case 5:
		return createKey(name(), key())
	case 6:
		return &command.RevokeKey{ID: bulkhead.KeyID(key())}
	case 7:
		return &command.SetSuspended{Tenant: bulkhead.TenantID(name()), Suspended: rapid.Bool().Draw(rt, "suspended")}
	case 8:
		return setDataKey(name(), key())
	}
	return drawReceiptBatchCommand(rt, fx, workers, name(), key())
}

// drawAccessCommand draws a command that concerns key rotation, access grants, the audit log or an erasure.
func drawAccessCommand(rt *rapid.T, fx *fixture, name, key string) command.Command {
	tenant, id := bulkhead.TenantID(name), rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "id")
	switch rapid.IntRange(0, 16).Draw(rt, "access command") {
	case 0, 1:
		return appendAudit(audit.TenantLog(tenant), rapid.SampledFrom([]string{audit.Platform, "tenant/nobody"}).Draw(rt, "log"))
	case 2:
		return &command.AnchorAudit{Anchors: []command.Anchor{{
			Log: audit.TenantLog(tenant), Size: rapid.Uint64Range(0, 5).Draw(rt, "size"), Note: []byte(id),
		}}}
	case 3, 4:
		cmd := rotateKey(key, rapid.SampledFrom([]string{"k2", "k3", "k4", "k5"}).Draw(rt, "next"))
		cmd.Key.Tenant = tenant
		cmd.OldExpiresAt = rapid.SampledFrom([]int64{0, 1, fx.timeAfter(5000), fx.timeAfter(dayMillis)}).Draw(rt, "end")
		return cmd
	case 5:
		cmd := wrapKey(fx, id)
		cmd.Tenant, cmd.Key = tenant, bulkhead.KeyID(key)
		cmd.ExpiresAt = fx.timeAfter(rapid.SampledFrom([]int64{5000, dayMillis}).Draw(rt, "life"))
		return cmd
	case 6:
		return unwrapKey(wrapKey(fx, id))
	case 7:
		cmd := grantAccess(fx, id, key, rapid.SampledFrom([]int64{5000, dayMillis}).Draw(rt, "life"))
		cmd.Grant.Tenant = tenant
		return cmd
	case 8:
		return &command.RevokeAccess{ID: id, Tenant: tenant}
	case 9:
		return &command.SetLegalHold{Tenant: tenant, Hold: id == "a" && key == "k1", Reason: "case 7", By: "admin"}
	case 10:
		return beginErasure(name)
	case 11:
		return &command.CancelErasure{Tenant: tenant, ID: "e-" + name}
	}
	return drawErasureStep(rt, fx, tenant)
}

// drawErasureStep draws a command that advances the tenant's erasure, or begins an erasure if there is none.
func drawErasureStep(rt *rapid.T, fx *fixture, tenant bulkhead.TenantID) command.Command {
	e, ok := fx.state.View().Erasure(tenant)
	if !ok {
		return beginErasure(string(tenant))
	}
	cmd := advanceErasure(e, rapid.SampledFrom(append(erasureSteps(), "")).Draw(rt, "next"))
	if i := slices.Index(erasureSteps(), e.Step); i+1 < len(erasureSteps()) && rapid.Bool().Draw(rt, "in order") {
		cmd.Next = erasureSteps()[i+1]
	}
	switch e.Step {
	case command.StepShred, command.StepSnapshots:
		cmd.Node = rapid.SampledFrom([]string{"n1", "n2", "n3", "n4"}).Draw(rt, "node")
	case command.StepCertify:
		cmd.Certificate = []byte("note")
	}
	return cmd
}

// drawReceiptBatchCommand draws a batch of receipts from the latest worker or from a fenced worker, or a command that
// begins the epoch of a new worker.
func drawReceiptBatchCommand(rt *rapid.T, fx *fixture, workers *[]*fakeWorker, tenant, key string) command.Command {
	if rapid.IntRange(0, 5).Draw(rt, "epoch") == 0 {
		w := &fakeWorker{fx: fx, tenant: bulkhead.TenantID(tenant), keyID: bulkhead.KeyID(key)}
		*workers = append(*workers, w)
		return w.beginEpoch(byte(len(*workers)))
	}
	w := (*workers)[len(*workers)-1]
	if rapid.IntRange(0, 5).Draw(rt, "fenced") == 0 {
		w = rapid.SampledFrom(*workers).Draw(rt, "worker")
	}
	t, ok := fx.state.View().Tenant(w.tenant)
	if !ok || t.Epoch == 0 {
		return createTenant(string(w.tenant))
	}
	w.epoch, w.seq = t.Epoch, t.AppliedSeq
	if err := w.tree.UnmarshalBinary(t.Frontier); err != nil {
		rt.Fatal(err)
	}
	var rs []receipt.Receipt
	for range rapid.IntRange(1, 4).Draw(rt, "receipts") {
		rs = append(rs, w.nextReceipt())
	}
	return w.signBatch(rs)
}
