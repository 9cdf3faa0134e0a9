package auditlog

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

const (
	closeEvery  = 250 * time.Millisecond
	fileRecords = 1024
	fileBytes   = 4 << 20
	reported    = 10 * time.Second // after which the nodes have said which files they lack
)

// runClosing closes records until ctx ends.
func (s *Store) runClosing(ctx context.Context) {
	for ctx.Err() == nil {
		wait := closeEvery
		var refused *bulkhead.Error
		if err := s.close(ctx); err != nil && ctx.Err() == nil && !errors.As(err, &refused) { // another node was first
			s.cfg.Log.Warn("close records of the audit trail", zap.Error(err))
			wait = reported
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// close moves the records that are not archived yet into a file, if there are enough of them.
func (s *Store) close(ctx context.Context) error {
	view := s.cfg.View()
	if !s.cfg.IsLeader() {
		s.named = time.Now() // by another node, maybe
	}
	last := &command.ArchiveAudit{First: 1}
	closed := view.AuditArchives()
	if len(closed) > 0 {
		last = &closed[len(closed)-1]
	}
	if !full(view, last.Last) || time.Since(s.named) < reported {
		return nil
	}
	next, here := s.again(view, last), s.has(last)
	if len(closed) > 0 && (here || next == nil) {
		records, _ := view.AuditRetained()
		if (here || records < mostKept/2) && !s.cfg.IsReplicated(ctx, last.Files) {
			return nil // their records must stay in the state, unless only that can be the end of it
		}
		next = &command.ArchiveAudit{First: last.Last + 1, Last: last.Last}
	}
	next, err := s.extend(view, next)
	if err != nil {
		return err
	}
	return s.propose(ctx, next)
}

// again returns a CloseAudit that extend fills with the records of last. It replaces last, whose files
// may be lost with the node that wrote them. It returns nil if this node lacks some of the records.
func (s *Store) again(view *state.View, last *command.ArchiveAudit) *command.ArchiveAudit {
	next := &command.ArchiveAudit{First: last.First, Last: last.First - 1}
	if whole := view.AuditSince(next.Last, func(state.AuditLine) bool { return false }); !whole {
		return nil
	}
	return next
}

// full reports whether the records after the one with number last are enough for a file.
func full(view *state.View, last uint64) bool {
	if overRetentionLimit(view) {
		return view.AuditCount() > last
	}
	_, size := view.AuditRetained()
	return view.AuditCount() >= last+fileRecords || size > 2*fileBytes && view.AuditCount() >= last+fileRecords/16
}

func (s *Store) propose(ctx context.Context, c *command.ArchiveAudit) error {
	s.named = time.Now()
	_, err := s.cfg.Proposer.ProposeID(ctx, "close-"+strings.ToLower(rand.Text()), c)
	return err
}

func (s *Store) has(c *command.ArchiveAudit) bool {
	return !slices.ContainsFunc(c.Files, func(f command.AuditFile) bool {
		file, err := s.cfg.Files.Open(f.SHA256)
		if err == nil {
			file.Close()
		}
		return err != nil
	})
}

// extend returns c with another file, which has the records of the state after those of c. In front
// of them are the signed checkpoints that are about them.
func (s *Store) extend(view *state.View, c *command.ArchiveAudit) (*command.ArchiveAudit, error) {
	var file, records bytes.Buffer
	first, last := map[string]uint64{}, map[string]uint64{}
	view.AuditSince(c.Last, func(l state.AuditLine) bool {
		if first[l.Log] == 0 {
			first[l.Log] = l.Seq
		}
		last[l.Log] = l.Seq
		records.Write(l.Line)
		records.WriteByte('\n')
		return true
	})
	for _, log := range slices.Sorted(maps.Keys(first)) {
		if a, ok := view.Anchor(log); ok && a.Size >= first[log] && a.Size <= last[log] {
			if err := writeLine(&file, bundleLine{Log: log, Checkpoint: string(a.Note)}); err != nil {
				return nil, err
			}
		}
	}
	file.Write(records.Bytes())
	files, err := s.put(c.Files, &file)
	return &command.ArchiveAudit{First: c.First, Last: view.AuditCount(), Files: files}, err
}

// put stores the content of buf, if any, and returns files with the new file. It empties buf.
func (s *Store) put(files []command.AuditFile, buf *bytes.Buffer) ([]command.AuditFile, error) {
	if buf.Len() == 0 {
		return files, nil
	}
	digest, size, err := s.cfg.Files.Put("", int64(buf.Len()), buf)
	if err != nil {
		return nil, fmt.Errorf("close records of the audit trail: %w", err)
	}
	return append(slices.Clip(files), command.AuditFile{SHA256: digest, Size: size}), nil
}

// overRetentionLimit reports whether the cluster state holds too many audit records to accept more.
func overRetentionLimit(view *state.View) bool {
	records, size := view.AuditRetained()
	return records > mostKept || size > mostKeptBytes
}
