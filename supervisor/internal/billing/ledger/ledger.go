package ledger

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Cluster is the part of the Raft cluster that the ledger uses.
type Cluster interface {
	// Propose commits a command and returns the state machine's result.
	Propose(ctx context.Context, cmd command.Command) (any, error)
	// State returns the replicated state that this node has applied.
	State() *state.State
}

// ErrRejected means that a worker's batch of receipts can never be committed, because its signature,
// worker generation (epoch), sequence numbers or content are invalid. Retrying does not help.
var ErrRejected = errors.New("receipts refused")

// Retry timing for submitting a batch of receipts to Raft while the cluster is unavailable.
const (
	minBackoff      = 50 * time.Millisecond
	maxBackoff      = 2 * time.Second
	proposalTimeout = 10 * time.Second // a usage batch that Raft has not committed within this time is submitted again
)

// Archive reads the usage of past days that has been moved from the cluster state into files. Package archive
// implements it.
type Archive interface {
	Rows(c *command.ArchiveUsage, names []string, fn func(r *state.UsageRow)) error
}

// The rate limit for the batches of receipts from one tenant's worker. All tenants share the Raft log,
// so a compromised worker must not be able to fill it.
const (
	maxUsageBatchBytesPerSecond = 512 << 10 // per tenant; enough for the hashes of 16,000 receipts per second
	minRateLimitedBatchBytes    = 16 << 10  // the rate limit counts a smaller batch as this many bytes
)

// Ledger commits receipt batches to the cluster state and builds usage reports. Its methods may be
// called concurrently; its exported fields must be set before the first call.
type Ledger struct {
	cluster Cluster
	// Archive provides the usage of past days that has been moved into files. It is required once any day has
	// been archived.
	Archive Archive
	// OnCommit, if not nil, is called with every batch that Commit has committed.
	OnCommit func(*receipt.Batch)
}

// NewLedger returns a Ledger that stores its data in c.
func NewLedger(c Cluster) *Ledger { return &Ledger{cluster: c} }

// Commit adds a signed batch of receipts to the ledger. It returns the sequence number of the last
// journal record of the tenant that the ledger now covers.
//
// While the cluster is unavailable or the outcome of a proposal is unknown, Commit proposes the same
// batch again. To enforce the per-tenant rate limit, it takes a minimum time that grows with the
// size of the batch. The error wraps ErrRejected or ctx.Err().
func (l *Ledger) Commit(ctx context.Context, tenant bulkhead.TenantID, raw []byte) (appliedSeq uint64, err error) {
	batch, err := l.verifyBatch(tenant, raw)
	if err != nil {
		return 0, err
	}
	rateLimitDelay := time.After(time.Duration(max(len(raw), minRateLimitedBatchBytes)) * time.Second / maxUsageBatchBytesPerSecond)
	defer func() {
		if err == nil && l.OnCommit != nil {
			l.OnCommit(batch)
		}
		select {
		case <-rateLimitDelay:
		case <-ctx.Done():
		}
	}()
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		seq, err := l.propose(ctx, tenant, raw)
		if err == nil && seq >= batch.To {
			return seq, nil
		}
		if err == nil {
			err = fmt.Errorf("internal error: committed up to record %d instead of %d", seq, batch.To)
		}
		if errors.Is(err, ErrRejected) {
			return 0, err
		}
		// The proposal may have succeeded although its response was lost. In that case there is
		// nothing to retry, even if the cluster accepts no more proposals.
		if t, ok := l.cluster.State().View().Tenant(tenant); ok && t.Epoch == batch.Epoch && t.AppliedSeq >= batch.To {
			return t.AppliedSeq, nil
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("commit records %d to %d of %s: %w (last error: %w)", batch.From, batch.To, tenant, ctx.Err(), err)
		case <-time.After(backoff):
		}
	}
}

// verifyBatch checks the signature, tenant, epoch and sequence numbers of a batch against the local
// state, so that an invalid batch never takes up space in the Raft log.
func (l *Ledger) verifyBatch(tenant bulkhead.TenantID, raw []byte) (*receipt.Batch, error) {
	t, ok := l.cluster.State().View().Tenant(tenant)
	if !ok {
		return nil, fmt.Errorf("%w: no tenant %s", ErrRejected, tenant)
	}
	batch, err := receipt.VerifyBatch(raw, t.PublicKey)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrRejected, err)
	case batch.Tenant != tenant:
		return nil, fmt.Errorf("%w: batch of tenant %s came from %s", ErrRejected, batch.Tenant, tenant)
	case batch.Epoch != t.Epoch:
		return nil, fmt.Errorf("%w: batch of epoch %d in epoch %d", ErrRejected, batch.Epoch, t.Epoch)
	case batch.From > t.AppliedSeq+1:
		return nil, fmt.Errorf("%w: batch begins at record %d, the ledger ends at %d", ErrRejected, batch.From, t.AppliedSeq)
	}
	return batch, nil
}

func (l *Ledger) propose(ctx context.Context, tenant bulkhead.TenantID, raw []byte) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, proposalTimeout)
	defer cancel()
	result, err := l.cluster.Propose(ctx, &command.CommitReceipts{Tenant: tenant, Batch: raw})
	if err != nil {
		if isPermanent(err) {
			return 0, fmt.Errorf("%w: %w", ErrRejected, err)
		}
		return 0, err
	}
	committed, ok := result.(state.CommitResult)
	if !ok {
		return 0, fmt.Errorf("%w: internal error: result %T", ErrRejected, result)
	}
	return committed.AppliedSeq, nil
}

// isPermanent reports whether err is a rejection by the state machine, which a retry would only
// repeat, as opposed to a transient failure.
func isPermanent(err error) bool {
	if errors.Is(err, state.ErrTooLarge) {
		return true
	}
	var e *bulkhead.Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.Kind {
	case bulkhead.InvalidRequest, bulkhead.NotFound, bulkhead.Conflict, bulkhead.TooLarge, bulkhead.PermissionDenied:
		return true
	}
	return false
}
