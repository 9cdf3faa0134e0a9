package erasure

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

// AgentConfig configures an Agent. All fields except Audit, Now and Log are required.
type AgentConfig struct {
	Node      string // ID of the local node
	Cluster   Cluster
	Watch     Watcher
	Shares    Shares
	Tenants   Tenants
	Snapshots Snapshots
	Audit     AuditRecorder    // nil disables audit records
	Now       func() time.Time // defaults to time.Now; used only to measure intervals
	Log       *zap.Logger      // nil disables logging
}

// Agent performs this node's part of erasing a tenant: it stops the tenant's worker, destroys the node's copy of
// the tenant's key share, deletes the tenant's files, and confirms each step to the cluster.
type Agent struct {
	cfg AgentConfig

	// These two fields track the scans for erased tenants that a backup has restored (see eraseRestoredTenants).
	// They are used only by the goroutine of Run.
	lastRestoredTenantScanAt   time.Time // time of the last scan for restored tenants
	raftRestoreCountAtLastScan uint64    // how many Raft snapshots had been restored when the last scan succeeded

	mu            sync.Mutex
	retryAtByTask map[string]time.Time // by task name: when a failed task is attempted again
}

const (
	maxConcurrentTasks         = 4               // maximum number of tenants that are processed concurrently
	taskTimeout                = 5 * time.Minute // only guards against a task that hangs
	taskRetryDelay             = 2 * time.Second // delay before a failed task is attempted again
	restoredTenantScanInterval = time.Minute     // time between scans for erased tenants that a backup has restored
)

// NewAgent returns an Agent. Call Run to start it.
func NewAgent(cfg AgentConfig) (*Agent, error) {
	if cfg.Node == "" || cfg.Cluster == nil || cfg.Watch == nil || cfg.Shares == nil || cfg.Tenants == nil || cfg.Snapshots == nil {
		return nil, errors.New("erasure: Node, Cluster, Watch, Shares, Tenants and Snapshots are required")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Agent{cfg: cfg, retryAtByTask: map[string]time.Time{}}, nil
}

// Run performs this node's part of all erasures until ctx is canceled. It must be called at most once.
func (a *Agent) Run(ctx context.Context) {
	reconcileOnChange(ctx, a.cfg.Watch, a.reconcile)
}

// reconcile performs this node's pending steps of all tenant erasures. It processes several tenants concurrently,
// so that a task that hangs does not delay the others.
func (a *Agent) reconcile(ctx context.Context) {
	view := a.cfg.Cluster.State().View()
	var tasks sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentTasks)
	for _, erasure := range view.Erasures() {
		if erasure.Step == command.StepSnapshots || !a.isTaskDue(erasure.ID+erasure.Step) || !a.hasTaskInCurrentStep(view, &erasure) {
			continue
		}
		slots <- struct{}{}
		tasks.Go(func() {
			defer func() { <-slots }()
			a.runTask(ctx, erasure.ID+erasure.Step, &erasure, func(ctx context.Context) error { return a.performStep(ctx, view, &erasure) })
		})
	}
	tasks.Wait()
	a.purgeSnapshots(ctx, view)
	a.eraseRestoredTenants(ctx, view)
}

// runTask runs a task with a timeout. If the task fails, it becomes due again after taskRetryDelay.
func (a *Agent) runTask(ctx context.Context, name string, erasure *command.Erasure, task func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	err := task(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.retryAtByTask, name)
	if err == nil || isStateConflict(err) {
		return
	}
	a.retryAtByTask[name] = a.cfg.Now().Add(taskRetryDelay)
	a.cfg.Log.Warn("an erasure step failed on this node", zap.String("tenant", string(erasure.Tenant)),
		zap.String("step", erasure.Step), zap.Error(err))
}

func (a *Agent) isTaskDue(name string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.cfg.Now().Before(a.retryAtByTask[name])
}

// hasTaskInCurrentStep reports whether this node has a task in the erasure's current step.
func (a *Agent) hasTaskInCurrentStep(view *state.View, erasure *command.Erasure) bool {
	switch erasure.Step {
	case command.StepDrain:
		return a.isResponsibleForTenantReceipts(view, erasure.Tenant) && !isConfirmedBy(erasure, command.StepDrain, a.cfg.Node)
	case command.StepShred:
		return !isConfirmedBy(erasure, command.StepShred, a.cfg.Node)
	}
	return a.lacksTombstoneForDestroyedShare(erasure)
}

