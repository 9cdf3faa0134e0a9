package tenants

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Replication replicates the tenants' journals to other nodes. It must be safe for concurrent use.
type Replication interface {
	// Replicated reports whether the tenant's journal is replicated. If not, Failover and Replicate are
	// not called for the process that is starting.
	Replicated(tenant bulkhead.TenantID) bool
	// Failover brings this node's replica of the journal up to date and fences earlier epochs, whose
	// records are no longer acknowledged. When it returns nil, the worker may use the journal's files.
	// The error is an *EpochSupersededError if a replica has already promised a newer epoch.
	Failover(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) error
	// Replicate sends the worker's writes from workerConn to the replicas and acknowledges them; see
	// control.ReadChunk. It returns nil when the connection is closed. It also returns when ctx ends, or
	// with an error if the worker must exit because a newer epoch has begun.
	Replicate(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch, workerConn net.Conn) error
	// Forget closes this node's replica and refuses further data of epoch and of older epochs. The caller
	// must stop the tenant's worker before, and delete the files afterwards. Forget is idempotent.
	Forget(tenant bulkhead.TenantID, epoch bulkhead.Epoch) error
}

// EpochSupersededError means that a replica of the journal has already promised the epoch (fencing number) that was
// begun, or a newer one. After an older state was restored, Promised may exceed every epoch in the
// state. Only an epoch above Promised can continue the journal.
type EpochSupersededError struct {
	Promised bulkhead.Epoch
	Err      error
}

func (e *EpochSupersededError) Unwrap() error { return e.Err }

func (e *EpochSupersededError) Error() string {
	return fmt.Sprintf("epoch %d is promised: %v", e.Promised, e.Err)
}

// startReplication fails the journal over to this node and starts to replicate the worker's writes. It
// reports whether the journal is replicated.
func (w *worker) startReplication(ctx context.Context, epoch bulkhead.Epoch) (bool, error) {
	replication := w.env.cfg.Replication
	if !replication.Replicated(w.id) {
		return false, nil
	}
	if err := replication.Failover(ctx, w.id, epoch); err != nil {
		return false, fmt.Errorf("fail over the journal: %w", err)
	}
	w.tasks.Go(func() { w.replicate(epoch) })
	return true, nil
}

// replicate replicates the worker's writes. If replication stops while the worker is still running, it ends the worker.
func (w *worker) replicate(epoch bulkhead.Epoch) {
	err := w.env.cfg.Replication.Replicate(w.lifetime, w.id, epoch, w.conns.replica)
	w.conns.replica.Close()
	if w.lifetime.Err() != nil {
		return
	}
	if err != nil && !errors.Is(err, io.EOF) {
		w.fail(fmt.Errorf("replicate the journal: %w", err))
		return
	}

	// The worker closed the connection, because it is exiting or could not keep up. A draining worker
	// closes its journal before it reports that it has drained, so it gets the rest of its time.
	grace := workerExitGracePeriod
	if drain := w.requestedDrain(); drain != nil {
		grace += max(time.Until(drain.deadline), 0)
	}
	select {
	case <-w.lifetime.Done():
	case <-w.process.Done():
	case <-time.After(grace):
		w.fail(errors.New("worker has stopped replicating its journal"))
	}
}
