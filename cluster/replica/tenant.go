package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// tenantReplica holds a Store's state for one tenant: its replica of the journal and the oldest epoch that
// the replica still accepts.
type tenantReplica struct {
	store   *Store
	tenant  bulkhead.TenantID
	limiter byteLimiter // limits the rate at which other nodes write to this replica

	mu               sync.Mutex // held during disk I/O, never during network I/O
	promiseLoaded    bool       // the replica's durable metadata (the field promise) has been read from disk
	promise          epochPromise
	fencedEpoch      bulkhead.Epoch        // workers of older epochs are known to have ended on this node
	localWriterEpoch bulkhead.Epoch        // epoch of the local worker that writes the journal; 0 if the store may write it
	dir              Dir                   // directory of the open journal
	journal          *journal              // nil while the replica is closed
	useCount         int                   // number of streams and failovers that keep the replica open
	streams          map[net.Conn]struct{} // incoming streams whose epoch the replica has accepted
	fatalDiskErr     error                 // disk error after which the replica is unusable until a restart
	lastErr          error                 // most recent error, reported by Store.LocalStatuses

	corruptionsFound int // number of times damage was found while the replica was in use

	// ownerMu may be locked while mu is held, never the reverse. Replicate locks only ownerMu, so
	// it can return while another goroutine holds mu and waits for StoreConfig.Fence.
	ownerMu sync.Mutex
	// sender that replicates the journal from this node; nil unless Replicate is running
	owner *owner
	// epoch whose failover has completed and for which Replicate may start; 0 once a newer epoch has begun
	failoverCompletedEpoch bulkhead.Epoch
	failoverPos            Position // end of the journal when that failover completed
}

// loadPromiseOnce reads the replica's metadata (tr.promise) from disk on its first call. Like all methods in
// this file, it requires tr.mu to be held.
func (tr *tenantReplica) loadPromiseOnce() error {
	if tr.fatalDiskErr != nil {
		return tr.fatalDiskErr
	}
	if tr.promiseLoaded {
		return nil
	}
	p, err := loadPromise(tr.store.metadataDir, tr.tenant)
	if err != nil {
		return tr.disableUntilRestart(err)
	}
	tr.promise, tr.promiseLoaded = p, true
	return nil
}

// disableUntilRestart makes the replica unusable until the process is restarted, and returns ErrPoisoned.
func (tr *tenantReplica) disableUntilRestart(err error) error {
	tr.fatalDiskErr = fmt.Errorf("%w: %w", ErrPoisoned, err)
	tr.lastErr = tr.fatalDiskErr
	tr.store.log.Error("journal replica is poisoned by a disk error", zap.String("tenant", string(tr.tenant)), zap.Error(err))
	if tr.journal != nil {
		tr.close()
	}
	return tr.fatalDiskErr
}

// recordError updates the replica's state according to err, which may be nil, and returns the error to report.
// A disk error disables the replica until a restart, and corrupt data excludes it from quorums until it is
// repaired.
func (tr *tenantReplica) recordError(err error) error {
	switch {
	case err == nil || tr.fatalDiskErr != nil:
		return err
	case errors.Is(err, errDiskWrite):
		return tr.disableUntilRestart(err)
	case errors.Is(err, ErrDamaged):
		return tr.markIncomplete(err)
	case errors.Is(err, errSegmentNotPreallocated):
		tr.lastErr = err
	}
	return err
}

// markIncomplete durably excludes the damaged replica from quorums until it has been repaired.
func (tr *tenantReplica) markIncomplete(err error) error {
	tr.lastErr = err
	tr.store.log.Warn("journal replica is damaged and awaits repair", zap.String("tenant", string(tr.tenant)), zap.Error(err))
	if tr.promise.missingRecords {
		return err
	}
	if saveErr := tr.savePromise(tr.promise.withMissingRecords()); saveErr != nil {
		return saveErr
	}
	return errors.Join(err, tr.close()) // The next open verifies every segment.
}

