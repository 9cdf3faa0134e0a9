package state

import (
	"bufio"
	"bytes"
	"encoding/json"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// FuzzRestore checks that Restore either rejects its input or produces a state that can be read and
// that survives another snapshot.
func FuzzRestore(f *testing.F) {
	raw := snapshotOf(f, newPopulatedFixture(f).state)
	f.Add(raw)
	f.Add(snapshotOf(f, New()))
	f.Add([]byte(snapshotMagic))
	f.Fuzz(func(t *testing.T, raw []byte) {
		st := New()
		if st.Restore(bytes.NewReader(raw)) != nil {
			return
		}
		callAllQueries(st)
		if checksumOf(t, st.View()) != checksumOf(t, restoredCopy(t, st).View()) {
			t.Error("the restored state does not survive another snapshot")
		}
	})
}

// FuzzParseRow tests the usage row parser directly, because checksums keep FuzzRestore from reaching it.
func FuzzParseRow(f *testing.F) {
	fx, w := newBillingFixture(f)
	w.commit(w.nextReceipt())
	fx.state.View().Usage(func(r UsageRow) bool { f.Add(appendRow(nil, &r)); return true })
	f.Fuzz(func(t *testing.T, raw []byte) {
		var r, again UsageRow
		if r.parse(raw) != nil {
			return
		}
		if err := again.parse(appendRow(nil, &r)); err != nil || !bytes.Equal(appendRow(nil, &again), appendRow(nil, &r)) {
			t.Errorf("%+v became %+v, %v", r, again, err)
		}
	})
}

// FuzzApply checks that no command causes a panic or produces a state that does not survive a snapshot.
func FuzzApply(f *testing.F) {
	fx, w := newBillingFixture(f)
	fx.assignTenants()
	fx.join(testNode("n2"))
	fx.mustApply(fx.createJoinToken("unused"))
	for _, cmd := range []command.Command{
		createTenant("acme"), createKey("acme", "k2"), &command.RevokeKey{ID: "k1"}, beginEpoch(), w.signBatch([]receipt.Receipt{w.nextReceipt()}),
		&command.SetSuspended{Tenant: "acme", Suspended: true}, setDataKey("acme", "w"),
		upsert(providerObject("", "main"), priceBookObject("0.25")), deleteObject(projectObject("acme", "chat")),
		initCluster("n1"), fx.createJoinToken("next"), &command.JoinNode{Token: "unused", Node: testNode("n3")}, startNode(testNode("n2"), "boot-2"),
		&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n1": 2, "n2": 1}}, &command.SetDraining{ID: "n2", Draining: true},
		&command.RemoveNode{ID: "n2"}, moveTenant("acme", "n1", "n2"), &command.SetLevel{Level: 1},
		&command.SetReplicas{Tenant: "acme", Epoch: 1, OldVoters: replicasOn(fx, "n1"), Voters: replicasOn(fx, "n1", "n2")},
		appendAudit(audit.Platform, "tenant/acme"),
		&command.AnchorAudit{Anchors: []command.Anchor{{Log: audit.Platform, Size: 1, Note: []byte("x")}}},
		rotateKey("k1", "k2"), wrapKey(fx, "w1"), unwrapKey(wrapKey(fx, "w1")),
		grantAccess(fx, "g1", "a@bank.example", dayMillis), &command.RevokeAccess{ID: "g1", Tenant: "acme"},
		beginErasure("acme"), &command.AdvanceErasure{Tenant: "acme", ID: "e-acme", Step: command.StepDrain, Next: command.StepShred},
		&command.CancelErasure{Tenant: "acme", ID: "e-acme"}, &command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "r", By: "b"},
	} {
		raw, err := Encode(cmd, "id", fx.now)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(raw, raw)
	}
	base := snapshotOf(f, fx.state)
	f.Fuzz(func(t *testing.T, first, second []byte) {
		st := New()
		if err := st.Restore(bytes.NewReader(base)); err != nil {
			t.Fatal(err)
		}
		index := st.Index()
		for _, raw := range [][]byte{first, second} {
			env, err := Decode(raw)
			if err != nil {
				continue
			}
			index++
			_, _ = st.Apply(index, env)
		}
		callAllQueries(st)
		if checksumOf(t, st.View()) != checksumOf(t, restoredCopy(t, st).View()) {
			t.Error("the state does not survive a snapshot")
		}
	})
}

