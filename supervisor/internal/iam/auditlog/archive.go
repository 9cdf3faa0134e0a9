package auditlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

// Audit records are moved from the replicated state to archive files in two steps. One ArchiveAudit command names a
// file with the newest records. The next command, which the leader proposes only after that file is replicated,
// removes those records from the replicated state. Indexes in this file count the records of all logs together,
// starting at 1.

const (
	archivePollInterval = 250 * time.Millisecond

	// minArchiveInterval is the minimum time between two archive files. It gives the nodes time to report that
	// they lack the previous file.
	minArchiveInterval = 10 * time.Second

	// An archive is due after recordsPerArchive records. If the audit records in the replicated state take up more
	// than earlyArchiveThresholdBytes, it is already due after minArchiveRecords.
	recordsPerArchive          = 1024
	minArchiveRecords          = 64
	earlyArchiveThresholdBytes = 8 << 20

	// New events are refused while the audit records in the replicated state exceed this number or this total
	// size.
	maxRecordsInRaftState     = 16 << 10
	maxRecordBytesInRaftState = 64 << 20
)

// runArchiver archives audit records whenever this node is the leader, until ctx is canceled.
func (s *Store) runArchiver(ctx context.Context) {
	for ctx.Err() == nil {
		wait := archivePollInterval
		err := s.archiveIfDue(ctx)

		// The state machine rejects the command if another node has archived the audit records first.
		_, isRejected := errors.AsType[*bulkhead.Error](err)
		if err != nil && !isRejected && ctx.Err() == nil {
			s.cfg.Log.Warn("archive audit records", zap.Error(err))
			wait = minArchiveInterval
		}
		sleep(ctx, wait)
	}
}

// archiveIfDue writes an archive file and commits its name, if enough audit records have accumulated.
func (s *Store) archiveIfDue(ctx context.Context) error {
	if !s.cfg.IsLeader() {
		// The current leader may have just committed an archive file, so this node must wait the minimum interval
		// if it becomes the leader.
		s.lastArchivedAt = time.Now()
		return nil
	}
	logs := s.snapshot()
	if !logs.isArchiveDue() || time.Since(s.lastArchivedAt) < minArchiveInterval {
		return nil
	}

	first, ok := s.firstRecordIndexOfNextArchive(ctx, logs.View)
	if !ok {
		return nil
	}
	file, err := s.writeArchiveFile(logs.View, first)
	if err != nil {
		return err
	}

	s.lastArchivedAt = time.Now()
	cmd := &command.ArchiveAudit{First: first, Last: logs.AuditCount(), Files: []command.AuditFile{file}}
	_, err = s.cfg.Proposer.ProposeID(ctx, "archive-"+randomID(), cmd)
	return err
}

// isArchiveDue reports whether the audit records that are not archived yet are enough for a new archive file.
func (logs snapshot) isArchiveDue() bool {
	pending := logs.unarchivedRecordCount()
	if stateHoldsTooManyAuditRecords(logs.View) {
		return pending > 0
	}
	if _, size := logs.AuditRetained(); size > earlyArchiveThresholdBytes {
		return pending >= minArchiveRecords
	}
	return pending >= recordsPerArchive
}

// firstRecordIndexOfNextArchive returns the index of the first audit record that belongs in the next archive file.
// It returns false if the previous file must be replicated first.
func (s *Store) firstRecordIndexOfNextArchive(ctx context.Context, view *state.View) (first uint64, ok bool) {
	archives := view.AuditArchives()
	if len(archives) == 0 {
		return 1, true
	}
	previous := &archives[len(archives)-1]

	// The previous archive file may have been lost with the leader that wrote it. If the replicated state still
	// holds its records, the next archive replaces it.
	isLocal := s.hasArchiveFiles(previous.Files)
	if !isLocal && stateStillHoldsRecordsFrom(view, previous.First) {
		return previous.First, true
	}

	// If this node can neither distribute the previous archive file nor write it again, waiting for that file to be
	// replicated might never end. The node therefore stops waiting well before the replicated state reaches its
	// limit of audit records.
	retained, _ := view.AuditRetained()
	mustWait := isLocal || retained < maxRecordsInRaftState/2
	if mustWait && !s.cfg.IsReplicated(ctx, previous.Files) {
		return 0, false
	}
	return previous.Last + 1, true
}

// stateStillHoldsRecordsFrom reports whether the replicated state still holds the record at index first and all
// later ones.
func stateStillHoldsRecordsFrom(view *state.View, first uint64) bool {
	return view.AuditSince(first-1, func(state.AuditLine) bool { return false })
}

// hasArchiveFiles reports whether this node has all of the given archive files.
func (s *Store) hasArchiveFiles(files []command.AuditFile) bool {
	for _, file := range files {
		f, err := s.cfg.Files.Open(file.SHA256)
		if err != nil {
			return false
		}
		f.Close()
	}
	return true
}

// writeArchiveFile stores an archive file with all audit records from index first on, preceded by the signed
// checkpoints that end at one of them.
func (s *Store) writeArchiveFile(view *state.View, first uint64) (command.AuditFile, error) {
	var records bytes.Buffer
	firstSeq, lastSeq := map[string]uint64{}, map[string]uint64{}
	view.AuditSince(first-1, func(record state.AuditLine) bool {
		if firstSeq[record.Log] == 0 {
			firstSeq[record.Log] = record.Seq
		}
		lastSeq[record.Log] = record.Seq
		records.Write(record.Line)
		records.WriteByte('\n')
		return true
	})

	var file bytes.Buffer
	for _, log := range slices.Sorted(maps.Keys(firstSeq)) {
		checkpoint, ok := view.Anchor(log)
		if !ok || checkpoint.Size < firstSeq[log] || checkpoint.Size > lastSeq[log] {
			continue
		}
		if err := writeJSONLine(&file, checkpointOrEndLine{Log: log, Checkpoint: string(checkpoint.Note)}); err != nil {
			return command.AuditFile{}, err
		}
	}
	file.Write(records.Bytes())

	digest, size, err := s.cfg.Files.Put("", int64(file.Len()), &file)
	if err != nil {
		return command.AuditFile{}, fmt.Errorf("write audit archive file: %w", err)
	}
	return command.AuditFile{SHA256: digest, Size: size}, nil
}

// stateHoldsTooManyAuditRecords reports whether the replicated state holds too many audit records to accept more.
func stateHoldsTooManyAuditRecords(view *state.View) bool {
	records, size := view.AuditRetained()
	return records > maxRecordsInRaftState || size > maxRecordBytesInRaftState
}
