package erasure

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Cluster reads and changes the replicated state. Implementations must be safe for concurrent use.
type Cluster interface {
	// Propose commits a command and returns the state machine's result. If the error is not a rejection by
	// the state machine, the command may have been applied.
	Propose(ctx context.Context, cmd command.Command) (any, error)
	// State returns the applied state.
	State() *state.State
}

// Watcher signals changes of the replicated state.
type Watcher interface {
	// Watch returns a channel that receives a value after changes of the replicated state, and a function that ends
	// the watch.
	Watch() (changed <-chan struct{}, stop func())
}

// AuditRecorder appends events to audit logs.
type AuditRecorder interface {
	// Record returns nil once the event is committed.
	Record(ctx context.Context, log string, e audit.Event) error
}

// Shares is this node's store of key shares; see shares.Store. A key share is a per-tenant secret without which
// the tenant's data cannot be decrypted.
type Shares interface {
	// Destroy makes the tenant's key share unreadable in memory and on disk, and durably stores a tombstone (a
	// record of the destruction). It does so even if the share is not on this node, to keep it from arriving later.
	Destroy(tenant bulkhead.TenantID, id []byte) error
	// Destroyed reports whether this node has the key share's tombstone, and when the share was destroyed. It does
	// no I/O.
	Destroyed(tenant bulkhead.TenantID, id []byte) (time.Time, bool)
}

// Tenants stops the workers and deletes the files of this node; see tenants.Manager.
// Both methods are idempotent.
type Tenants interface {
	// Drain stops the tenant's worker without losing receipts. When it returns nil, no process of the tenant
	// is running on this node, and all receipts signed on this node are in the ledger. It may start a worker once
	// to commit earlier receipts.
	Drain(ctx context.Context, tenant bulkhead.TenantID) error
	// EraseFiles kills the tenant's worker and durably deletes the tenant's journal, request log and replicas
	// from this node's disk. When it returns nil, no process of the tenant is running on this node and none
	// can start.
	EraseFiles(ctx context.Context, tenant bulkhead.TenantID) error
}

// Snapshots rewrites this node's Raft log and snapshots.
type Snapshots interface {
	// Purge returns nil once log and snapshots contain nothing older than the replicated state at the time of the
	// call.
	Purge(ctx context.Context) error
}

// Actions of the audit events that this package records.
const (
	ActionErased   = "tenant.erased"   // a step of a tenant's erasure was performed
	ActionRestored = "tenant.restored" // a backup has restored a tenant whose data was destroyed
)

const (
	// reasonErasedAgainAfterRestore is the reason given for erasing a tenant again after a backup has restored it.
	reasonErasedAgainAfterRestore = "restored from a backup after its erasure"

	auditTimeout   = 10 * time.Second // maximum time to commit an audit event
	proposeTimeout = 20 * time.Second
	// Maximum time between two checks of the erasures' progress, in case nothing signals a change.
	reconcileInterval         = time.Second
	minPauseBetweenReconciles = 100 * time.Millisecond // limits the rate of reconciliation in a busy cluster
)

// erasureStepOrder lists the steps of an erasure in order.
var erasureStepOrder = []string{
	command.StepDrain, command.StepExport, command.StepRetain, command.StepShred,
	command.StepDeleteState, command.StepSnapshots, command.StepCertify, command.StepDone,
}

// inProgress reports whether an erasure has not finished yet.
func inProgress(erasure *command.Erasure) bool { return erasure.Step != command.StepDone }

// stepIndex returns the position of a step in erasureStepOrder, or -1 if the step is unknown.
func stepIndex(step string) int { return slices.Index(erasureStepOrder, step) }

// hasTombstone reports whether this node has a tombstone (a record of destruction) for the key share. It returns
// false for an empty ID.
func hasTombstone(s Shares, tenant bulkhead.TenantID, id []byte) bool {
	if len(id) == 0 {
		return false
	}
	_, ok := s.Destroyed(tenant, id)
	return ok
}

func isConfirmedBy(erasure *command.Erasure, step, node string) bool {
	for _, c := range erasure.Confirmed {
		if c.Step == step && c.Node == node {
			return true
		}
	}
	return false
}

// isStateConflict reports whether err means that the erasure has changed or cannot advance yet. Such an
// error is expected, and the next reconciliation handles the new state.
func isStateConflict(err error) bool {
	var e *bulkhead.Error
	return errors.As(err, &e) && (e.Kind == bulkhead.Conflict || e.Kind == bulkhead.NotFound)
}

// reconcileOnChange calls reconcile after every change of the replicated state and at least every
// reconcileInterval, until ctx is canceled. It pauses for minPauseBetweenReconciles between calls.
func reconcileOnChange(ctx context.Context, w Watcher, reconcile func(context.Context)) {
	changed, stop := w.Watch()
	defer stop()
	tick := time.NewTicker(reconcileInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		reconcile(ctx)
		gap := time.NewTimer(minPauseBetweenReconciles)
		select {
		case <-gap.C:
		case <-ctx.Done():
			gap.Stop()
			return
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// recordEvent appends an event to an audit log, with a timeout. It does nothing if recorder is nil.
func recordEvent(ctx context.Context, recorder AuditRecorder, log string, e audit.Event) error {
	if recorder == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	return recorder.Record(ctx, log, e)
}

func propose(ctx context.Context, c Cluster, cmd command.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := c.Propose(ctx, cmd)
	return err
}
