package auditlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// newClusterWithArchivedRecords returns a cluster whose leader has archived 1,000 audit records of the tenant acme
// and 100 of the platform in one file. The replicated state has 10 more records of acme.
func newClusterWithArchivedRecords(t *testing.T) (c *fakeCluster, leader *testNode) {
	t.Helper()
	c = newFakeCluster(t)
	leader = newNode(c, nil)
	for range 2 {
		c.appendIdenticalEvents(acmeLog, 500)
		c.appendIdenticalEvents(audit.Platform, 50)
	}
	c.signAllLogs()
	leader.archiveDueRecords()
	c.appendIdenticalEvents(acmeLog, 10)

	if n := len(c.View().AuditArchives()); n != 1 {
		t.Fatalf("got %d archives, want 1", n)
	}
	return c, leader
}

func TestAuditRecordsStayInRaftStateUntilTheirArchiveFileIsReplicated(t *testing.T) {
	c, leader := newClusterWithArchivedRecords(t)
	leader.requireIntact(acmeLog, 1010)
	if report := leader.requireIntact(audit.Platform, 100); report.Signed != 100 || report.Checkpoints < 2 {
		t.Errorf("report = %+v, want the checkpoint to be in the file as well as in the state", report)
	}

	c.appendIdenticalEvents(acmeLog, 1100)
	leader.archiveFilesReplicated = false
	leader.archiveDueRecords()
	if n := c.recordCountInRaftState(); n != 2210 {
		t.Fatalf("the state has %d records before the first file is replicated, want all 2210", n)
	}

	leader.archiveFilesReplicated = true
	leader.archiveDueRecords()
	if n, files := c.recordCountInRaftState(), len(leader.ArchivedFiles()); n != 1110 || files != 2 {
		t.Fatalf("got %d records in the state and %d files, want 1110 and 2", n, files)
	}
	leader.requireIntact(acmeLog, 2110)

	// A restarted node must read the same audit log, and a search must find records that span two archive files.
	restarted, err := OpenStore(leader.cfg)
	requireNoError(t, err)
	leader.Store = restarted
	leader.requireIntact(acmeLog, 2110)
	if got := leader.search(Query{Log: acmeLog, After: 995, Before: 1006}); len(got) != 10 {
		t.Errorf("found %d records, want 10", len(got))
	}
}

func TestAuditArchiveFilePermissionsAllowOnlyTheFileOwner(t *testing.T) {
	_, leader := newClusterWithArchivedRecords(t)
	requireNoError(t, filepath.WalkDir(leader.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == leader.dir {
			return err
		}
		info, err := entry.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))
}

func TestNewLeaderRewritesAnAuditArchiveFileThatItDoesNotHave(t *testing.T) {
	c, oldLeader := newClusterWithArchivedRecords(t)
	newLeader := newNode(c, nil)
	c.appendIdenticalEvents(acmeLog, 1100)
	newLeader.archiveDueRecords()

	if archives := c.View().AuditArchives(); len(archives) != 1 || archives[0].Last != 2210 {
		t.Errorf("archives = %+v, want one with all 2210 records", archives)
	}
	if oldLeader.hasArchiveFiles(newLeader.ArchivedFiles()) {
		t.Error("the archive still refers to the old leader's file")
	}
	newLeader.requireIntact(acmeLog, 2110)
}

// lineEdit changes a file's lines at index i. It may modify its argument.
type lineEdit func(lines [][]byte, i int) [][]byte

func changeActor(lines [][]byte, i int) [][]byte {
	lines[i] = bytes.Replace(lines[i], []byte("ada"), []byte("eve"), 1)
	return lines
}

func breakJSON(lines [][]byte, i int) [][]byte {
	lines[i][0] = 'x'
	return lines
}

func swapWithNext(lines [][]byte, i int) [][]byte {
	lines[i], lines[i+1] = lines[i+1], lines[i]
	return lines
}

func deleteLine(lines [][]byte, i int) [][]byte    { return slices.Delete(lines, i, i+1) }
func duplicateLine(lines [][]byte, i int) [][]byte { return slices.Insert(lines, i, lines[i]) }
func truncateAt(lines [][]byte, i int) [][]byte    { return lines[:i] }

// editRecord returns a copy of content in which edit was applied at acme's record with the number seq.
func editRecord(content []byte, seq uint64, edit lineEdit) []byte {
	lines := bytes.SplitAfter(bytes.Clone(content), []byte("\n"))
	i := slices.IndexFunc(lines, func(line []byte) bool { return bytes.HasPrefix(line, recordJSONPrefix(seq)) })
	return bytes.Join(edit(lines, i), nil)
}

func recordJSONPrefix(seq uint64) []byte {
	return fmt.Appendf(nil, `{"log":%q,"seq":%d,`, acmeLog, seq)
}

