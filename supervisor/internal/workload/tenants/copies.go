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

// Replication keeps copies of the tenants' journals on other nodes. Its methods
// may be called concurrently.
type Replication interface {
	// Replicated reports whether copies of the tenant's journal are kept. If not,
	// Failover and Own are not called.
	Replicated(tenant bulkhead.TenantID) bool
	// Failover makes the copy of the journal on this node the current one. From then on
	// no earlier epoch gets its records acknowledged. When Failover returns nil, the
	// worker may use the journal's files. The error is *Overtaken if a copy knows a
	// newer epoch.
	Failover(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) error
	// Replicate sends what the worker writes to the copies and acknowledges it to the worker
	// (see control.ReadChunk). It returns nil when the connection ends. It also returns
	// when ctx ends, or with an error if the worker must end because a newer epoch has
	// begun.
	Replicate(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch, pieces net.Conn) error
	// Forget closes this node's copy and refuses further data of epoch and of older
	// ones. The caller must have ended the tenant's worker, and deletes the files
	// afterwards. Forget may be repeated.
	Forget(tenant bulkhead.TenantID, epoch bulkhead.Epoch) error
}

// EpochSupersededError means that a copy of the journal has already promised the epoch that was
// begun, or a newer one. If an older state was restored, Promised may be above every
// epoch that the state knows. Then only an epoch above Promised can continue the
// journal.
type EpochSupersededError struct {
	Promised bulkhead.Epoch
	Err      error
}

func (o *EpochSupersededError) Unwrap() error { return o.Err }

func (o *EpochSupersededError) Error() string {
	return fmt.Sprintf("epoch %d is promised: %v", o.Promised, o.Err)
}

// takeOver prepares the journal's copies for the epoch and starts to send them what the
// worker writes. It reports whether the journal has copies.
func (w *worker) takeOver(ctx context.Context, epoch bulkhead.Epoch) (bool, error) {
	copies := w.env.cfg.Replication
	if copies == nil || !copies.Replicated(w.id) {
		return false, nil
	}
	if err := copies.Failover(ctx, w.id, epoch); err != nil {
		return false, fmt.Errorf("take over the journal: %w", err)
	}
	w.helpers.Go(func() {
		err := copies.Replicate(w.lifetime, w.id, epoch, w.ch.replica)
		w.ch.replica.Close()
		switch {
		case w.lifetime.Err() != nil:
			return
		case err != nil && !errors.Is(err, io.EOF):
			w.fail(fmt.Errorf("keep copies of the journal: %w", err))
			return
		}
		// The worker closed the connection: it is ending, or has to because it cannot keep up.
		select {
		case <-w.lifetime.Done():
		case <-w.process.Done():
		case <-time.After(w.silence()):
			w.fail(errors.New("worker has stopped feeding the copies of its journal"))
		}
	})
	return true, nil
}

// silence returns how long the worker may run after it stopped writing to the copies. A
// draining worker closes its journal before it reports that it has drained.
func (w *worker) silence() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.want.drain {
		return max(time.Until(w.want.by), 0) + exitSlack
	}
	return exitSlack
}
