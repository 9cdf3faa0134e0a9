package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

func auditEvent(op string) audit.Event {
	return audit.Event{
		Op: op, Phase: audit.Single, Action: "create-key", Result: audit.Done, Node: "n1",
		Actor: audit.Actor{Subject: "token", Method: "token"},
	}
}

// appendAudit returns a command that appends one event to each of the logs.
func appendAudit(logs ...string) *command.AppendAudit {
	cmd := new(command.AppendAudit)
	for i, log := range logs {
		cmd.Entries = append(cmd.Entries, command.AuditEntry{Log: log, Event: auditEvent(fmt.Sprint("op-", i))})
	}
	return cmd
}

// manyAuditRecords is a number of audit records that fills several archive files.
const manyAuditRecords = 4096

// auditRecordsSince returns the audit records after the first n, and whether the state still has all of them.
func auditRecordsSince(st *State, n uint64) (lines []AuditLine, whole bool) {
	whole = st.View().AuditSince(n, func(l AuditLine) bool { lines = append(lines, l); return true })
	return lines, whole
}

func TestAuditRecordsAreStoredAndVerifiable(t *testing.T) {
	fx := newFixture(t)
	if lines, whole := auditRecordsSince(fx.state, 0); !whole || lines != nil || fx.state.View().AuditCount() != 0 {
		t.Errorf("empty state: %d records, complete %v", len(lines), whole)
	}
	acme := audit.TenantLog("acme") // the tenant does not have to exist
	fx.mustApply(appendAudit(audit.Platform, acme, audit.Platform))
	fx.mustApply(appendAudit(acme))
	fx.state = restoredCopy(t, fx.state)
	fx.mustApply(appendAudit(acme, audit.Platform))
	lines, whole := auditRecordsSince(fx.state, 0)
	if !whole || len(lines) != 6 || fx.state.View().AuditCount() != 6 {
		t.Fatalf("%d lines, whole %v, count %d", len(lines), whole, fx.state.View().AuditCount())
	}
	verifyAuditRecords(t, fx, lines)

	if lines, whole = auditRecordsSince(fx.state, 4); !whole || len(lines) != 2 || lines[0].N != 5 {
		t.Errorf("after the 4th: %d, %v", len(lines), whole)
	}
	if lines, whole = auditRecordsSince(fx.state, 7); whole || lines != nil {
		t.Errorf("after a record that does not exist: %d records, complete %v", len(lines), whole)
	}
	if l, ok := fx.state.View().AuditLog("tenant/nobody"); ok || l.Name != "tenant/nobody" || l.Size != 0 {
		t.Errorf("a log without records: %+v, %v", l, ok)
	}
}

// verifyAuditRecords checks the records against the Merkle roots of their logs, each of which must have
// three records.
func verifyAuditRecords(t *testing.T, fx *fixture, lines []AuditLine) {
	t.Helper()
	verifiers := map[string]*audit.Verifier{}
	for _, l := range fx.state.View().AuditLogs() {
		root, err := l.Root()
		if err != nil || l.Size != 3 {
			t.Fatalf("%+v, %v", l, err)
		}
		v := audit.NewVerifier(audit.Log{Name: l.Name})
		if err := v.Expect(l.Size, root); err != nil {
			t.Fatal(err)
		}
		verifiers[l.Name] = v
	}
	for i, l := range lines {
		if l.N != uint64(i+1) {
			t.Errorf("record %d has number %d", i+1, l.N)
		}
		if err := verifiers[l.Log].Add(l.Line); err != nil {
			t.Error(err)
		}
		if r, err := audit.ReadRecord(l.Line); err != nil || r.Seq != l.Seq || r.Log != l.Log || r.At > fx.now.UnixMilli() || r.At == 0 {
			t.Errorf("%+v, %v", r, err)
		}
	}
	for _, v := range verifiers {
		if err := v.Finish(); err != nil {
			t.Error(err)
		}
	}
}

func TestAuditTimestampsAreMonotonic(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(appendAudit(audit.Platform))
	fx.now = fx.now.Add(-1e15)
	fx.mustApply(appendAudit(audit.Platform))
	lines, _ := auditRecordsSince(fx.state, 0)
	first, _ := audit.ReadRecord(lines[0].Line)
	second, _ := audit.ReadRecord(lines[1].Line)
	if second.At < first.At || first.At == 0 {
		t.Errorf("%d, then %d", first.At, second.At)
	}
}

