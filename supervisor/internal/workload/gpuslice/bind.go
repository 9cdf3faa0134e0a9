package gpuslice

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"

	"go.uber.org/zap"
)

// publishSliceAllocationsLoop runs publishSliceAllocations after every change of the cluster state or of the
// local slices, until ctx ends.
func (m *Manager) publishSliceAllocationsLoop(ctx context.Context) {
	stateChanged, stop := m.cfg.Cluster.Watch()
	defer stop()
	for failures := 0; ctx.Err() == nil; {
		if err := m.publishSliceAllocations(ctx); err != nil {
			failures++
			wait := backoff(min(failures, 4))
			m.cfg.Log.Warn("failed to bind claims to slices", zap.Error(err), zap.Duration("retry_in", wait))
			sleep(ctx, wait)
			continue
		}
		failures = 0
		select {
		case <-stateChanged:
		case <-m.wakeAllocationPublisher:
		case <-ctx.Done():
		}
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// publishSliceAllocations publishes through Raft the resources that this node offers and the slice that is bound to
// each claim (a tenant's request for a GPU slice), if the cluster state has different ones. A failed binding
// does not stop the other claims from being proposed.
func (m *Manager) publishSliceAllocations(ctx context.Context) (failure error) {
	if m.currentLeaseNum.Load() == 0 {
		return nil // Without a lease, the state may be out of date.
	}
	if o := m.resourceOfferIfChanged(); o != nil {
		if _, err := m.cfg.Cluster.Propose(ctx, o); err != nil {
			return fmt.Errorf("offer slices: %w", err)
		}
	}

	m.mu.Lock()
	m.syncReservations(m.cfg.Cluster.State().View())
	m.retryUnschedulableClaims, m.slicesChangedSinceLastPublish = m.slicesChangedSinceLastPublish, false
	m.mu.Unlock()

	proposed := false
	for _, o := range m.cfg.Cluster.State().View().Objects(manifest.KindSliceClaim) {
		if b := m.bindCommandIfChanged(o.Ref); b != nil {
			proposed = true
			if _, err := m.cfg.Cluster.Propose(ctx, b); err != nil {
				failure = errors.Join(failure, fmt.Errorf("bind %s/%s: %w", o.Tenant, o.Name, err))
			}
		}
	}
	if proposed {
		m.mu.Lock()
		m.notifyChanged()
		m.mu.Unlock()
	}
	return failure
}

// resourceOfferIfChanged returns the command that advertises the node's GPUs, CPU and memory to the cluster, or nil if
// the cluster state already has these values.
func (m *Manager) resourceOfferIfChanged() *command.OfferSlices {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, ok := m.advertisedInventory()
	if ok && !m.hasPolledDriver {
		return nil // Keep the previously advertised resources until the GPU driver has been polled.
	}
	current := &command.OfferSlices{Node: m.cfg.Node, Inventory: m.inventory()}
	for i := range current.Inventory.GPUs {
		c := &current.Inventory.GPUs[i]
		c.Instances = slices.DeleteFunc(slices.Clone(c.Instances), func(in gpu.Instance) bool { return m.ownsMIGInstance(c.UUID, in) })
	}
	if ok && equalJSON(last, current.Inventory) {
		return nil
	}
	return current
}

// advertisedInventory returns the GPUs, CPU and memory that this node last advertised in the cluster state, and
// whether it has advertised any.
func (m *Manager) advertisedInventory() (gpu.Inventory, bool) {
	for _, o := range m.cfg.Cluster.State().View().Offers() {
		if o.Node == m.cfg.Node {
			return o.Inventory, true
		}
	}
	return gpu.Inventory{}, false
}

// inventory returns the node's resources. A GPU that cannot take new slices has its Fault set.
// m.mu must be held.
func (m *Manager) inventory() gpu.Inventory {
	inv := m.lastInventory
	inv.Boot, inv.Host = m.cfg.BootID, m.cfg.Host
	inv.GPUs = slices.Clone(m.lastInventory.GPUs)
	for i := range inv.GPUs {
		c := &inv.GPUs[i]
		c.Fault = cmp.Or(m.failedGPUs[c.UUID], c.Fault, m.driverErr)
	}
	return inv
}

// ownsMIGInstance reports whether this node created the given MIG instance for a tenant's claim. An instance that the
// node has failed to destroy counts as foreign, so that operators see it. m.mu must be held.
func (m *Manager) ownsMIGInstance(gpuID string, in gpu.Instance) bool {
	return slices.ContainsFunc(m.reservations, func(r *reservation) bool {
		destroyFailed := r.Retired && r.failures > 0
		return r.Placement.GPU == gpuID && r.ownsMIGInstance(in) && !destroyFailed
	})
}

// equalJSON reports whether a and b have the same JSON encoding.
func equalJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}
