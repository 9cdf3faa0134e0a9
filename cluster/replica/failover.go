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

// FailoverRequest holds the arguments of Store.Failover.
type FailoverRequest struct {
	Tenant bulkhead.TenantID
	Epoch  bulkhead.Epoch    // the new epoch that Raft assigned to this node
	Voters []command.Replica // voters of the journal at that epoch
	MinSeq uint64            // sequence number of the last record committed for billing; the journal must contain it
}

const (
	fenceQuorumTimeout = 5 * time.Second        // time limit for a quorum of replicas to promise to reject older epochs
	fenceRetryDelay    = 200 * time.Millisecond // pause between attempts to reach a node
)

// Failover takes over a tenant's journal on this node. It makes a quorum of the voting replicas reject older
// epochs (it seals them), chooses the most advanced replica and makes this node's replica equal to it. When it
// succeeds, no record of an older epoch can be acknowledged anymore, and this node's journal contains every
// acknowledged record. The worker of the new epoch may then start and write to the journal.
//
// The error is a *bulkhead.Error of kind Unavailable; see ErrNoQuorum and the errors after it for
// most of the codes. Failover may be retried with the same epoch, except after ErrFenced, when it
// needs an epoch above PromisedEpoch(err).
func (st *Store) Failover(ctx context.Context, req FailoverRequest) (Position, error) {
	pos, err := st.failover(ctx, req)
	if err == nil {
		return pos, nil
	}
	err = fmt.Errorf("fail over journal of %s in epoch %d: %w", req.Tenant, req.Epoch, err)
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
			return Position{}, unavailableError(c.code, c.message, err)
		}
	}
	return Position{}, unavailableError(bulkhead.CodeFailoverFailed, "The failover of the tenant's journal failed.", err)
}

func (st *Store) failover(ctx context.Context, req FailoverRequest) (Position, error) {
	tr, err := st.replicaFor(req.Tenant)
	if err != nil {
		return Position{}, err
	}
	local, err := tr.fenceLocalReplica(ctx, req.Epoch)
	if err != nil {
		return Position{}, err
	}
	defer tr.release()

	self := fenceResult{voter: command.Replica{Node: st.cfg.Node, DiskID: st.diskID}, pos: local}
	results, err := st.fenceQuorum(ctx, req, self)
	defer func() {
		for _, result := range results {
			if result.conn != nil {
				result.conn.Close()
			}
		}
	}()
	if err != nil {
		return Position{}, err
	}

	slices.SortStableFunc(results, func(result, tr fenceResult) int {
		switch {
		case st.prefersReplica(result.pos, tr.pos):
			return -1
		case st.prefersReplica(tr.pos, result.pos):
			return 1
		}
		return 0
	})
	best := results[0].pos
	if best.Seq < req.MinSeq {
		return Position{}, fmt.Errorf("%w: it ends at record %d, but the ledger has record %d", ErrBehindLedger, best.Seq, req.MinSeq)
	}
	if local.Point != best.Point || !local.countsTowardQuorum() {
		if err := tr.catchUp(ctx, req.Epoch, local, best, results); err != nil {
			return Position{}, err
		}
	}
	return tr.handOverToWorker(req.Epoch, best)
}

// fenceLocalReplica makes this node's replica reject all epochs older than epoch and returns the local replica's
// position. After success, the caller must call release.
func (tr *tenantReplica) fenceLocalReplica(ctx context.Context, epoch bulkhead.Epoch) (Position, error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if err := tr.rejectEpochsBefore(ctx, epoch); err != nil {
		return Position{}, err
	}
	if tr.localWriterEpoch == epoch {
		return Position{}, fmt.Errorf("failover to epoch %d has already completed: %w", epoch, &fencedError{epoch})
	}
	pos, err := tr.position()
	if err == nil {
		tr.useCount++
	}
	return pos, err
}

// release ends a failover's use of the replica, which fenceLocalReplica registered. The replica's files are closed
// when no user is left.
func (tr *tenantReplica) release() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.useCount--
	if tr.useCount == 0 && tr.fatalDiskErr == nil {
		if err := tr.close(); err != nil {
			tr.store.log.Warn("failed to close journal replica", zap.String("tenant", string(tr.tenant)), zap.Error(err))
		}
	}
}

// fenceResult is a voter's response to Seal, the request to reject older epochs and report where its replica ends.
type fenceResult struct {
	voter command.Replica
	conn  *peerConn // nil for this node's own replica
	pos   Position
	err   error
}