// callAllQueries calls the query methods of the state's view, to detect panics and data races.
func callAllQueries(st *State) {
	v := st.View()
	for _, id := range v.Tenants() {
		v.Tenant(id)
		v.Keys(id)
		v.UsageOf(id, func(UsageRow) bool { return true })
		v.ObjectsOf(manifest.KindProject, id)
	}
	v.Cluster()
	for _, n := range v.Nodes() {
		v.Node(n.ID)
		v.AssignedTo(n.ID)
		v.Removed(n.ID)
	}
	v.JoinToken("unused")
	for _, l := range v.AuditLogs() {
		v.AuditLog(l.Name)
		v.Anchor(l.Name)
	}
	v.AuditSince(0, func(AuditLine) bool { return true })
	for _, e := range v.Erasures() {
		v.Erasure(e.Tenant)
		v.LegalHold(e.Tenant)
	}
	v.WrappedKey("w1")
	v.LastUsed("k1")
	v.AllObjects()
	v.Objects(manifest.KindTenant)
	v.RangeKeys(func(k *command.Key) bool { v.Key(k.ID); return true })
	v.Usage(func(UsageRow) bool { return true })
}

// FuzzRestoreMembers restores arbitrary membership records with correct checksums. Restore must either
// reject them or produce a state that survives another snapshot.
func FuzzRestoreMembers(f *testing.F) {
	base := newPopulatedFixture(f).state.View()
	acme := *mustFind(base.tenants.get("acme"))
	acme.Learners = nil // the snapshot has only one node
	seed := [5][]byte{
		jsonOf(f, clusterRecord{*base.cluster, base.nodeListRevision}), jsonOf(f, mustFind(base.nodes.get("n1"))),
		jsonOf(f, mustFind(base.removedNodes.get("n3"))), jsonOf(f, mustFind(base.joinTokens.get("unused"))), jsonOf(f, tenantRecord{"acme", &acme}),
	}
	if err := New().Restore(membershipSnapshot(f, base, seed)); err != nil {
		f.Fatalf("the seed: %v", err)
	}
	f.Add(seed[0], seed[1], seed[2], seed[3], seed[4])
	f.Fuzz(func(t *testing.T, cluster, node, former, token, tenant []byte) {
		st := New()
		if st.Restore(membershipSnapshot(t, base, [5][]byte{cluster, node, former, token, tenant})) != nil {
			return
		}
		callAllQueries(st)
		if checksumOf(t, st.View()) != checksumOf(t, restoredCopy(t, st).View()) {
			t.Error("the restored state does not survive another snapshot")
		}
	})
}

// membershipSnapshot returns a snapshot whose cluster, node, removed node, join token and tenant sections each
// contain the corresponding record. An empty record leaves its section empty.
func membershipSnapshot(t testing.TB, base *View, records [5][]byte) *bytes.Buffer {
	t.Helper()
	one := map[string][]byte{
		"objects": jsonOf(t, mustFind(base.objects.get(refKey(tenantRef("acme"))))), "tenants": records[4],
		"cluster": records[0], "nodes": records[1], "removed nodes": records[2], "join tokens": records[3],
	}
	var out bytes.Buffer
	w := &sectionWriter{w: bufio.NewWriter(&out)}
	w.writeHeader(base)
	for _, s := range sections() {
		rec := one[s.name]
		w.writeSection(s.id, s.name, min(len(rec), 1), func(put func([]byte, error) bool) {
			if len(rec) > 0 {
				put(rec, nil)
			}
		})
	}
	w.writeSection(sectionEnd, "end", 0, nil)
	if err := w.w.Flush(); err != nil || w.err != nil {
		t.Fatal(err, w.err)
	}
	return &out
}

func jsonOf(t testing.TB, v any) []byte {
	t.Helper()
	raw, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// FuzzDecodeResult checks that every command result that decodes also survives a round trip.
func FuzzDecodeResult(f *testing.F) {
	f.Add(byte(15), []byte(`["acme"]`))
	f.Add(byte(16), []byte(`{"voters":[{"node":"n1","disk_id":"r"}]}`))
	f.Add(byte(10), []byte(`{"id":"n1","labels":{"a":"b"}}`))
	f.Fuzz(func(t *testing.T, number byte, raw []byte) {
		row := commandDefByNumber(number)
		if row == nil {
			return
		}
		result, err := DecodeResult(row.newCommand(), raw)
		if err != nil {
			return
		}
		again, err := json.Marshal(result)
		if err != nil {
			t.Fatalf("%#v does not encode: %v", result, err)
		}
		if _, err := DecodeResult(row.newCommand(), again); err != nil {
			t.Errorf("%s became %s: %v", raw, again, err)
		}
	})
}
