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

// RunScrubber scrubs the copies of all tenants that list returns, one after the other, until
// ctx ends. It starts at once and pauses for the duration every after each round.
// Otherwise a flipped bit in an old segment would be noticed only when that segment is
// needed, and the other copies may be gone by then.
func (k *Store) RunScrubber(ctx context.Context, every time.Duration, list func() []bulkhead.TenantID) {
	for {
		for _, tenant := range list() {
			if err := k.Scrub(ctx, tenant); err != nil && ctx.Err() == nil && !errors.Is(err, ErrDamaged) {
				k.log.Warn("scrub a tenant's copy", zap.String("tenant", string(tenant)), zap.Error(err))
			}
		}
		timer := time.NewTimer(every)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// Scrub reads this node's whole copy of a tenant's journal, no faster than Budget
// allows. If it finds damage, it records durably that the copy does not count, ends the
// streams to the copy and returns ErrDamaged. The owner repairs the copy when it
// connects again. If this node is the owner, Own ends once enough other copies are
// complete to repair this one. Until then the worker goes on, because new records are
// not affected.
func (k *Store) Scrub(ctx context.Context, tenant bulkhead.TenantID) error {
	b, err := k.book(tenant)
	if err != nil {
		return err
	}
	err = scrubDir(ctx, k.fs, k.cfg.Dir(tenant), k.cfg.RateLimit)
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if loadErr := b.load(); loadErr != nil {
		return loadErr
	}
	if b.promise.incomplete {
		return err // known, and perhaps being repaired
	}
	return b.suspected(err)
}

// ScrubDir reads the whole journal in the folder dir, which has no copies, no faster than
// the default Budget allows. It returns ErrDamaged if it finds damage, and changes nothing.
func ScrubDir(ctx context.Context, dir string) error { return scrubDir(ctx, Disk(), dir, RateLimit{}) }

func scrubDir(ctx context.Context, fsys FS, path string, budget RateLimit) error {
	dir, err := fsys.OpenDir(path, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open the journal's folder: %w", err)
	}
	defer dir.Close()
	firsts, err := segmentNames(dir)
	if err != nil || len(firsts) == 0 {
		return err
	}
	pace := newBucket(budget)
	err = scrubSegments(ctx, dir, firsts, pace)
	if errors.Is(err, ErrDamaged) {
		// Perhaps the copy was cut meanwhile: damage is what stays.
		if firsts, err = segmentNames(dir); err == nil {
			err = scrubSegments(ctx, dir, firsts, pace)
		}
	}
	return err
}

// suspected calls distrust for a copy in use, and ends its streams or its ownership.
func (b *book) suspected(damage error) error {
	err := b.distrust(damage)
	b.suspicions++
	b.ownMu.Lock()
	o := b.own
	b.ownMu.Unlock()
	if o != nil {
		o.yield(damage)
		return err
	}
	for c := range b.streams { // the owner comes back at once, though it has nothing to write
		c.Close()
	}
	if b.j != nil { // opened again, it is read whole
		return errors.Join(err, b.j.sync(), b.shut())
	}
	return err
}

// doubt calls suspected for an owner that found the damage itself. It does nothing if
// b.mu is locked, because the goroutine that holds it may wait for this owner to end.
func (b *book) doubt(o *owner, damage error) {
	o.mu.Lock()
	known := o.damage != nil
	o.mu.Unlock()
	if known || !b.mu.TryLock() {
		return
	}
	defer b.mu.Unlock()
	b.suspected(damage)
}

// yield ends the ownership of a damaged copy when a quorum of other voters is complete:
// the next take-over needs them to repair this copy.
func (o *owner) yield(damage error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.damage == nil {
		o.damage = damage
		o.changedLocked()
	}
	o.yieldLocked()
}

func (o *owner) yieldLocked() {
	if o.damage == nil || o.first == 0 {
		return
	}
	whole := 0
	for _, v := range o.set.Voters {
		if p := o.peers[v]; v != o.self && p != nil && p.connected && p.counted && p.acked >= o.committed {
			whole++
		}
	}
	if whole >= quorum(len(o.set.Voters)) {
		o.stop(fmt.Errorf("this node's copy: %w", o.damage))
	}
}

// scrubSegments reads the segments from the oldest to the newest. Segments that
// retention removes meanwhile are skipped. The end of the newest segment is not
// checked, because only its writer knows it.
func scrubSegments(ctx context.Context, dir Dir, firsts []uint64, pace bucket) error {
	w := walker{dir: dir}
	defer w.Close()
	for i, first := range firsts {
		err := w.open(first)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		for {
			if err := pace.take(ctx, sectorsAhead); err != nil {
				return err
			}
			n, err := w.groups(^uint64(0), maxRun-maxRun/4, 0)
			if err != nil {
				return err
			}
			if n == 0 {
				break
			}
		}
		if i+1 < len(firsts) && w.at.Seq+1 != firsts[i+1] {
			return fmt.Errorf("%w: segment of record %d ends with %d, the next one begins with %d", ErrDamaged, first, w.at.Seq, firsts[i+1])
		}
	}
	return nil
}

// sectorsAhead is how many bytes one step of a scrub takes from the budget.
const sectorsAhead = maxRun - maxRun/4