func TestInvalidAuditEventIsRejected(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(appendAudit(audit.Platform))
	long := strings.Repeat("x", audit.MaxText+1)
	for name, edit := range map[string]func(*command.AuditEntry){
		"no such log":          func(e *command.AuditEntry) { e.Log = "plat" },
		"log without name":     func(e *command.AuditEntry) { e.Log = "tenant/" },
		"invalid tenant name":  func(e *command.AuditEntry) { e.Log = "tenant/A b" },
		"long reason":          func(e *command.AuditEntry) { e.Event.Reason = long },
		"long address":         func(e *command.AuditEntry) { e.Event.Actor.Address = long },
		"no action":            func(e *command.AuditEntry) { e.Event.Action = "" },
		"phase":                func(e *command.AuditEntry) { e.Event.Phase = "later" },
		"result":               func(e *command.AuditEntry) { e.Event.Result = "" },
		"status":               func(e *command.AuditEntry) { e.Event.Status = 1000 },
		"count":                func(e *command.AuditEntry) { e.Event.Count = -1 },
		"detail too large":     func(e *command.AuditEntry) { e.Event.After = jsonString(audit.MaxDetail) },
		"invalid UTF-8 detail": func(e *command.AuditEntry) { e.Event.Before = json.RawMessage("\"\xff\"") },
	} {
		cmd := appendAudit(audit.Platform, audit.Platform)
		edit(&cmd.Entries[1])
		t.Run(name, func(t *testing.T) { fx.mustReject("invalid_command", cmd) })
	}
	fx.mustReject("invalid_command", &command.AppendAudit{})
	fx.mustReject("invalid_command", appendAudit(slices.Repeat([]string{audit.Platform}, command.MaxAuditEntries+1)...))
	if fx.state.View().AuditCount() != 1 {
		t.Errorf("%d records", fx.state.View().AuditCount())
	}

	// The largest valid event is accepted.
	cmd := appendAudit(audit.Platform)
	e := &cmd.Entries[0].Event
	full := strings.Repeat("\u2028", audit.MaxText/3) // JSON escapes each of these characters to six bytes
	for _, field := range []*string{&e.Op, &e.Action, &e.Object, &e.Reason, &e.Code, &e.Request, &e.Node} {
		*field = full
	}
	e.Actor = audit.Actor{Subject: full, Name: full, Method: full, Issuer: full, Role: full, Address: full}
	e.Before, e.After = jsonString(audit.MaxDetail-2), jsonString(audit.MaxDetail-2)
	fx.mustApply(cmd)
}

// jsonString returns a JSON string of n letters.
func jsonString(n int) json.RawMessage { return json.RawMessage(`"` + strings.Repeat("x", n) + `"`) }

func TestOnlyNewerAuditCheckpointIsStored(t *testing.T) {
	fx := newFixture(t)
	acme := audit.TenantLog("acme")
	fx.mustApply(appendAudit(acme, acme, acme))
	anchor := func(size uint64, note string) *command.AnchorAudit {
		return &command.AnchorAudit{Anchors: []command.Anchor{{Log: acme, Size: size, Note: []byte(note)}}}
	}
	for _, step := range []struct {
		size uint64
		note string
		want string
	}{{4, "future", ""}, {2, "two", "two"}, {1, "one", "two"}, {2, "again", "two"}, {3, "three", "three"}} {
		fx.mustApply(anchor(step.size, step.note))
		if a, ok := fx.state.View().Anchor(acme); string(a.Note) != step.want || ok != (step.want != "") {
			t.Errorf("after %s: %+v", step.note, a)
		}
	}
	fx.mustApply(&command.AnchorAudit{Anchors: []command.Anchor{{Log: audit.Platform, Size: 1, Note: []byte("x")}}})
	if _, ok := fx.state.View().Anchor(audit.Platform); ok {
		t.Error("a checkpoint was stored for a log without records")
	}
	fx.mustReject("invalid_command", anchor(0, "none"))
	fx.mustReject("invalid_command", anchor(3, ""))
	fx.mustReject("invalid_command", anchor(3, strings.Repeat("x", maxAuditCheckpointBytes+1)))
	fx.mustReject("invalid_command", &command.AnchorAudit{})
	if a, ok := restoredCopy(t, fx.state).View().Anchor(acme); !ok || a.Size != 3 {
		t.Errorf("restored: %+v, %v", a, ok)
	}
}

func TestAppendingAuditRecordsIsNotReportedAsStateChange(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	at := fx.logIndex
	fx.mustApply(appendAudit(audit.TenantLog("acme")))
	unexpected := func([]bulkhead.KeyID, []bulkhead.TenantID, bool) { t.Error("the change feed reports a change") }
	if !fx.state.View().Changes(at, unexpected) {
		t.Error("the change feed does not cover the index")
	}
}

// TestAuditRecordsAreDroppedOnlyAfterArchiving checks that records leave the state only when both they
// and the records after them are in archive files.
func TestAuditRecordsAreDroppedOnlyAfterArchiving(t *testing.T) {
	fx := newFixture(t)
	archive := func(first, last uint64) *command.ArchiveAudit {
		return &command.ArchiveAudit{First: first, Last: last, Files: []command.AuditFile{{SHA256: strings.Repeat("5a", 32), Size: 7}}}
	}
	kept := func(want int) {
		t.Helper()
		if got, _ := fx.state.View().AuditRetained(); got != want {
			t.Errorf("the state has %d records, want %d", got, want)
		}
	}
	for range manyAuditRecords/command.MaxAuditEntries + 1 {
		fx.mustApply(appendAudit(slices.Repeat([]string{audit.Platform}, command.MaxAuditEntries)...))
	}
	kept(4352) // no record leaves the state before it is archived
	fx.mustReject("invalid_command", archive(2, 300))
	fx.mustReject("invalid_command", archive(1, 4353))
	fx.mustReject("invalid_command", &command.ArchiveAudit{First: 1, Last: 300})
	fx.mustApply(archive(1, 300))
	fx.mustApply(archive(1, 400)) // replaces the previous archive
	kept(4352)
	fx.mustApply(appendAudit(audit.Platform))
	kept(4353)
	fx.mustReject("invalid_command", archive(402, 500))
	fx.mustApply(archive(401, 4353))
	kept(4353 - 400)
	fx.state = restoredCopy(t, fx.state)
	fx.mustReject("invalid_command", archive(1, 4353))
	if all := fx.state.View().AuditArchives(); len(all) != 2 || all[0].Last != 400 || all[1].First != 401 {
		t.Errorf("%+v", all)
	}
}
