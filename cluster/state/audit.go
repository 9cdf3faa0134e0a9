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
	maxNote   = 2 << 10 // bytes of a signed checkpoint
	maxClosed = 1 << 16 // files that one command names
)

// AuditLine is one record of the audit trail, as it was written.
type AuditLine struct {
	N    uint64 // position among the records of all logs, from 1
	Log  string
	Seq  uint64 // position in its own log, from 1
	Line []byte // encoded audit.Record, without a newline
}

// trail holds the latest lines of all logs, and names the files that have the others.
type trail struct {
	lines  tree[*AuditLine] // by big-endian N; never emptied
	bytes  int
	count  uint64                      // N of the last line
	closed tree[*command.ArchiveAudit] // by big-endian First
}

func (r trail) add(l *AuditLine) trail {
	r.count = l.N
	r.lines = r.lines.put(indexKey(l.N), l)
	r.bytes += len(l.Line)
	return r
}

// drop removes the oldest line.
func (r trail) drop() trail {
	oldest := r.lines.first()
	old, _ := r.lines.get(oldest)
	r.lines = r.lines.del(oldest)
	r.bytes -= len(old.Line)
	return r
}

// closeAudit records the files of closed records. Those of the newest files stay in the state as
// well, so that another leader can write the files again.
func (t *tx) closeAudit(cmd *command.ArchiveAudit) error {
	if err := checkClosed(cmd); err != nil {
		return err
	}
	var last command.ArchiveAudit
	if closed := t.AuditArchives(); len(closed) > 0 {
		last = closed[len(closed)-1]
	}
	first := indexKey(cmd.First)
	if cmd.First != last.First && cmd.First != last.Last+1 || cmd.Last > t.trail.count || indexKey(cmd.Last+1) < t.trail.lines.first() {
		return invalid("first", "The files do not go on where the closed part of the audit trail ends.")
	}
	for t.trail.lines.first() < first {
		t.trail = t.trail.drop()
	}
	t.trail.closed = t.trail.closed.put(first, cmd)
	return nil
}

func checkClosed(c *command.ArchiveAudit) error {
	if c.First == 0 || c.Last < c.First || len(c.Files) == 0 || len(c.Files) > maxClosed {
		return invalid("files", "A command closes records of the audit trail with 1 to 65536 files.")
	}
	for _, f := range c.Files {
		if !validSum(f.SHA256) || f.Size < 1 {
			return invalid("files", "A file is named by its SHA-256.")
		}
	}
	return nil
}

// appendAudit appends the events to their logs. Every node computes the same records.
func (t *tx) appendAudit(cmd *command.AppendAudit) error {
	if n := len(cmd.Entries); n == 0 || n > command.MaxAuditEntries {
		return invalid("entries", "A command carries 1 to 256 events.")
	}
	for i := range cmd.Entries {
		e := &cmd.Entries[i]
		if err := checkEntry(e); err != nil {
			return err
		}
		log := audit.Log{Name: e.Log}
		if old, ok := t.logs.get(e.Log); ok {
			log = *old
		}
		next, line, err := log.Append(t.now, e.Event)
		if err != nil {
			return fmt.Errorf("append to the audit trail: %w", err) // our own bytes: the node must stop
		}
		t.logs = t.logs.put(e.Log, &next)
		t.trail = t.trail.add(&AuditLine{N: t.trail.count + 1, Log: e.Log, Seq: next.Size, Line: line})
	}
	return nil
}

// checkEntry returns an error if an event is malformed or too long for one line of the
// audit trail.
func checkEntry(e *command.AuditEntry) error {
	if !validLog(e.Log) {
		return invalid("log", "A log of the audit trail is platform, or tenant/ and a name.")
	}
	v := &e.Event
	for _, s := range [...]string{
		v.Op, v.Action, string(v.Tenant), v.Object, v.Reason, v.Code, v.Request, v.Node,
		v.Actor.Subject, v.Actor.Name, v.Actor.Method, v.Actor.Issuer, v.Actor.Role, v.Actor.Address,
	} {
		if len(s) > audit.MaxText {
			return invalid("event", "A text of an event has at most 512 bytes.")
		}
	}
	for _, raw := range [...]json.RawMessage{v.Before, v.After} {
		if !validDetail(raw) {
			return invalid("event", "What an event shows is JSON of at most 32768 bytes.")
		}
	}
	switch {
	case v.Op == "" || v.Action == "" || v.Actor.Method == "" || v.Node == "":
		return invalid("event", "An event names its action, its actor's method and its node.")
	case v.Phase != audit.Intent && v.Phase != audit.Outcome && v.Phase != audit.Single:
		return invalid("phase", "The phase of an event is intent, outcome or single.")
	case !validResult(v.Result):
		return invalid("result", "The result of an event is pending, done, denied, failed or unknown.")
	case v.Status < 0 || v.Status > 999 || v.Count < 0:
		return invalid("event", "Status or count of the event is out of range.")
	}
	return nil
}

