package erasure

import (
	"context"
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Cluster is the replicated state. Methods may be called concurrently.
type Cluster interface {
	// Propose commits a command under a new id and returns the state machine's result.
	// Unless the error is a refusal, the command may have been applied.
	Propose(ctx context.Context, cmd command.Command) (any, error)
	// State returns the applied state.
	State() *state.State
}

// Watcher signals changes of the state.
type Watcher interface {
	// Watch returns a channel that receives a value after changes of the state, and a
	// function that ends the watch.
	Watch() (changed <-chan struct{}, stop func())
}

// AuditRecorder is the audit trail.
type AuditRecorder interface {
	// Record returns nil once the event is committed.
	Record(ctx context.Context, log string, e audit.Event) error
}

// Shares are this node's key shares; see shares.Store.
type Shares interface {
	// Destroy makes the tenant's share unreadable in memory and on disk, and durably
	// stores a tombstone. It does so even if the share is not on this node, to keep it
	// from arriving later.
	Destroy(tenant bulkhead.TenantID, id []byte) error
	// Destroyed reports whether this node has the share's tombstone, and when the share
	// was destroyed. It does no I/O.
	Destroyed(tenant bulkhead.TenantID, id []byte) (time.Time, bool)
}

// Tenants stops the workers and deletes the files of this node; see tenants.Manager.
// Both methods are idempotent.
type Tenants interface {
	// Drain stops the tenant's worker without losing receipts. When it returns nil, no
	// process of the tenant runs on this node, and all receipts signed here are in the
	// ledger. It may start a worker once to book earlier receipts.
	Drain(ctx context.Context, tenant bulkhead.TenantID) error
	// EraseFiles kills the tenant's worker and durably deletes the tenant's journal,
	// logbook and copies from this node's disk. When it returns nil, no process of the
	// tenant is left on this node and none can start.
	EraseFiles(ctx context.Context, tenant bulkhead.TenantID) error
}

// Snapshots rewrites this node's Raft log and snapshots.
type Snapshots interface {
	// Purge returns nil once log and snapshots contain nothing older than the state at
	// the time of the call.
	Purge(ctx context.Context) error
}

// Actions that this package writes to the audit trail, as package trail lists
// them.
const (
	ActionErased   = "tenant.erased"   // a step of an erasure
	ActionRestored = "tenant.restored" // a backup brought back a tenant whose data is destroyed
)

const (
	// restoredReason is the reason of a plan for a tenant that came back.
	restoredReason = "restored from a backup after its erasure"

	recordFor  = 10 * time.Second // for an event to be committed
	proposeFor = 20 * time.Second
	lookEvery  = time.Second            // a notice must not be the only way
	lookGap    = 100 * time.Millisecond // between two looks, however busy the cluster
)

// running reports whether a plan is not over.
func running(p *command.Erasure) bool { return p.Step != command.StepDone }

// order returns the position of a step in the plan, -1 if the step is unknown.
func order(step string) int {
	for i, s := range [...]string{
		command.StepDrain, command.StepExport, command.StepRetain, command.StepShred,
		command.StepDeleteState, command.StepSnapshots, command.StepCertify, command.StepDone,
	} {
		if s == step {
			return i
		}
	}
	return -1
}

// destroyed reports whether this node has a share's tombstone. There is none for
// a tenant that never had a share.
func destroyed(s Shares, tenant bulkhead.TenantID, id []byte) bool {
	if len(id) == 0 {
		return false
	}
	_, yes := s.Destroyed(tenant, id)
	return yes
}

func confirmed(p *command.Erasure, step, node string) bool {
	for _, c := range p.Confirmed {
		if c.Step == step && c.Node == node {
			return true
		}
	}
	return false
}

// members returns the nodes that must confirm a step.
func members(v *state.View, self string) []string {
	if _, clustered := v.Cluster(); !clustered {
		return []string{self}
	}
	var out []string
	for _, n := range v.Nodes() {
		out = append(out, n.ID)
	}
	return out
}

// settled reports whether err means that the plan has changed or cannot advance yet.
// The next look at the state shows which.
func settled(err error) bool {
	var e *bulkhead.Error
	return errors.As(err, &e) && (e.Kind == bulkhead.Conflict || e.Kind == bulkhead.NotFound)
}

// watch calls look whenever the state has changed and every second, with a gap
// between two calls, until the context ends.
func watch(ctx context.Context, w Watcher, look func(context.Context)) {
	changed, stop := w.Watch()
	defer stop()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		look(ctx)
		gap := time.NewTimer(lookGap)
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

// record records an event in the trail, with a timeout. It does nothing if t is nil.
func record(ctx context.Context, t AuditRecorder, log string, e audit.Event) error {
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recordFor)
	defer cancel()
	return t.Record(ctx, log, e)
}

func propose(ctx context.Context, c Cluster, cmd command.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeFor)
	defer cancel()
	_, err := c.Propose(ctx, cmd)
	return err
}
