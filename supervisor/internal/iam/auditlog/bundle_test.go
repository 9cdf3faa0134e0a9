package auditlog

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"golang.org/x/mod/sumdb/note"
)

// exportSampleAuditLogs exports an audit log of the tenant acme with ten records and two checkpoints, and a log of
// another tenant.
func exportSampleAuditLogs(t *testing.T) (acme, globex []byte, key note.Verifier) {
	t.Helper()
	c := newFakeCluster(t)
	c.appendIdenticalEvents(acmeLog, 5)
	c.signAllLogs()
	c.appendIdenticalEvents(acmeLog, 5)
	c.appendIdenticalEvents("tenant/globex", 3)

	node := newNode(c, nil)
	export := func(log string) []byte {
		var out bytes.Buffer
		requireNoError(t, node.Export(t.Context(), log, &out))
		return out.Bytes()
	}
	return export(acmeLog), export("tenant/globex"), newVerifier(t, c.verifierKey)
}

func TestAuditExportIsVerifiedWithThePublicKey(t *testing.T) {
	bundle, _, key := exportSampleAuditLogs(t)
	report, err := VerifyBundle(bytes.NewReader(bundle), key)
	requireNoError(t, err)
	if report.Log != acmeLog || report.Records != 10 || report.Checkpoints != 2 ||
		report.Origin != audit.Origin(clusterName, acmeLog) || !report.First.Before(report.Last) {
		t.Errorf("report = %+v", report)
	}

	_, otherKey := generateKey(t)
	if _, err := VerifyBundle(bytes.NewReader(bundle), newVerifier(t, otherKey)); !errors.Is(err, audit.ErrCheckpoint) {
		t.Errorf("error with another key = %v, want %v", err, audit.ErrCheckpoint)
	}
}

func TestAuditExportIncludesArchivedRecords(t *testing.T) {
	c, leader := newClusterWithArchivedRecords(t)
	var bundle bytes.Buffer
	requireNoError(t, leader.Export(t.Context(), acmeLog, &bundle))
	if report, err := VerifyBundle(&bundle, newVerifier(t, c.verifierKey)); err != nil || report.Records != 1010 {
		t.Errorf("VerifyBundle = %+v, %v; want 1010 records", report, err)
	}
}

func TestTamperedAuditExportIsRejected(t *testing.T) {
	bundle, globex, key := exportSampleAuditLogs(t)
	lines := bytes.SplitAfter(bundle, []byte("\n")) // the header, two checkpoints, ten records and the end marker
	insertForeignRecord := func(lines [][]byte, i int) [][]byte {
		lines[i] = bytes.SplitAfter(globex, []byte("\n"))[3]
		return lines
	}

	tests := []struct {
		name    string
		content []byte
		seq     uint64 // sequence number of the record that the error must name; 0 if no record is at fault
	}{
		{"changed record", editRecord(bundle, 4, changeActor), 4},
		{"changed last record", editRecord(bundle, 10, changeActor), 10},
		{"invalid JSON", editRecord(bundle, 4, breakJSON), 4},
		{"deleted record", editRecord(bundle, 3, deleteLine), 3},
		{"swapped records", editRecord(bundle, 3, swapWithNext), 3},
		{"duplicated record", editRecord(bundle, 3, duplicateLine), 4},
		{"record of another log", editRecord(bundle, 2, insertForeignRecord), 2},
		{"truncated with a forged end marker", append(editRecord(bundle, 9, truncateAt), "{\"end\":8}\n"...), 9},
		{"missing end marker", slices.Concat(lines[:13]...), 0},
		{"missing final checkpoint", slices.Concat(slices.Concat(lines[:2], lines[3:])...), 0},
		{"trailing data", append(bytes.Clone(bundle), "{}\n"...), 0},
		{"empty file", nil, 0},
		{"records without a header", slices.Concat(lines[3:8]...), 0},
		{"renamed log", bytes.Replace(bundle, []byte(acmeLog), []byte("tenant/globex"), 1), 0},
	}
	for _, tt := range tests {
		_, err := VerifyBundle(bytes.NewReader(tt.content), key)
		if err == nil {
			t.Errorf("%s: the bundle was accepted", tt.name)
			continue
		}
		corruption, ok := errors.AsType[*audit.CorruptionError](err)
		if tt.seq > 0 && (!ok || corruption.Seq != tt.seq) {
			t.Errorf("%s: error = %v, want damage at record %d", tt.name, err, tt.seq)
		}
	}
}

func TestChangingAnyByteOfTheRecordsInvalidatesTheAuditExport(t *testing.T) {
	bundle, _, key := exportSampleAuditLogs(t)
	step := 1
	if testing.Short() {
		step = 7
	}
	for i := bytes.Index(bundle, recordJSONPrefix(1)); i < len(bundle); i += step {
		changed := bytes.Clone(bundle)
		changed[i] ^= 1
		if _, err := VerifyBundle(bytes.NewReader(changed), key); err == nil {
			t.Fatalf("the bundle was accepted with a change to byte %d, the last of %q", i, bundle[i-20:i+1])
		}
	}
}

func TestExportOfAMissingAuditLogFails(t *testing.T) {
	err := newNode(newFakeCluster(t), nil).Export(t.Context(), "tenant/ghost", io.Discard)
	if coded, ok := errors.AsType[*bulkhead.Error](err); !ok || coded.Code != bulkhead.CodeLogNotFound {
		t.Errorf("error = %v, want the code %s", err, bulkhead.CodeLogNotFound)
	}
}

func FuzzVerifyBundle(f *testing.F) {
	f.Add([]byte(`{"bundle":"bulkhead-audit-1","log":"platform","records":0}` + "\n" + `{"end":1}`))
	f.Add([]byte(`{"bundle":"bulkhead-audit-1","log":"platform"}` + "\n" + `{"checkpoint":"x"}`))
	_, unusedKey := generateKey(f)
	key := newVerifier(f, unusedKey)
	f.Fuzz(func(t *testing.T, content []byte) {
		if report, err := VerifyBundle(bytes.NewReader(content), key); err == nil {
			t.Fatalf("an unsigned bundle was accepted: %+v", report)
		}
	})
}
