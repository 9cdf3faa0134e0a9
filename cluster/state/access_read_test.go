package state

import (
	"bytes"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// TestRestoreRejectsInconsistentAuditLogsErasuresKeysAndGrants checks that Restore validates audit logs,
// erasures, keys and grants even if every checksum of the snapshot is correct.
func TestRestoreRejectsInconsistentAuditLogsErasuresKeysAndGrants(t *testing.T) {
	base := *newPopulatedFixture(t).state.View()
	if err := New().Restore(bytes.NewReader(viewSnapshot(t, &base))); err != nil {
		t.Fatal(err)
	}
	log := func(v *View, edit func(*audit.Log)) {
		l := *mustFind(v.auditLogs.get(audit.Platform))
		edit(&l)
		v.auditLogs = v.auditLogs.put(audit.Platform, &l)
	}
	editErasure := func(v *View, edit func(*erasure)) {
		e, _ := v.lastErasure("left")
		c := *e
		edit(&c)
		v.erasures = v.erasures.put(erasureKey("left", e.Index), &c)
	}
	for name, edit := range map[string]func(*View){
		"log size does not match its tree": func(v *View) { log(v, func(l *audit.Log) { l.Size = 2 }) },
		"log time in the future":           func(v *View) { log(v, func(l *audit.Log) { l.At = v.clockMillis + 1 }) },
		"log without records":              func(v *View) { v.auditRecords = auditRecords{} },
		"records without a log":            func(v *View) { v.auditLogs, v.auditCheckpoints = tree[*audit.Log]{}, tree[*command.Anchor]{} },
		"gap in the records": func(v *View) {
			v.auditRecords = v.auditRecords.add(&AuditLine{N: 3, Log: audit.Platform, Seq: 1, Line: []byte("x")})
		},
		"checkpoint beyond the end of its log": func(v *View) {
			v.auditCheckpoints = v.auditCheckpoints.put(audit.Platform, &command.Anchor{Log: audit.Platform, Size: 9, Note: []byte("n")})
		},
		"statistics of an unknown key": func(v *View) { v.keyStats = v.keyStats.put("k9", &keyStats{Key: "k9"}) },
		"legal hold on an unknown tenant": func(v *View) {
			v.legalHolds = v.legalHolds.put("nobody", &legalHold{Tenant: "nobody", Reason: "r", By: "b"})
		},
		"legal hold on a deleted tenant": func(v *View) {
			v.legalHolds = v.legalHolds.put("gone", &legalHold{Tenant: "gone", Reason: "r", By: "b"})
		},
		"tenant exists after its deletion step": func(v *View) { editErasure(v, func(e *erasure) { e.Step = command.StepSnapshots }) },
		"finished erasure of an erasing tenant": func(v *View) { editErasure(v, func(e *erasure) { e.Step = command.StepDone }) },
		"erasure at an unknown step":            func(v *View) { editErasure(v, func(e *erasure) { e.Step = "later" }) },
		"erasure index in the future":           func(v *View) { editErasure(v, func(e *erasure) { e.Index = v.appliedIndex + 1 }) },
		"erasure of an unknown tenant": func(v *View) {
			v.erasures = v.erasures.put("nobody\x00"+indexKey(1), &erasure{Index: 1, Erasure: command.Erasure{
				ID: "e", Tenant: "nobody", Reason: "r", By: "b", Step: command.StepDone,
			}})
		},
		"active key without a hash": func(v *View) {
			k := *mustFind(v.keys.get("k1"))
			k.Hash, k.RevokedAt = nil, 0
			v.keys = v.keys.put("k1", &k)
		},
		"deleted tenant with a key share": func(v *View) {
			rec := *mustFind(v.tenants.get("gone"))
			rec.ShareID = make([]byte, 32)
			v.tenants = v.tenants.put("gone", &rec)
		},
		"invalid grant": func(v *View) {
			v.logAccessGrants = v.logAccessGrants.put(grantKey("acme", "g1"), &command.AccessGrant{ID: "g1", Tenant: "acme"})
		},
		"invalid wrapped key": func(v *View) {
			v.oneTimeKeyDeliveries = v.oneTimeKeyDeliveries.put("w1", &command.CreateWrappedKey{ID: "w1"})
		},
	} {
		v := base
		edit(&v)
		err := New().Restore(bytes.NewReader(viewSnapshot(t, &v)))
		if err == nil || !strings.Contains(err.Error(), ErrSnapshot.Error()) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// viewSnapshot returns the snapshot of a view.
func viewSnapshot(t *testing.T, v *View) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// FuzzParseAuditLine checks that every audit record that parses also survives a round trip.
func FuzzParseAuditLine(f *testing.F) {
	f.Add(appendAuditLine(nil, &AuditLine{N: 7, Log: "platform", Seq: 3, Line: []byte("{}")}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		l, err := parseAuditLine(raw)
		if err != nil {
			return
		}
		again, err := parseAuditLine(appendAuditLine(nil, l))
		if err != nil || again.N != l.N || again.Seq != l.Seq || again.Log != l.Log || !bytes.Equal(again.Line, l.Line) {
			t.Errorf("%+v became %+v, %v", l, again, err)
		}
	})
}
