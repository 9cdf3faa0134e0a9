package accounting

import (
	"context"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"go.uber.org/zap"
)

// recordsPerCheckpoint is the number of journal records between two checkpoints. It limits how many records
// recovery must replay. A request writes about four.
const recordsPerCheckpoint = 100_000

// checkpointDue reports whether a checkpoint of the limit counters should be written now. One is due every
// recordsPerCheckpoint journal records. One is also due if crash recovery would replay more than Config.ReplayBytes
// and a checkpoint would allow a segment file to be deleted. The journal keeps everything that recovery needs, so a
// small disk quota would otherwise fill up permanently.
func (a *Accountant) checkpointDue() bool {
	at, oldest := a.checkpointer.currentSeqs()
	if a.LastSeq() >= at+recordsPerCheckpoint {
		return true
	}
	firstNeeded, _ := a.journal.SegmentOf(a.unfinishedAttempts.oldestSeq(a.LastSeq()))
	freesSegment := firstNeeded > max(oldest, 1)
	return freesSegment && a.cfg.ReplayBytes > 0 && a.journal.BytesAfter(oldest) > a.cfg.ReplayBytes
}

// writeCheckpoint saves the limit counters in a file and appends a record that identifies this file (the marker)
// to the journal, with the given durability. The previous checkpoint is deleted only once the marker is
// replicated.
//
// The order of the steps makes recovery exact. The journal position is read first. The oldest open intent
// and the snapshot are then read while nothing can be settled. The snapshot may include records after the
// position, which a replay skips by reservation ID. Every settlement in the snapshot has its record before
// the marker, so a crash cannot lose the record but keep the snapshot.
func (a *Accountant) writeCheckpoint(level journal.Durability) error {
	ctx, cancel := context.WithTimeout(context.Background(), durabilityTimeout)
	defer cancel()
	if err := a.signalIfJournalFailed(a.journal.Sync(ctx)); err != nil {
		return fmt.Errorf("sync journal: %w", err)
	}

	at := a.LastSeq()
	a.settleMu.Lock()
	oldest := a.unfinishedAttempts.oldestSeq(at + 1)
	snapshot := a.limiter.Snapshot()
	a.settleMu.Unlock()

	marker, file, err := a.checkpointer.writeFile(at, oldest, snapshot)
	if err != nil {
		return err
	}
	if err := a.appendCheckpointState(at, file); err != nil {
		return fmt.Errorf("write checkpoint state: %w", a.signalIfJournalFailed(err))
	}
	p, err := a.journal.Append(journal.KindCheckpoint, level, func(dst []byte, _ uint64) []byte { return append(dst, marker...) })
	if err == nil {
		err = p.Wait(ctx)
	}
	if err != nil {
		return fmt.Errorf("write checkpoint marker: %w", a.signalIfJournalFailed(err))
	}

	if !p.Reached(journal.Replicated) {
		return nil
	}
	a.checkpointer.commit(at, oldest)
	return a.dropOldSegments()
}

// appendCheckpointState appends the state that recovery needs in addition to the checkpoint file. If the
// journal has replicas, that includes the file itself, because a node that takes over does not have it.
func (a *Accountant) appendCheckpointState(at uint64, file []byte) error {
	if a.replicationShipper != nil {
		if err := a.checkpointer.copyToJournal(a.journal, at, file); err != nil {
			return err
		}
		history := func(dst []byte, _ uint64) []byte { return a.epochs.appendTo(dst) }
		if _, err := a.journal.Append(journal.KindEpochHistory, journal.Written, history); err != nil {
			return err
		}
	}
	if err := a.writeIdempotencyRecords(a.idempotencyKeys.Records()...); err != nil {
		return err
	}
	return a.writeSliceBillingProgress()
}

// ensureCheckpointReplicated writes a new checkpoint if the journal has replicas but the newest checkpoint
// exists only as a local file. That happens when a tenant's journal gets its first replica.
func (a *Accountant) ensureCheckpointReplicated() {
	if a.replicationShipper == nil || a.journal.LastCheckpoint() == 0 || a.checkpointer.isInJournal(a.journal) {
		return
	}
	if err := a.writeCheckpoint(journal.Replicated); err != nil {
		a.cfg.Log.Warn("replicate the checkpoint", zap.Error(err))
	}
}
