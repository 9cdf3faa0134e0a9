package auditlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// ownFile names this node's files as long as the state names none.
const ownFile = "own.json"

// segments returns the files with records that older builds have left in a folder, which may be *, in
// the order of the records.
func (s *Store) segments(folder string) []string {
	out, _ := filepath.Glob(filepath.Join(s.cfg.Dir, folder, "[0-9]*.ndjson")) // the pattern is valid
	return out
}

func (s *Store) loadOwn() error {
	raw, err := os.ReadFile(filepath.Join(s.cfg.Dir, ownFile))
	switch {
	case errors.Is(err, fs.ErrNotExist) && len(s.segments("*")) > 0:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		s.own = &command.ArchiveAudit{First: 1}
		return nil
	case err == nil:
		err = json.Unmarshal(raw, &s.own)
	}
	if err != nil {
		return fmt.Errorf("open audit store: %w", err)
	}
	return nil
}

func (s *Store) keptOwn() *command.ArchiveAudit {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.own
}

func (s *Store) keepOwn(c *command.ArchiveAudit) error {
	raw, err := json.Marshal(c)
	if err == nil {
		err = durable.Replace(filepath.Join(s.cfg.Dir, ownFile), raw)
	}
	if err != nil {
		return fmt.Errorf("close records of the audit trail: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.own = c
	return nil
}

// dropOwn deletes what this node had before the state named files, unless some of it may be needed.
func (s *Store) dropOwn() {
	if !s.whole() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tidy {
		return
	}
	s.own, s.tidy = nil, true
	for _, f := range append(s.segments("*"), filepath.Join(s.cfg.Dir, ownFile)) {
		os.Remove(f) // a failure costs disk space only
	}
}

// adopt moves what an older build has left into files: all records before those in the state.
func (s *Store) adopt(view *state.View) (*command.ArchiveAudit, error) {
	own := &command.ArchiveAudit{First: 1, Last: view.AuditCount()}
	next := map[string]uint64{} // by log, the first record in the state
	view.AuditSince(0, func(l state.AuditLine) bool {
		own.Last = min(own.Last, l.N-1)
		if next[l.Log] == 0 {
			next[l.Log] = l.Seq
		}
		return true
	})
	for _, log := range view.AuditLogs() {
		end := next[log.Name]
		if end == 0 {
			end = log.Size + 1
		}
		if err := s.adoptLog(own, log.Name, end); err != nil {
			return nil, err
		}
	}
	return own, nil
}

// adoptLog moves the records of a log before the one with number end, and the log's checkpoints.
func (s *Store) adoptLog(own *command.ArchiveAudit, log string, end uint64) (err error) {
	folder := strings.Replace(log, "/", "-", 1)
	var buf bytes.Buffer
	notes, _ := os.ReadFile(filepath.Join(s.cfg.Dir, folder, "checkpoints.ndjson")) // the state has the latest
	for line := range bytes.Lines(notes) {
		var kept struct{ Note string }
		if json.Unmarshal(line, &kept) == nil {
			if err := writeLine(&buf, bundleLine{Log: log, Checkpoint: kept.Note}); err != nil {
				return err
			}
		}
	}
	last := uint64(0)
	for _, name := range s.segments(folder) {
		raw, err := os.ReadFile(name)
		if err != nil {
			return fmt.Errorf("read old segment of the audit trail: %w", err)
		}
		for line := range bytes.Lines(raw) {
			r, err := audit.ReadRecord(bytes.TrimSuffix(line, []byte("\n")))
			if err != nil || r.Log != log || r.Seq <= last || r.Seq >= end {
				continue // what is missing now shows at the next check
			}
			last = r.Seq
			buf.Write(bytes.TrimSuffix(line, []byte("\n")))
			buf.WriteByte('\n')
		}
		if own.Files, err = s.put(own.Files, &buf); err != nil {
			return err
		}
	}
	own.Files, err = s.put(own.Files, &buf)
	return err
}
