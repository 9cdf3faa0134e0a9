package tenants

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"

	"go.uber.org/zap"
)

// launchEnv holds the dependencies of a worker. It is shared by all tenants of a node.
type launchEnv struct {
	cfg               *Config
	cluster           Cluster
	keys              KeyRing
	spawner           Spawner
	ledger            Ledger
	dirs              *tenantDirs
	sockets           *socketPathGenerator
	leaseSharedMemory *os.File // read-only; passed to every worker
}

// launch starts a worker and completes the handshake with it. After an error no process is left. launch
// calls onEpoch with the new epoch before anything is done under that epoch.
func (e *launchEnv) launch(
	ctx context.Context, id bulkhead.TenantID, broker *egress.Tenant, onEpoch func(bulkhead.Epoch),
) (*worker, error) {
	tenant, ok := e.cluster.State().View().Tenant(id)
	if !ok {
		return nil, fmt.Errorf("start the worker of %s: %w", id, ErrNoTenant)
	}
	dataKey, err := e.dataKey(ctx, tenant)
	if err != nil {
		return nil, err
	}
	defer clear(dataKey)

	dir, err := e.dirs.prepare(id, tenant.LogID())
	if err != nil {
		return nil, err
	}
	if err := checkDiskUsage(filepath.Join(dir, dataSubdir), e.cfg.Tuning.MaxJournalBytes); err != nil {
		return nil, err
	}

	w, err := e.spawn(ctx, tenant, dir, broker)
	if err != nil {
		return nil, err
	}
	if err := w.handshake(ctx, dataKey, onEpoch); err != nil {
		w.finish(err)
		return nil, err
	}
	go func() { w.finish(w.serve()) }() // the caller waits for it with w.done
	return w, nil
}

// dataKey returns the tenant's data key, and creates it at the tenant's first start. If two nodes create
// one at the same time, the state keeps one and both use it. A node deletes its own key share only when
// it is sure that the other key was kept, because the tenant's data could be unreadable otherwise.
func (e *launchEnv) dataKey(ctx context.Context, tenant state.Tenant) ([]byte, error) {
	if len(tenant.DataKey) > 0 {
		return e.keys.UnwrapDataKey(ctx, tenant.ID, tenant.DataKey, tenant.ShareID)
	}

	key, wrapped, shareID, err := e.keys.NewDataKey(ctx, tenant.ID)
	if err != nil {
		return nil, fmt.Errorf("create the data key of %s: %w", tenant.ID, err)
	}
	stored, err := propose[command.DataKey](ctx, e.cluster, &command.SetDataKey{Tenant: tenant.ID, Wrapped: wrapped, ShareID: shareID})
	if err != nil {
		clear(key)
		return nil, fmt.Errorf("store the data key of %s: %w", tenant.ID, err)
	}
	if bytes.Equal(stored.Wrapped, wrapped) {
		return key, nil
	}

	clear(key)
	if !bytes.Equal(stored.ShareID, shareID) {
		if err := e.keys.ForgetShare(tenant.ID, shareID); err != nil {
			e.cfg.Log.Warn("deleting an unused key share failed", zap.String("tenant", string(tenant.ID)), zap.Error(err))
		}
	}
	return e.keys.UnwrapDataKey(ctx, tenant.ID, stored.Wrapped, stored.ShareID)
}

// propose commits cmd and returns its result, which must be of type T.
func propose[T any](ctx context.Context, cluster Cluster, cmd command.Command) (T, error) {
	result, err := cluster.Propose(ctx, cmd)
	typed, ok := result.(T)
	if err == nil && !ok {
		err = fmt.Errorf("internal error: result of type %T", result)
	}
	return typed, err
}

// spawn starts the worker's process and the goroutines that serve it.
func (e *launchEnv) spawn(ctx context.Context, tenant state.Tenant, dir string, broker *egress.Tenant) (*worker, error) {
	spec := WorkerSpec{Tenant: tenant.ID, Slot: tenant.Slot, Dir: dir, Lease: e.leaseSharedMemory}
	channels, err := openWorkerConns(&spec, e.sockets, e.cfg.SendTimeout)
	if err != nil {
		return nil, err
	}
	proc, err := e.spawner.Worker(ctx, spec)
	closeWorkerEnds(&spec)
	if err != nil {
		channels.close()
		return nil, fmt.Errorf("spawn the worker of %s: %w", tenant.ID, err)
	}

	w := newWorker(e, tenant.ID, proc, channels, broker)
	w.tasks.Go(w.readMessages)
	w.tasks.Go(w.commitReceiptBatches)
	w.tasks.Go(w.serveEgress)
	w.tasks.Go(func() { relayLog(channels.log, w.log) })
	if e.cfg.Archive != nil {
		w.tasks.Go(w.archiveReceipts)
	}
	return w, nil
}