// fenceQuorum asks all voters concurrently to reject older epochs, and returns as soon as a quorum of healthy
// replicas has agreed. It returns their results; the caller must close the connections.
func (st *Store) fenceQuorum(ctx context.Context, req FailoverRequest, self fenceResult) (counted []fenceResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, fenceQuorumTimeout)
	results := make(chan fenceResult)
	var requests sync.WaitGroup
	defer func() {
		cancel()
		go func() { requests.Wait(); close(results) }()
		for result := range results { // Close the connections of voters that responded too late.
			if result.conn != nil {
				result.conn.Close()
			}
		}
	}()
	need := quorumSize(len(req.Voters))
	asked := 0
	for _, v := range req.Voters {
		switch {
		case v == self.voter:
			requests.Go(func() { results <- self })
		case v.Node == st.cfg.Node: // This voter's replica was on a disk that this node no longer has.
			continue
		default:
			requests.Go(func() { results <- st.fencePeerReplica(ctx, v, req) })
		}
		asked++
	}

	damaged := 0
	var reasons []error
	for range asked {
		var result fenceResult
		select {
		case result = <-results:
		case <-ctx.Done():
			result.err = context.Cause(ctx)
			reasons = append(reasons, result.err)
			return counted, st.quorumError(need, len(counted), damaged, reasons)
		}
		switch {
		case result.err != nil:
			reasons = append(reasons, result.err)
			if errors.Is(result.err, ErrFenced) {
				return counted, result.err
			}
		case !result.pos.countsTowardQuorum():
			damaged++
			reasons = append(reasons, fmt.Errorf("node %s: %w up to record %d", result.voter.Node, ErrDamaged, result.pos.Seq))
			if result.conn != nil {
				result.conn.Close()
			}
		default:
			counted = append(counted, result)
		}
		if len(counted) >= need {
			return counted, nil
		}
	}
	return counted, st.quorumError(need, len(counted), damaged, reasons)
}

// quorumError returns the error for a failover in which too few healthy replicas accepted the new epoch. It
// wraps ErrDamaged if the damaged replicas would have completed the quorum, and ErrNoQuorum otherwise.
func (st *Store) quorumError(need, have, damaged int, reasons []error) error {
	cause := ErrNoQuorum
	if have+damaged >= need {
		cause = ErrDamaged
	}
	text := ""
	for _, reason := range reasons {
		text += "; " + reason.Error()
	}
	return fmt.Errorf("%w: %d of the %d needed%s", cause, have, need, text)
}

// fencePeerReplica makes the replica on another node reject epochs older than req.Epoch. It retries until it
// succeeds, fails permanently, or ctx ends.
func (st *Store) fencePeerReplica(ctx context.Context, to command.Replica, req FailoverRequest) fenceResult {
	for {
		conn, pos, err := st.dial(ctx, to, req.Tenant, req.Epoch)
		if err == nil {
			return fenceResult{voter: to, conn: conn, pos: pos}
		}
		if errors.Is(err, ErrFenced) || errors.Is(err, ErrWrongDisk) || errors.Is(err, ErrProtocol) || errors.Is(err, ErrPoisoned) {
			return fenceResult{voter: to, err: err}
		}
		timer := time.NewTimer(fenceRetryDelay)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return fenceResult{voter: to, err: err}
		}
	}
}

// catchUp makes this node's replica end at best, the position of the most advanced replica. It tries to copy
// from the peers in results in turn, and the hash chain verifies that their records are the right ones.
func (tr *tenantReplica) catchUp(ctx context.Context, epoch bulkhead.Epoch, local, best Position, results []fenceResult) error {
	var errs []error
	// Try every peer twice, because a failed truncation in the first pass may have emptied the local replica,
	// which then has to be copied again.
	for i, result := range slices.Concat(results, results) {
		if result.conn == nil {
			continue
		}
		var err error
		if i >= len(results) {
			if result.conn, result.pos, err = tr.store.dial(ctx, result.voter, tr.tenant, epoch); err != nil {
				errs = append(errs, err)
				continue
			}
		}
		stop := context.AfterFunc(ctx, func() { result.conn.Close() })
		err = tr.pullFromPeer(epoch, local, best, result)
		stop()
		result.conn.Close() // After an error, responses may no longer match their requests.
		if err == nil {
			return nil
		}
		errs = append(errs, err)
		if errors.Is(err, ErrFenced) || ctx.Err() != nil {
			break
		}
		var posErr error
		if local, posErr = tr.positionUnlessFenced(epoch); posErr != nil {
			return errors.Join(append(errs, posErr)...)
		}
	}
	return errors.Join(errs...)
}

