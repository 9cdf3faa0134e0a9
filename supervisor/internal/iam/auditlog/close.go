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
	mostOwn     = 3 * fileRecords  // records behind this node's files; the state forgets all but 4096 then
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

// close closes the records that are in no file yet, if they are enough for one. In a cluster whose
// state cannot name files yet, each node keeps its own.
func (s *Store) close(ctx context.Context) error {
	view := s.cfg.View()
	closed := view.AuditArchives()
	if len(closed) == 0 {
		return s.closeOwn(ctx, view)
	}
	if len(closed) > 1 {
		s.dropOwn()
	}
	last := &closed[len(closed)-1]
	if !s.cfg.IsLeader() {
		s.named = time.Now() // by another node, maybe
	}
	if !full(view, last.Last) || time.Since(s.named) < reported {
		return nil
	}
	next, here := s.again(view, last), s.has(last)
	if here || next == nil {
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
	if own := s.keptOwn(); last.First == 1 && own != nil && s.whole() && s.has(own) {
		next = own
	}
	if whole := view.AuditSince(next.Last, func(state.AuditLine) bool { return false }); !whole {
		return nil
	}
	return next
}

// full reports whether the records after the one with number last are enough for a file.
func full(view *state.View, last uint64) bool {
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

// closeOwn adds a file to those of this node. Once every node can read them in the state, the leader
// has them named there, or another node if the leader's are damaged.
func (s *Store) closeOwn(ctx context.Context, view *state.View) error {
	own, whole := s.keptOwn(), s.whole()
	if s.cfg.IsCurrent() && (own == nil || own.Last > view.AuditCount()) { // the state was put back
		var err error
		if own, err = s.adopt(view); err == nil {
			own, err = s.extend(view, own) // before the state forgets the next one
		}
		if err != nil {
			return err
		}
		return s.keepOwn(own)
	}
	if own == nil {
		return nil
	}
	c, clustered := view.Cluster()
	shared, behind := !clustered || c.Level >= 3, own.Last
	if shared && !s.cfg.IsLeader() {
		behind += fileRecords // the leader is about to name its own
	}
	if full(view, behind) {
		next, err := s.extend(view, own)
		if err != nil {
			return err
		}
		return s.keepOwn(next)
	}
	if own.Last == 0 || !shared {
		s.since = time.Now()
		return nil
	}
	turn := 10*time.Minute + s.jitter
	if whole && s.cfg.IsLeader() {
		turn = 0
	} else if !whole {
		turn = 2 * time.Hour
	}
	if time.Since(s.since) < turn {
		return nil
	}
	return s.propose(ctx, own)
}