// savePromise writes the replica's metadata p to disk and then stores it in tr.promise. If the disk is full,
// the old metadata stays in effect, because the file is replaced atomically.
func (tr *tenantReplica) savePromise(p epochPromise) error {
	err := p.save(tr.store.metadataDir, tr.tenant)
	if full := wrapLowSpace(err); errors.Is(full, ErrLowSpace) {
		tr.lastErr = full
		return full
	}
	if err != nil {
		return tr.disableUntilRestart(err)
	}
	tr.promise = p
	return nil
}

// rejectEpochsBefore durably promises to reject older epochs, and ends this node's worker of an older
// epoch. It returns ErrFenced if a newer epoch has already been promised.
func (tr *tenantReplica) rejectEpochsBefore(ctx context.Context, epoch bulkhead.Epoch) error {
	if err := tr.loadPromiseOnce(); err != nil {
		return err
	}
	if epoch < tr.promise.epoch {
		return fmt.Errorf("epoch %d: %w", epoch, &fencedError{tr.promise.epoch})
	}
	if epoch == 0 {
		return fmt.Errorf("%w: epoch 0", ErrProtocol)
	}
	if epoch > tr.promise.epoch {
		if err := tr.savePromise(epochPromise{epoch, tr.promise.missingRecords, tr.promise.firstSeqAfterReset}); err != nil {
			return err
		}
	}
	if epoch == tr.fencedEpoch {
		return nil
	}

	tr.ownerMu.Lock()
	tr.failoverCompletedEpoch = 0
	if tr.owner != nil {
		tr.owner.stop(fmt.Errorf("%w: %d", ErrFenced, epoch))
	}
	tr.ownerMu.Unlock()

	if tr.store.cfg.Fence != nil {
		deleted, err := tr.store.cfg.Fence(ctx, tr.tenant, epoch)
		if err != nil {
			return fmt.Errorf("%w: end the worker of an older epoch: %w", ErrBusy, err)
		}
		if deleted {
			if err := errors.Join(tr.close(), tr.savePromise(epochPromise{epoch: epoch})); err != nil {
				return err
			}
			tr.lastErr = nil
		}
	}
	tr.fencedEpoch, tr.localWriterEpoch = epoch, 0
	return nil
}

// open opens the replica for writing. It verifies every segment of an incomplete replica, because
// records may be missing in the middle.
func (tr *tenantReplica) open() error {
	if tr.journal != nil {
		return nil
	}
	if tr.localWriterEpoch != 0 {
		return fmt.Errorf("%w: a worker writes it in epoch %d", ErrBusy, tr.localWriterEpoch)
	}
	dir, err := tr.store.fs.OpenDir(tr.store.cfg.Dir(tr.tenant), true)
	if err != nil {
		return fmt.Errorf("open journal directory: %w", wrapLowSpace(err))
	}
	if err := dir.Lock(); err != nil {
		return errors.Join(err, dir.Close())
	}
	allocator := &preallocator{dir: dir, minFreeBytes: tr.store.cfg.MinFree, maxBytes: tr.store.cfg.MaxBytes}
	j, err := openJournal(dir, allocator, tr.promise.firstSeqAfterReset, tr.promise.missingRecords)
	if err == nil && j.damageErr != nil && !tr.promise.missingRecords {
		tr.lastErr = j.damageErr
		err = tr.savePromise(tr.promise.withMissingRecords())
	}
	if err != nil {
		return errors.Join(err, dir.Close())
	}
	if j.damageErr != nil {
		tr.store.log.Warn("journal replica is damaged", zap.String("tenant", string(tr.tenant)),
			zap.Uint64("good_up_to", j.head.Seq), zap.Error(j.damageErr))
	}
	tr.dir, tr.journal = dir, j
	return nil
}

// close closes the replica's files and directory, if they are open.
func (tr *tenantReplica) close() error {
	if tr.journal == nil {
		return nil
	}
	err := errors.Join(tr.journal.Close(), tr.dir.Close())
	tr.journal, tr.dir = nil, nil
	return err
}