// positionUnlessFenced returns the local replica's position, or ErrFenced if the replica has since moved to
// another epoch.
func (tr *tenantReplica) positionUnlessFenced(epoch bulkhead.Epoch) (Position, error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.promise.epoch != epoch {
		return Position{}, &fencedError{tr.promise.epoch}
	}
	return tr.position()
}

// pullFromPeer truncates the local replica where it diverges from the peer's replica and fetches the
// missing records, up to best.
func (tr *tenantReplica) pullFromPeer(epoch bulkhead.Epoch, local, best Position, from fenceResult) error {
	dir, err := tr.store.fs.OpenDir(tr.store.cfg.Dir(tr.tenant), false)
	if err != nil {
		return fmt.Errorf("open journal directory: %w", err)
	}
	defer dir.Close()
	cur := &cursor{dir: dir}
	defer cur.Close()
	at, found, err := findCommonPoint(cur, local.extent(), from.conn, from.pos.extent())
	if err != nil {
		return err
	}
	t := truncation{from: local.Point, to: at}
	nothingSalvageable := local.Damaged && at.Seq == 0
	if !found || nothingSalvageable {
		t.to, t.removeAll = from.pos.Base, true
	}
	tr.store.log.Info("fetching journal from another replica", zap.String("tenant", string(tr.tenant)), zap.String("node", from.voter.Node),
		zap.Uint64("from", t.to.Seq), zap.Uint64("to", best.Seq))
	if t.removeAll || local.Damaged || local.Point != at {
		fetchLocal := func(p Point) (chunk, error) { return cur.readAfter(p, local.Seq) }
		if _, err := saveTruncatedSuffix(dir, tr.store.cfg.Node, t, cur.lastBatchBoundaryAtOrBefore, fetchLocal); err != nil {
			return err
		}
		if err := tr.truncateLocal(epoch, t); err != nil {
			return err
		}
	}

	pos, err := tr.positionUnlessFenced(epoch)
	for head := pos.Point; err == nil && head != best.Point; {
		fetched, err := from.conn.fetch(head)
		if err != nil {
			return err
		}
		if len(fetched.data) == 0 {
			return fmt.Errorf("node %s: replica ends at record %d, not %d: %w", from.voter.Node, head.Seq, best.Seq, ErrPosition)
		}
		if head, err = tr.appendLocal(epoch, fetched); err != nil {
			return err
		}
	}
	return err
}

func (tr *tenantReplica) truncateLocal(epoch bulkhead.Epoch, t truncation) error {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.promise.epoch != epoch {
		return &fencedError{tr.promise.epoch}
	}
	return tr.truncate(t)
}

func (tr *tenantReplica) appendLocal(epoch bulkhead.Epoch, fetched chunk) (Point, error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.promise.epoch != epoch {
		return Point{}, &fencedError{tr.promise.epoch}
	}
	if err := tr.open(); err != nil {
		return Point{}, tr.recordError(err)
	}
	if err := tr.recordError(tr.journal.append(fetched, epoch)); err != nil {
		return Point{}, err
	}
	return tr.journal.head, nil
}

// handOverToWorker passes the replica to the worker of the new epoch. The store does not modify it again until
// a newer epoch begins.
func (tr *tenantReplica) handOverToWorker(epoch bulkhead.Epoch, best Position) (Position, error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.promise.epoch != epoch {
		return Position{}, &fencedError{tr.promise.epoch}
	}
	if err := tr.markRepaired(best.Seq); err != nil {
		return Position{}, err
	}
	pos, err := tr.position()
	if err != nil {
		return Position{}, err
	}
	if pos.Point != best.Point {
		return Position{}, fmt.Errorf("%w: the local replica diverged during the failover", ErrDamaged)
	}
	if err := tr.close(); err != nil {
		return Position{}, tr.disableUntilRestart(err)
	}
	tr.localWriterEpoch = epoch
	tr.ownerMu.Lock()
	defer tr.ownerMu.Unlock()
	tr.failoverCompletedEpoch, tr.failoverPos = epoch, pos
	return pos, nil
}