// lacksTombstoneForDestroyedShare reports whether this node must still record that the tenant's key share was
// destroyed. That is the case if the node joined or got a new disk after the erasure had passed the step that
// destroys key shares (StepShred). The record (tombstone) prevents a backup from restoring the share to this node.
func (a *Agent) lacksTombstoneForDestroyedShare(erasure *command.Erasure) bool {
	return stepIndex(erasure.Step) > stepIndex(command.StepShred) && len(erasure.ShareID) > 0 &&
		!hasTombstone(a.cfg.Shares, erasure.Tenant, erasure.ShareID)
}

// isResponsibleForTenantReceipts reports whether this node is responsible for sending the receipts in the tenant's
// journal to the cluster's ledger. That is the case once the tenant is assigned to this node and a worker has
// started here.
func (a *Agent) isResponsibleForTenantReceipts(view *state.View, id bulkhead.TenantID) bool {
	t, ok := view.Tenant(id)
	if !ok || t.Epoch == 0 {
		return false
	}
	return t.Assigned == a.cfg.Node && t.Node == a.cfg.Node
}

// performStep performs this node's part of the erasure's current step and confirms it.
func (a *Agent) performStep(ctx context.Context, view *state.View, erasure *command.Erasure) error {
	switch erasure.Step {
	case command.StepDrain:
		if hasTombstone(a.cfg.Shares, erasure.Tenant, shareIDOf(view, erasure)) {
			// The tenant's key share is already destroyed, so no worker could decrypt a journal that was restored
			// from a disk image, and there is nothing to collect.
			return a.confirmStep(ctx, erasure)
		}
		if err := a.cfg.Tenants.Drain(ctx, erasure.Tenant); err != nil {
			return fmt.Errorf("drain %s: %w", erasure.Tenant, err)
		}
		return a.confirmStep(ctx, erasure)
	case command.StepShred:
		if err := a.destroyDataWithAudit(ctx, erasure, shareIDOf(view, erasure)); err != nil {
			return err
		}
		return a.confirmStep(ctx, erasure)
	}
	if err := a.cfg.Shares.Destroy(erasure.Tenant, erasure.ShareID); err != nil {
		return fmt.Errorf("store the tombstone for the key share of %s: %w", erasure.Tenant, err)
	}
	return nil
}

func (a *Agent) confirmStep(ctx context.Context, erasure *command.Erasure) error {
	return propose(ctx, a.cfg.Cluster, &command.AdvanceErasure{
		Tenant: erasure.Tenant,
		ID:     erasure.ID,
		Step:   erasure.Step,
		Node:   a.cfg.Node,
	})
}

// destroyDataWithAudit destroys this node's data of a tenant, and records the intent and the outcome in the tenant's
// audit log.
func (a *Agent) destroyDataWithAudit(ctx context.Context, erasure *command.Erasure, share []byte) error {
	log := audit.TenantLog(erasure.Tenant)
	event := newErasureAuditEvent(erasure, a.cfg.Node, ActionErased)
	event.After = stepAuditDetail(command.StepShred)
	event.Op += "/shred/" + a.cfg.Node
	event.Phase, event.Result = audit.Intent, audit.Pending
	if err := recordEvent(ctx, a.cfg.Audit, log, event); err != nil {
		return fmt.Errorf("record the intent: %w", err)
	}
	event.Phase, event.Result = audit.Outcome, audit.Done
	err := a.destroyData(ctx, erasure.Tenant, share)
	if err != nil {
		event.Result = audit.Failed
	}
	if auditErr := recordEvent(ctx, a.cfg.Audit, log, event); err == nil && auditErr != nil {
		// The error causes the erasure step to be repeated, which is safe.
		return fmt.Errorf("record the outcome: %w", auditErr)
	}
	return err
}