// position syncs the replica and returns its position.
func (tr *tenantReplica) position() (Position, error) {
	if err := tr.open(); err != nil {
		return Position{}, tr.recordError(err)
	}
	p, err := tr.journal.position()
	if err != nil {
		return Position{}, tr.recordError(err)
	}
	p.DiskID, p.Incomplete = tr.store.diskID, tr.promise.missingRecords
	return p, nil
}

// truncate removes the records after t.to. With t.removeAll it removes all records, and the replica
// then begins at t.to. It returns ErrPosition if the replica does not end at t.from. If the
// replica is damaged before t.to, it becomes empty.
func (tr *tenantReplica) truncate(t truncation) error {
	if err := tr.open(); err != nil {
		return tr.recordError(err)
	}
	pos, err := tr.position()
	if err != nil {
		return err
	}
	if pos.Point != t.from {
		return fmt.Errorf("%w: ends at record %d, not %d", ErrPosition, pos.Seq, t.from.Seq)
	}
	if !t.removeAll && t.to == (Point{}) && pos.Base != t.to {
		return fmt.Errorf("%w: replica begins after record %d", ErrPosition, pos.Base.Seq)
	}

	// An empty directory does not record where the replica begins. If the truncation empties the replica, it
	// would appear after a crash never to have held the earlier records, although it acknowledged them. It must
	// therefore be marked as incomplete first. A full reset (t.removeAll) needs no such mark: a replica that
	// does not pass through t.to was not part of the quorum that allowed retention to advance that far.
	becomesEmpty := !t.removeAll && t.to == pos.Base && t.to.Seq > 0
	if becomesEmpty && !tr.promise.missingRecords {
		if err := tr.savePromise(tr.promise.withMissingRecords()); err != nil {
			return err
		}
	}
	tr.store.log.Info("truncating journal replica", zap.String("tenant", string(tr.tenant)),
		zap.Uint64("from", t.from.Seq), zap.Uint64("to", t.to.Seq), zap.Bool("all", t.removeAll))
	if t.removeAll {
		err = tr.savePromise(epochPromise{tr.promise.epoch, tr.promise.missingRecords, t.to.Seq + 1})
		if err == nil {
			err = tr.journal.reset(t.to)
		}
	} else {
		err = tr.journal.truncate(t.to)
		if errors.Is(err, ErrDamaged) && !errors.Is(err, errDiskWrite) {
			err = tr.discardAll(err)
		}
	}
	if err != nil { // The truncation may be partial, so the files must be read again.
		err = errors.Join(tr.recordError(err), tr.close())
	}
	return err
}

// discardAll deletes all records of a replica that cannot be truncated at the requested point,
// because the records before that point are damaged or have been removed by retention.
func (tr *tenantReplica) discardAll(cause error) error {
	tr.lastErr = cause
	if !tr.promise.missingRecords {
		if err := tr.savePromise(tr.promise.withMissingRecords()); err != nil {
			return err
		}
	}
	tr.store.log.Warn("rebuilding journal replica from scratch", zap.String("tenant", string(tr.tenant)), zap.Error(cause))
	return tr.journal.reset(Point{})
}

// withMissingRecords returns a copy of p that marks the replica as incomplete.
func (p epochPromise) withMissingRecords() epochPromise {
	return epochPromise{p.epoch, true, p.firstSeqAfterReset}
}

// markRepaired lets the replica count toward a quorum again. It returns ErrPosition if the
// replica is damaged or ends before record seq.
func (tr *tenantReplica) markRepaired(seq uint64) error {
	pos, err := tr.position()
	if err != nil {
		return err
	}
	if pos.Damaged || pos.Seq < seq {
		return fmt.Errorf("%w: replica ends at record %d, not %d", ErrPosition, pos.Seq, seq)
	}
	if !tr.promise.missingRecords {
		return nil
	}
	tr.lastErr = nil
	return tr.savePromise(epochPromise{epoch: tr.promise.epoch, firstSeqAfterReset: tr.promise.firstSeqAfterReset})
}