func TestAuditLogVerificationReportsTheFirstDamagedRecord(t *testing.T) {
	_, leader := newClusterWithArchivedRecords(t)
	original, err := os.ReadFile(leader.oldestArchiveFilePath())
	requireNoError(t, err)

	tests := []struct {
		name string
		seq  uint64
		edit lineEdit
	}{
		{"changed record", 7, changeActor},
		{"invalid JSON", 7, breakJSON},
		{"deleted record", 7, deleteLine},
		{"swapped records", 7, swapWithNext},
		{"truncated file", 7, truncateAt},
		{"empty file", 1, func([][]byte, int) [][]byte { return nil }},
		{"deleted last record", 1000, deleteLine},
	}
	for _, tt := range tests {
		leader.editOldestArchiveFile(func([]byte) []byte { return editRecord(original, tt.seq, tt.edit) })
		report := leader.verifyLog(acmeLog)
		if report.OK || report.Findings[0].From != tt.seq || report.Root != "" {
			t.Errorf("%s: report = %+v, want damage at record %d", tt.name, report, tt.seq)
		}

		// The store has renamed the damaged archive file to *.damaged. Restore the original file for the next test
		// case.
		if kept, _ := filepath.Glob(filepath.Join(leader.dir, "*.damaged")); len(kept) == 0 {
			t.Errorf("%s: the damaged file was not kept", tt.name)
		}
		_, _, err := leader.blobs.Put("", int64(len(original)), bytes.NewReader(original))
		requireNoError(t, err)
	}
}

func TestAuditLogCorruptionIsReportedOnceAndDoesNotBlockNewEvents(t *testing.T) {
	c, leader := newClusterWithArchivedRecords(t)
	leader.editOldestArchiveFile(func(content []byte) []byte { return editRecord(content, 7, changeActor) })

	recorder := &fakeRecorder{err: errors.New("no quorum")}
	if err := leader.checkLogs(t.Context(), recorder); err == nil {
		t.Error("the check succeeded although its event was not recorded")
	}
	recorder.err = nil
	for range 2 {
		requireNoError(t, leader.checkLogs(t.Context(), recorder))
	}

	namesAcme := slices.ContainsFunc(recorder.recorded(), func(event audit.Event) bool { return event.Object == "log "+acmeLog })
	if !namesAcme || !slices.Equal(recorder.actions(), slices.Repeat([]string{ActionDamaged}, leader.Damaged())) {
		t.Errorf("events = %+v, want one for each of the %d damaged logs", recorder.recorded(), leader.Damaged())
	}
	c.appendIdenticalEvents(acmeLog, 1)
	requireNoError(t, leader.Ready())
}

func TestDamagedAuditArchiveFileIsFetchedAgainFromAnotherNode(t *testing.T) {
	c, leader := newClusterWithArchivedRecords(t)
	follower := newNode(c, leader)
	stop := runInBackground(t, func(ctx context.Context) { follower.blobs.Run(ctx, make(chan struct{})) })
	defer stop()
	waitForFile := func() {
		t.Helper()
		testbed.Eventually(t, "the archive file to be fetched", func() bool {
			_, err := os.Stat(follower.oldestArchiveFilePath())
			return err == nil
		})
	}
	waitForFile()
	follower.requireIntact(acmeLog, 1010)

	follower.editOldestArchiveFile(func(content []byte) []byte { return editRecord(content, 1, changeActor) })
	recorder := new(fakeRecorder)
	requireNoError(t, follower.checkLogs(t.Context(), recorder))
	waitForFile()
	requireNoError(t, follower.checkLogs(t.Context(), recorder))

	if got := recorder.actions(); !slices.Equal(got, []string{ActionDamaged, ActionRepaired}) {
		t.Errorf("events = %q, want the damage and the repair", got)
	}
	follower.requireIntact(acmeLog, 1010)
}

func TestRecordingAnAuditEventFailsIfTheArchiveDirectoryIsMissing(t *testing.T) {
	c := newFakeCluster(t)
	node := newNode(c, nil)
	recorder := NewRecorder(RecorderConfig{Node: "n1", Proposer: c, Store: node})
	defer recorder.Close()
	record := func() error { return recorder.Record(t.Context(), audit.Platform, newEvent("apply")) }

	requireNoError(t, os.RemoveAll(node.dir))
	checkAuditUnavailableError(t, record())
	requireNoError(t, os.WriteFile(node.dir, nil, 0o600)) // a file in place of the directory
	checkAuditUnavailableError(t, record())

	requireNoError(t, os.Remove(node.dir))
	requireNoError(t, os.Mkdir(node.dir, 0o700))
	requireNoError(t, record())
	node.requireIntact(audit.Platform, 1)
}

func TestAuditStoreRefusesNewRecordsWhileTooManyAwaitArchiving(t *testing.T) {
	c := newFakeCluster(t)
	node := newNode(c, nil)
	c.appendIdenticalEvents(audit.Platform, maxRecordsInRaftState)
	requireNoError(t, node.Ready())
	c.appendIdenticalEvents(audit.Platform, 1)
	if node.Ready() == nil {
		t.Fatal("the store is ready although the state exceeds its limit")
	}

	// Records leave the replicated state only when the following archive file is written. The first file therefore
	// frees no space, but the store must accept the record that triggers the second file.
	node.archiveDueRecords()
	requireNoError(t, node.Ready())
	c.appendIdenticalEvents(audit.Platform, 1)
	if node.Ready() == nil {
		t.Fatal("the store accepts more than one record beyond its limit")
	}

	node.archiveDueRecords()
	if n := c.recordCountInRaftState(); n != 1 {
		t.Fatalf("the state has %d records after the second archive, want 1", n)
	}
	requireNoError(t, node.Ready())
}
