package state

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	maxAuditCheckpointBytes = 2 << 10 // maximum size of a signed checkpoint in bytes
	maxFilesPerAuditArchive = 1 << 16 // maximum number of files in one ArchiveAudit
)

// AuditLine is one encoded audit record with its position.
type AuditLine struct {
	N    uint64 // position among the records of all logs, starting at 1
	Log  string
	Seq  uint64 // position in its own log, starting at 1
	Line []byte // encoded audit.Record, without a newline
}

// auditRecords holds the recent records of all audit logs and lists the archive files with the
// older ones.
type auditRecords struct {
	// keyed by big-endian AuditLine.N; once non-empty, it always keeps the latest record
	lines          tree[*AuditLine]
	sizeBytes      int
	lastLineNumber uint64                      // position of the latest record among the records of all logs
	archives       tree[*command.ArchiveAudit] // archive files, keyed by the big-endian number of their first record
}

func (r auditRecords) add(l *AuditLine) auditRecords {
	r.lastLineNumber = l.N
	r.lines = r.lines.put(indexKey(l.N), l)
	r.sizeBytes += len(l.Line)
	return r
}

// dropOldest removes the oldest record.
func (r auditRecords) dropOldest() auditRecords {
	oldest := r.lines.firstKey()
	old, _ := r.lines.get(oldest)
	r.lines = r.lines.del(oldest)
	r.sizeBytes -= len(old.Line)
	return r
}

// archiveAudit registers archive files and removes the records of earlier archives from the state.
// The records of the newest archive stay, so that another leader can rewrite its files if they are
// lost.
func (t *tx) archiveAudit(cmd *command.ArchiveAudit) error {
	if err := checkAuditArchive(cmd); err != nil {
		return err
	}
	var last command.ArchiveAudit
	if closed := t.AuditArchives(); len(closed) > 0 {
		last = closed[len(closed)-1]
	}
	first := indexKey(cmd.First)
	replacesOrContinues := cmd.First == last.First || cmd.First == last.Last+1
	leavesNoGap := indexKey(cmd.Last+1) >= t.auditRecords.lines.firstKey()
	if !replacesOrContinues || !leavesNoGap || cmd.Last > t.auditRecords.lastLineNumber {
		return invalidCommandError("first", "The files must continue or replace the latest audit archive.")
	}
	for t.auditRecords.lines.firstKey() < first {
		t.auditRecords = t.auditRecords.dropOldest()
	}
	t.auditRecords.archives = t.auditRecords.archives.put(first, cmd)
	return nil
}

func checkAuditArchive(c *command.ArchiveAudit) error {
	if c.First == 0 || c.Last < c.First || len(c.Files) == 0 || len(c.Files) > maxFilesPerAuditArchive {
		return invalidCommandError("files", "An audit archive must cover at least one record and have 1 to 65536 files.")
	}
	for _, f := range c.Files {
		if !validChecksum(f.SHA256) || f.Size < 1 {
			return invalidCommandError("files", "A file must have a SHA-256 digest as its name and must not be empty.")
		}
	}
	return nil
}

// appendAudit appends the events to their logs. Every node computes the same records.
func (t *tx) appendAudit(cmd *command.AppendAudit) error {
	if n := len(cmd.Entries); n == 0 || n > command.MaxAuditEntries {
		return invalidCommandError("entries", "A command must have 1 to 256 events.")
	}
	for i := range cmd.Entries {
		e := &cmd.Entries[i]
		if err := checkAuditEntry(e); err != nil {
			return err
		}
		log := audit.Log{Name: e.Log}
		if old, ok := t.auditLogs.get(e.Log); ok {
			log = *old
		}
		next, line, err := log.Append(t.nowMillis, e.Event)
		if err != nil {
			return fmt.Errorf("append to the audit log: %w", err) // the state is corrupt, so the node must stop
		}
		t.auditLogs = t.auditLogs.put(e.Log, &next)
		t.auditRecords = t.auditRecords.add(&AuditLine{N: t.auditRecords.lastLineNumber + 1, Log: e.Log, Seq: next.Size, Line: line})
	}
	return nil
}

// checkAuditEntry returns an error if an event is malformed or too large for an audit record.
func checkAuditEntry(e *command.AuditEntry) error {
	if !validAuditLogName(e.Log) {
		return invalidCommandError("log", "The name of an audit log must be platform or tenant/NAME.")
	}
	v := &e.Event
	for _, s := range [...]string{
		v.Op, v.Action, string(v.Tenant), v.Object, v.Reason, v.Code, v.Request, v.Node,
		v.Actor.Subject, v.Actor.Name, v.Actor.Method, v.Actor.Issuer, v.Actor.Role, v.Actor.Address,
	} {
		if len(s) > audit.MaxText {
			return invalidCommandError("event", "The strings of an event can have at most 512 bytes each.")
		}
	}
	for _, raw := range [...]json.RawMessage{v.Before, v.After} {
		if !validAuditDetailJSON(raw) {
			return invalidCommandError("event", "The details of an event must be valid JSON of at most 32768 bytes.")
		}
	}
	switch {
	case v.Op == "" || v.Action == "" || v.Actor.Method == "" || v.Node == "":
		return invalidCommandError("event", "An event must have an operation ID, an action, an authentication method and a node.")
	case v.Phase != audit.Intent && v.Phase != audit.Outcome && v.Phase != audit.Single:
		return invalidCommandError("phase", "The phase of an event must be intent, outcome or single.")
	case !validAuditResult(v.Result):
		return invalidCommandError("result", "The result of an event must be pending, done, denied, failed or unknown.")
	case v.Status < 0 || v.Status > 999 || v.Count < 0:
		return invalidCommandError("event", "The status or count of the event is out of range.")
	}
	return nil
}

