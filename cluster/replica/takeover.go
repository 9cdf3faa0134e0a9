package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"go.uber.org/zap"
)

// FailoverRequest holds the arguments of Keeper.Failover.
type FailoverRequest struct {
	Tenant bulkhead.TenantID
	Epoch  bulkhead.Epoch    // the new epoch that Raft assigned to this node
	Voters []command.Replica // voters of the journal at that epoch
	MinSeq uint64            // last record that the ledger has booked, so it must exist
}

const (
	sealTimeout = 5 * time.Second        // for a quorum to answer
	sealRetry   = 200 * time.Millisecond // between tries to reach a node
)

// Failover seals the copies of a quorum of the voters with the new epoch, chooses the
// best one and makes this node's copy equal to it. When it returns nil, no record of an
// older epoch can be acknowledged any more, and this node's journal holds every
// acknowledged record. The worker of the new epoch may then start and write the
// journal.
//
// The error is a *bulkhead.Error of kind Unavailable; most codes are listed at
// ErrNoQuorum and the errors after it. FailoverRequest may be repeated with the same epoch,
// except after ErrFenced: then it needs an epoch above Promised(err).
func (k *Store) Failover(ctx context.Context, t FailoverRequest) (Position, error) {
	pos, err := k.takeOver(ctx, t)
	if err == nil {
		return pos, nil
	}
	err = fmt.Errorf("take over journal of %s in epoch %d: %w", t.Tenant, t.Epoch, err)
	for _, c := range []struct {
		is      error
		code    bulkhead.Code
		message string
	}{
		{ErrFenced, bulkhead.CodeFenced, "The tenant has been reassigned with a newer epoch."},
		{ErrBehindLedger, bulkhead.CodeBehindLedger, "The tenant's journal ends before the last receipt that the ledger has committed."},
		{ErrDamaged, bulkhead.CodeLogDamaged, "Too many replicas of the tenant's journal are damaged."},
		{ErrNoQuorum, bulkhead.CodeNoQuorum, "Too few replicas of the tenant's journal can be reached."},
		{ErrLowSpace, bulkhead.CodeLowSpace, "There is no disk space for the tenant's journal."},
		{ErrPoisoned, bulkhead.CodeLogPoisoned, "The disk of this node has failed."},
		{ErrBusy, bulkhead.CodeLogBusy, "The tenant's journal is still in use on this node."},
	} {
		if errors.Is(err, c.is) {
			return Position{}, unavailable(c.code, c.message, err)
		}
	}
	return Position{}, unavailable(bulkhead.CodeFailoverFailed, "The failover of the tenant's journal failed.", err)
}

func (k *Store) takeOver(ctx context.Context, t FailoverRequest) (Position, error) {
	b, err := k.book(t.Tenant)
	if err != nil {
		return Position{}, err
	}
	own, err := b.sealOwn(ctx, t.Epoch)
	if err != nil {
		return Position{}, err
	}
	defer b.leave()
	self := answer{to: command.Replica{Node: k.cfg.Node, DiskID: k.receiver}, pos: own}
	answers, err := k.seal(ctx, t, self)
	defer func() {
		for _, a := range answers {
			if a.link != nil {
				a.link.Close()
			}
		}
	}()
	if err != nil {
		return Position{}, err
	}
	slices.SortStableFunc(answers, func(a, b answer) int {
		switch {
		case k.prefer(a.pos, b.pos):
			return -1
		case k.prefer(b.pos, a.pos):
			return 1
		}
		return 0
	})
	best := answers[0].pos
	if best.Seq < t.MinSeq {
		return Position{}, fmt.Errorf("%w: it ends at record %d, %d is booked", ErrBehindLedger, best.Seq, t.MinSeq)
	}
	if own.Point != best.Point || !own.counts() {
		if err := b.copyFrom(ctx, t.Epoch, own, best, answers); err != nil {
			return Position{}, err
		}
	}
	return b.hand(t.Epoch, best)
}

