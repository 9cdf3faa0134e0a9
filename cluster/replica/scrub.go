package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// RunScrubber checks for corruption (scrubs) the replicas of the tenants that list returns, one after the
// other, until ctx ends. It starts immediately and waits for interval after each round. Without scrubbing, a
// flipped bit in an old segment would be noticed only when the segment is needed, and the other replicas might
// be gone by then.
func (st *Store) RunScrubber(ctx context.Context, interval time.Duration, list func() []bulkhead.TenantID) {
	for {
		for _, tenant := range list() {
			if err := st.Scrub(ctx, tenant); err != nil && ctx.Err() == nil && !errors.Is(err, ErrDamaged) {
				st.log.Warn("failed to scrub journal replica", zap.String("tenant", string(tenant)), zap.Error(err))
			}
		}
		timer := time.NewTimer(interval)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// Scrub verifies this node's replica of a tenant's journal, reading no faster than StoreConfig.RateLimit
// allows. If it finds damage, it durably marks the replica as incomplete, closes the replica's streams and
// returns ErrDamaged. The node that runs the tenant repairs the replica when it reconnects. If that is this
// node, Replicate returns once enough other replicas are complete to repair this one. The worker keeps running
// until then, because new records are not affected.
func (st *Store) Scrub(ctx context.Context, tenant bulkhead.TenantID) error {
	tr, err := st.replicaFor(tenant)
	if err != nil {
		return err
	}
	err = scrubDir(ctx, st.fs, st.cfg.Dir(tenant), st.cfg.RateLimit)
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if loadErr := tr.loadPromiseOnce(); loadErr != nil {
		return loadErr
	}
	if tr.promise.missingRecords {
		return err // The damage is already recorded, and a repair may be in progress.
	}
	return tr.handleDamage(err)
}

// ScrubDir verifies the journal in the directory dir without a Store, reading no faster than the
// default RateLimit allows. It returns ErrDamaged if it finds damage, and modifies nothing.
func ScrubDir(ctx context.Context, dir string) error { return scrubDir(ctx, Disk(), dir, RateLimit{}) }

func scrubDir(ctx context.Context, fsys FS, path string, limit RateLimit) error {
	dir, err := fsys.OpenDir(path, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open journal directory: %w", err)
	}
	defer dir.Close()
	firsts, err := listSegments(dir)
	if err != nil || len(firsts) == 0 {
		return err
	}
	limiter := newByteLimiter(limit)
	err = scrubSegments(ctx, dir, firsts, limiter)
	if errors.Is(err, ErrDamaged) {
		// A concurrent truncation looks like damage, so only damage that persists is reported.
		if firsts, err = listSegments(dir); err == nil {
			err = scrubSegments(ctx, dir, firsts, limiter)
		}
	}
	return err
}

// handleDamage marks a replica that may be in use as incomplete, and triggers its repair by closing its
// streams or, if this node runs the tenant, by ending Replicate so that a new failover follows. tr.mu must be
// held.
func (tr *tenantReplica) handleDamage(damage error) error {
	err := tr.markIncomplete(damage)
	tr.corruptionsFound++
	tr.ownerMu.Lock()
	o := tr.owner
	tr.ownerMu.Unlock()
	if o != nil {
		o.stepDown(damage)
		return err
	}
	// Closing makes the sending node reconnect and repair the replica, even if it has nothing to send.
	for c := range tr.streams {
		c.Close()
	}
	if tr.journal != nil { // The next open verifies every segment.
		return errors.Join(err, tr.journal.sync(), tr.close())
	}
	return err
}

// tryHandleDamage calls handleDamage when o, the sender of the journal, has found damage in its local files.
// It does nothing if tr.mu is locked, because the goroutine that holds it may be waiting for o to
// stop.
func (tr *tenantReplica) tryHandleDamage(o *owner, damage error) {
	o.mu.Lock()
	known := o.damageErr != nil
	o.mu.Unlock()
	if known || !tr.mu.TryLock() {
		return
	}
	defer tr.mu.Unlock()
	tr.handleDamage(damage)
}

// stepDown records damage in the replica of this node, which runs the tenant. Replicate then returns as soon
// as a quorum of the other voters is up to date, because the next failover needs them to repair this replica.
func (o *owner) stepDown(damage error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.damageErr == nil {
		o.damageErr = damage
		o.notifyLocked()
	}
	o.maybeStepDownLocked()
}

// maybeStepDownLocked stops replicating from this node if its own replica is damaged and a quorum of the other
// voters holds every committed record. o.mu must be held.
func (o *owner) maybeStepDownLocked() {
	if o.damageErr == nil || o.epochFirstSeq == 0 {
		return
	}
	upToDate := 0
	for _, v := range o.replicas.Voters {
		if p := o.peers[v]; v != o.self && p != nil && p.connected && p.countsForQuorum && p.ackedSeq >= o.committedSeq {
			upToDate++
		}
	}
	if upToDate >= quorumSize(len(o.replicas.Voters)) {
		o.stop(fmt.Errorf("local replica: %w", o.damageErr))
	}
}

// scrubSegments reads the segments from the oldest to the newest. Segments that
// retention removes meanwhile are skipped. The end of the newest segment is not
// checked, because only its writer knows it.
func scrubSegments(ctx context.Context, dir Dir, firsts []uint64, limiter byteLimiter) error {
	cur := cursor{dir: dir}
	defer cur.Close()
	for i, first := range firsts {
		err := cur.openSegment(first)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		for {
			if err := limiter.wait(ctx, scrubStepBytes); err != nil {
				return err
			}
			n, err := cur.advance(^uint64(0), scrubStepBytes, 0)
			if err != nil {
				return err
			}
			if n == 0 {
				break
			}
		}
		if i+1 < len(firsts) && cur.position.Seq+1 != firsts[i+1] {
			return fmt.Errorf("%w: segment %d ends with record %d, but the next segment begins with %d",
				ErrDamaged, first, cur.position.Seq, firsts[i+1])
		}
	}
	return nil
}

// scrubStepBytes is the maximum number of bytes that a scrub reads in one step.
const scrubStepBytes = maxChunkBytes - maxChunkBytes/4