// destroyData destroys the key share, which makes all of the tenant's data undecryptable, and then
// deletes the files.
func (a *Agent) destroyData(ctx context.Context, tenant bulkhead.TenantID, share []byte) error {
	if len(share) > 0 { // a tenant whose worker never started has no key share
		if err := a.cfg.Shares.Destroy(tenant, share); err != nil {
			return fmt.Errorf("destroy the key share of %s: %w", tenant, err)
		}
	}
	if err := a.cfg.Tenants.EraseFiles(ctx, tenant); err != nil {
		return fmt.Errorf("erase the files of %s: %w", tenant, err)
	}
	return nil
}

// purgeSnapshots rewrites this node's Raft log and snapshots, once for all erasures that are waiting for this
// rewrite to remove their tenants' data. view must have been taken before the call, so that the rewrite drops all
// data deleted in view.
func (a *Agent) purgeSnapshots(ctx context.Context, view *state.View) {
	var waiting []command.Erasure
	for _, erasure := range view.Erasures() {
		if erasure.Step == command.StepSnapshots && !isConfirmedBy(&erasure, erasure.Step, a.cfg.Node) {
			waiting = append(waiting, erasure)
		}
	}
	if len(waiting) == 0 || !a.isTaskDue("purge") {
		return
	}
	a.runTask(ctx, "purge", &waiting[0], func(ctx context.Context) error {
		if err := a.cfg.Snapshots.Purge(ctx); err != nil {
			return fmt.Errorf("rewrite log and snapshots: %w", err)
		}
		var errs []error
		for _, erasure := range waiting {
			if err := a.confirmStep(ctx, &erasure); err != nil && !isStateConflict(err) {
				errs = append(errs, err)
			}
		}
		return errors.Join(errs...)
	})
}

// eraseRestoredTenants finds erased tenants that were brought back by restoring a backup, and erases them
// again. It scans after every restore, and also periodically in case this node was down at the time.
func (a *Agent) eraseRestoredTenants(ctx context.Context, view *state.View) {
	if a.raftRestoreCountAtLastScan == view.RestoreCount() && !a.lastRestoredTenantScanAt.IsZero() &&
		a.cfg.Now().Sub(a.lastRestoredTenantScanAt) < restoredTenantScanInterval {
		return
	}
	complete := true
	for _, id := range view.Tenants() {
		t, ok := view.Tenant(id)
		if !ok || !hasTombstone(a.cfg.Shares, id, t.ShareID) {
			continue
		}
		if erasure, ok := view.Erasure(id); ok && inProgress(&erasure) {
			continue
		}
		if err := a.eraseRestoredTenant(ctx, id); err != nil {
			complete = false
			a.cfg.Log.Error("failed to erase a tenant that a backup has restored", zap.String("tenant", string(id)), zap.Error(err))
		}
	}
	a.lastRestoredTenantScanAt = a.cfg.Now()
	if complete {
		a.raftRestoreCountAtLastScan = view.RestoreCount()
	}
}

func (a *Agent) eraseRestoredTenant(ctx context.Context, id bulkhead.TenantID) error {
	erasure := command.Erasure{ID: NewID(), Tenant: id, Reason: reasonErasedAgainAfterRestore}
	event := newErasureAuditEvent(&erasure, a.cfg.Node, ActionRestored)
	event.Phase, event.Result = audit.Single, audit.Done
	for _, log := range []string{audit.TenantLog(id), audit.Platform} {
		if err := recordEvent(ctx, a.cfg.Audit, log, event); err != nil {
			return fmt.Errorf("record that %s was restored: %w", id, err)
		}
	}
	return propose(ctx, a.cfg.Cluster, &command.BeginErasure{ID: erasure.ID, Tenant: id, Reason: erasure.Reason, By: "node/" + a.cfg.Node})
}

// NewID returns a new random ID for an erasure.
func NewID() string { return "era_" + strings.ToLower(rand.Text()) }

// shareIDOf returns the ID of the key share that an erasure destroys. Until the destruction step (StepShred) it
// reads the ID from the tenant's record, because the tenant may get its first share after the erasure has begun.
func shareIDOf(view *state.View, erasure *command.Erasure) []byte {
	if t, ok := view.Tenant(erasure.Tenant); ok && len(t.ShareID) > 0 && stepIndex(erasure.Step) <= stepIndex(command.StepShred) {
		return t.ShareID
	}
	return erasure.ShareID
}