// sealOwn promises the epoch on this node and returns where its copy ends. After
// success the caller must call leave.
func (b *book) sealOwn(ctx context.Context, epoch bulkhead.Epoch) (Position, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.raise(ctx, epoch); err != nil {
		return Position{}, err
	}
	if b.owned == epoch {
		return Position{}, fmt.Errorf("epoch %d has been taken over before: %w", epoch, &fenced{epoch})
	}
	pos, err := b.position()
	if err == nil {
		b.users++
	}
	return pos, err
}

func (b *book) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.users--; b.users == 0 && b.poison == nil {
		if err := b.shut(); err != nil {
			b.k.log.Warn("close a tenant's copy", zap.String("tenant", string(b.tenant)), zap.Error(err))
		}
	}
}

// answer is a voter's answer to Seal.
type answer struct {
	to   command.Replica
	link *link // nil = this node's own
	pos  Position
	err  error
}

// seal asks all voters at once and returns when a quorum of copies that count has
// promised the epoch. It returns these copies; the caller must close their links.
func (k *Store) seal(ctx context.Context, t FailoverRequest, self answer) (counted []answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	answers := make(chan answer)
	var asking sync.WaitGroup
	defer func() {
		cancel()
		go func() { asking.Wait(); close(answers) }()
		for a := range answers { // came too late
			if a.link != nil {
				a.link.Close()
			}
		}
	}()
	need, asked, damaged, reasons := quorum(len(t.Voters)), 0, 0, []error(nil)
	for _, v := range t.Voters {
		switch {
		case v == self.to:
			asking.Go(func() { answers <- self })
		case v.Node == k.cfg.Node: // a disk that this node had before
			continue
		default:
			asking.Go(func() { answers <- k.sealPeer(ctx, v, t) })
		}
		asked++
	}
	for range asked {
		var a answer
		select {
		case a = <-answers:
		case <-ctx.Done():
			a.err = context.Cause(ctx)
			reasons = append(reasons, a.err)
			return counted, k.noQuorum(need, len(counted), damaged, reasons)
		}
		switch {
		case a.err != nil:
			reasons = append(reasons, a.err)
			if errors.Is(a.err, ErrFenced) {
				return counted, a.err
			}
		case !a.pos.counts():
			damaged++
			reasons = append(reasons, fmt.Errorf("node %s: %w up to record %d", a.to.Node, ErrDamaged, a.pos.Seq))
			if a.link != nil {
				a.link.Close()
			}
		default:
			counted = append(counted, a)
		}
		if len(counted) >= need {
			return counted, nil
		}
	}
	return counted, k.noQuorum(need, len(counted), damaged, reasons)
}

func (k *Store) noQuorum(need, have, damaged int, reasons []error) error {
	is := ErrNoQuorum
	if have+damaged >= need {
		is = ErrDamaged
	}
	text := ""
	for _, r := range reasons {
		text += "; " + r.Error()
	}
	return fmt.Errorf("%w: %d of the %d needed%s", is, have, need, text)
}

// sealPeer seals the copy on another node. It retries until the node answers or
// refuses, or ctx ends.
func (k *Store) sealPeer(ctx context.Context, to command.Replica, t FailoverRequest) answer {
	for {
		l, pos, err := k.dial(ctx, to, t.Tenant, t.Epoch)
		if err == nil {
			return answer{to: to, link: l, pos: pos}
		}
		if errors.Is(err, ErrFenced) || errors.Is(err, ErrWrongDisk) || errors.Is(err, ErrProtocol) || errors.Is(err, ErrPoisoned) {
			return answer{to: to, err: err}
		}
		timer := time.NewTimer(sealRetry)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return answer{to: to, err: err}
		}
	}
}