// validAuditDetailJSON reports whether raw is valid JSON that fits audit.MaxDetail once it is encoded in a
// record. The encoding escapes HTML characters, which then take six bytes each.
func validAuditDetailJSON(raw json.RawMessage) bool {
	if len(raw) == 0 {
		return true
	}
	shown, err := json.Marshal(raw)
	return err == nil && len(shown) <= audit.MaxDetail && utf8.Valid(shown)
}

func validAuditLogName(name string) bool {
	tenant, ok := strings.CutPrefix(name, audit.TenantLog(""))
	return name == audit.Platform || (ok && bulkhead.ValidName(tenant))
}

func validAuditResult(r audit.Result) bool {
	switch r {
	case audit.Pending, audit.Done, audit.Denied, audit.Failed, audit.Unknown:
		return true
	}
	return false
}

// storeAuditCheckpoints stores the newest checkpoint of each log. It does not verify signatures,
// but it ignores a checkpoint that is larger than its log.
func (t *tx) storeAuditCheckpoints(cmd *command.AnchorAudit) error {
	if n := len(cmd.Anchors); n == 0 || n > command.MaxAuditEntries {
		return invalidCommandError("anchors", "A command must have 1 to 256 checkpoints.")
	}
	for i := range cmd.Anchors {
		a := cmd.Anchors[i]
		if err := checkAuditCheckpoint(&a); err != nil {
			return err
		}
		log, ok := t.auditLogs.get(a.Log)
		if !ok || a.Size > log.Size {
			continue
		}
		if kept, ok := t.auditCheckpoints.get(a.Log); !ok || a.Size > kept.Size {
			t.auditCheckpoints = t.auditCheckpoints.put(a.Log, &a)
		}
	}
	return nil
}

func checkAuditCheckpoint(a *command.Anchor) error {
	switch {
	case !validAuditLogName(a.Log):
		return invalidCommandError("log", "The name of an audit log must be platform or tenant/NAME.")
	case a.Size == 0:
		return invalidCommandError("size", "A checkpoint must cover at least one record.")
	case len(a.Note) == 0 || len(a.Note) > maxAuditCheckpointBytes:
		return invalidCommandError("note", "A signed checkpoint must have 1 to 2048 bytes.")
	}
	return nil
}

// AuditLog returns the size and the last hash of a log. It reports false if the log is
// empty.
func (v *View) AuditLog(name string) (audit.Log, bool) {
	l, ok := v.auditLogs.get(name)
	if !ok {
		return audit.Log{Name: name}, false
	}
	return *l, true
}

// AuditLogs lists the logs that are not empty, sorted by name.
func (v *View) AuditLogs() []audit.Log {
	return values(v.auditLogs, "")
}

// Anchor returns the newest signed checkpoint of a log. It reports false if there is
// none.
func (v *View) Anchor(log string) (command.Anchor, bool) {
	a, ok := v.auditCheckpoints.get(log)
	if !ok {
		return command.Anchor{}, false
	}
	return *a, true
}

// AuditCount returns the total number of records in all audit logs.
func (v *View) AuditCount() uint64 { return v.auditRecords.lastLineNumber }

// AuditSince calls fn for each stored audit record after the n-th, in order, until fn returns
// false. The state stores the records that are not archived yet and those of the newest archive.
//
// It returns false if some records after the n-th are no longer stored, or if there is no n-th
// record because an older state was restored.
func (v *View) AuditSince(n uint64, fn func(AuditLine) bool) (whole bool) {
	if n > v.auditRecords.lastLineNumber {
		return false
	}
	first := v.auditRecords.lastLineNumber + 1
	if oldest := v.auditRecords.lines.firstKey(); oldest != "" {
		first = binary.BigEndian.Uint64([]byte(oldest))
	}
	v.auditRecords.lines.scan(indexKey(n+1), func(_ string, l *AuditLine) bool { return fn(*l) })
	return n+1 >= first
}

// AuditRetained returns the number and total size of the audit records that the state stores.
func (v *View) AuditRetained() (records, bytes int) {
	return v.auditRecords.lines.len(), v.auditRecords.sizeBytes
}

// AuditArchives returns the registered archives of the audit log, oldest first.
func (v *View) AuditArchives() []command.ArchiveAudit {
	return values(v.auditRecords.archives, "")
}