// validDetail reports whether raw is valid and short enough in the form that a line
// contains. There, characters that a browser might read as markup take six bytes.
func validDetail(raw json.RawMessage) bool {
	if len(raw) == 0 {
		return true
	}
	shown, err := json.Marshal(raw)
	return err == nil && len(shown) <= audit.MaxDetail && utf8.Valid(shown)
}

func validLog(name string) bool {
	tenant, ok := strings.CutPrefix(name, audit.TenantLog(""))
	return name == audit.Platform || ok && bulkhead.ValidName(tenant)
}

func validResult(r audit.Result) bool {
	switch r {
	case audit.Pending, audit.Done, audit.Denied, audit.Failed, audit.Unknown:
		return true
	}
	return false
}

// anchorAudit stores the newest checkpoint of each log. It does not verify signatures,
// but it ignores a checkpoint that is larger than its log.
func (t *tx) anchorAudit(cmd *command.AnchorAudit) error {
	if n := len(cmd.Anchors); n == 0 || n > command.MaxAuditEntries {
		return invalid("anchors", "A command carries 1 to 256 checkpoints.")
	}
	for i := range cmd.Anchors {
		a := cmd.Anchors[i]
		if err := checkAnchor(&a); err != nil {
			return err
		}
		log, ok := t.logs.get(a.Log)
		if !ok || a.Size > log.Size {
			continue
		}
		if kept, ok := t.anchors.get(a.Log); !ok || a.Size > kept.Size {
			t.anchors = t.anchors.put(a.Log, &a)
		}
	}
	return nil
}

func checkAnchor(a *command.Anchor) error {
	switch {
	case !validLog(a.Log):
		return invalid("log", "A log of the audit trail is platform, or tenant/ and a name.")
	case a.Size == 0:
		return invalid("size", "A checkpoint is of a log that is not empty.")
	case len(a.Note) == 0 || len(a.Note) > maxNote:
		return invalid("note", "A signed checkpoint has 1 to 2048 bytes.")
	}
	return nil
}

// AuditLog returns the size and the last hash of a log. It reports false if the log is
// empty.
func (v *View) AuditLog(name string) (audit.Log, bool) {
	l, ok := v.logs.get(name)
	if !ok {
		return audit.Log{Name: name}, false
	}
	return *l, true
}

// AuditLogs lists the logs that are not empty, sorted by name.
func (v *View) AuditLogs() []audit.Log {
	return values(v.logs, "")
}

// Anchor returns the newest signed checkpoint of a log. It reports false if there is
// none.
func (v *View) Anchor(log string) (command.Anchor, bool) {
	a, ok := v.anchors.get(log)
	if !ok {
		return command.Anchor{}, false
	}
	return *a, true
}

// AuditCount returns the N of the last line of the audit trail, or 0 if there is none.
func (v *View) AuditCount() uint64 { return v.trail.count }

// AuditSince calls fn for each stored line after the n-th, in order, until fn returns
// false. The state stores the lines that are not archived yet and those of the newest archive.
// AuditSince returns false
// if lines after the n-th are no longer stored, or if there is no n-th line because an
// older state was restored.
func (v *View) AuditSince(n uint64, fn func(AuditLine) bool) (whole bool) {
	if n > v.trail.count {
		return false
	}
	first := v.trail.count + 1
	if oldest := v.trail.lines.first(); oldest != "" {
		first = binary.BigEndian.Uint64([]byte(oldest))
	}
	v.trail.lines.scan(indexKey(n+1), func(_ string, l *AuditLine) bool { return fn(*l) })
	return n+1 >= first
}

// AuditRetained returns the number of lines that the state still has, and their bytes.
func (v *View) AuditRetained() (records, bytes int) { return v.trail.lines.len(), v.trail.bytes }

// AuditArchives returns which files have the closed part of the audit trail, the oldest first.
func (v *View) AuditArchives() []command.ArchiveAudit {
	return values(v.trail.closed, "")
}