// copyFrom makes this node's copy equal to best. It tries the sealed copies in turn;
// the chain of hashes shows whether their records are the right ones.
func (b *book) copyFrom(ctx context.Context, epoch bulkhead.Epoch, own, best Position, answers []answer) error {
	var errs []error
	for i, a := range slices.Concat(answers, answers) { // twice: a cut may have emptied the copy
		if a.link == nil {
			continue
		}
		err := error(nil)
		if i >= len(answers) {
			if a.link, a.pos, err = b.k.dial(ctx, a.to, b.tenant, epoch); err != nil {
				errs = append(errs, err)
				continue
			}
		}
		stop := context.AfterFunc(ctx, func() { a.link.Close() })
		err = b.pull(epoch, own, best, a)
		stop()
		a.link.Close() // after an error nobody knows which answer comes next
		if err == nil {
			return nil
		}
		errs = append(errs, err)
		if errors.Is(err, ErrFenced) || ctx.Err() != nil {
			break
		}
		var again error
		if own, again = b.where(epoch); again != nil {
			return errors.Join(append(errs, again)...)
		}
	}
	return errors.Join(errs...)
}

// where returns the end of this node's copy, or ErrFenced if another epoch is promised.
func (b *book) where(epoch bulkhead.Epoch) (Position, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.promise.epoch != epoch {
		return Position{}, &fenced{b.promise.epoch}
	}
	return b.position()
}

// pull cuts this node's copy where it differs from the peer's copy and fetches the
// rest.
func (b *book) pull(epoch bulkhead.Epoch, own, best Position, from answer) error {
	dir, err := b.k.fs.OpenDir(b.k.cfg.Dir(b.tenant), false)
	if err != nil {
		return fmt.Errorf("open the journal's folder: %w", err)
	}
	defer dir.Close()
	w := &walker{dir: dir}
	defer w.Close()
	at, found, err := common(w, own.extent(), from.link, from.pos.extent())
	if err != nil {
		return err
	}
	cut := truncation{from: own.Point, to: at}
	if !found || own.Damaged && at.Seq == 0 {
		cut.to, cut.reset = from.pos.Base, true
	}
	b.k.log.Info("copy a tenant's journal", zap.String("tenant", string(b.tenant)), zap.String("node", from.to.Node),
		zap.Uint64("from", cut.to.Seq), zap.Uint64("to", best.Seq))
	if cut.reset || own.Damaged || own.Point != at {
		behind := func(p Point) (run, error) { return w.behind(p, own.Seq) }
		if _, err := keepTail(dir, b.k.cfg.Node, cut, w.lastPoint, behind); err != nil {
			return err
		}
		if err := b.cutOwn(epoch, cut); err != nil {
			return err
		}
	}
	is, err := b.where(epoch)
	for head := is.Point; err == nil && head != best.Point; {
		r, err := from.link.fetch(head)
		if err != nil {
			return err
		}
		if len(r.data) == 0 {
			return fmt.Errorf("node %s: its copy ends at record %d, not %d: %w", from.to.Node, head.Seq, best.Seq, ErrPosition)
		}
		if head, err = b.appendOwn(epoch, r); err != nil {
			return err
		}
	}
	return err
}

func (b *book) cutOwn(epoch bulkhead.Epoch, t truncation) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.promise.epoch != epoch {
		return &fenced{b.promise.epoch}
	}
	return b.cut(t)
}

func (b *book) appendOwn(epoch bulkhead.Epoch, r run) (Point, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.promise.epoch != epoch {
		return Point{}, &fenced{b.promise.epoch}
	}
	if err := b.open(); err != nil {
		return Point{}, b.note(err)
	}
	if err := b.note(b.j.append(r, epoch)); err != nil {
		return Point{}, err
	}
	return b.j.head, nil
}

// hand leaves the copy to the worker of the new epoch. The keeper does not touch the
// copy until a newer epoch is promised.
func (b *book) hand(epoch bulkhead.Epoch, best Position) (Position, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.promise.epoch != epoch {
		return Position{}, &fenced{b.promise.epoch}
	}
	if err := b.whole(best.Seq); err != nil {
		return Position{}, err
	}
	pos, err := b.position()
	if err != nil {
		return Position{}, err
	}
	if pos.Point != best.Point {
		return Position{}, fmt.Errorf("%w: the copy became another history", ErrDamaged)
	}
	if err := b.shut(); err != nil {
		return Position{}, b.spoil(err)
	}
	b.owned = epoch
	b.ownMu.Lock()
	defer b.ownMu.Unlock()
	b.free, b.taken = epoch, pos
	return pos, nil
}
