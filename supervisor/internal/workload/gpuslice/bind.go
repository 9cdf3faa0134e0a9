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

// bindAll tells the state at each change what it does not know yet, until ctx ends.
func (k *Manager) bindAll(ctx context.Context) {
	moved, stop := k.cfg.Cluster.Watch()
	defer stop()
	for failures := 0; ctx.Err() == nil; {
		if err := k.bind(ctx); err != nil {
			failures++
			wait := pause(min(failures, 4))
			k.cfg.Log.Warn("bind claims to slices", zap.Error(err), zap.Duration("pause", wait))
			sleep(ctx, wait)
			continue
		}
		failures = 0
		select {
		case <-moved:
		case <-k.poke:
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

// bind proposes the node's offer and what has become of its tenants' claims. One that is
// refused does not keep it from the others.
func (k *Manager) bind(ctx context.Context) (failure error) {
	if k.lease.Load() == 0 {
		return nil // the state may be old
	}
	if o := k.offer(); o != nil {
		if _, err := k.cfg.Cluster.Propose(ctx, o); err != nil {
			return fmt.Errorf("offer slices: %w", err)
		}
	}
	k.mu.Lock()
	k.sync(k.cfg.Cluster.State().View())
	k.search, k.news = k.news, false
	k.mu.Unlock()
	said := false
	for _, o := range k.cfg.Cluster.State().View().Objects(manifest.KindSliceClaim) {
		if b := k.settle(o.Ref); b != nil {
			said = true
			if _, err := k.cfg.Cluster.Propose(ctx, b); err != nil {
				failure = errors.Join(failure, fmt.Errorf("bind %s/%s: %w", o.Tenant, o.Name, err))
			}
		}
	}
	if said {
		k.mu.Lock()
		k.touch()
		k.mu.Unlock()
	}
	return failure
}

// offer returns the node's offer if the state has another one.
func (k *Manager) offer() *command.OfferSlices {
	k.mu.Lock()
	defer k.mu.Unlock()
	last, ok := k.offered()
	if ok && !k.looked {
		return nil // it holds until the driver was asked
	}
	now := &command.OfferSlices{Node: k.cfg.Node, Inventory: k.inventory()}
	for i := range now.Inventory.GPUs {
		c := &now.Inventory.GPUs[i]
		c.Instances = slices.DeleteFunc(slices.Clone(c.Instances), func(in gpu.Instance) bool { return k.owns(c.UUID, in) })
	}
	if ok && same(last, now.Inventory) {
		return nil
	}
	return now
}

// offered returns what the state has as the node's offer.
func (k *Manager) offered() (gpu.Inventory, bool) {
	for _, o := range k.cfg.Cluster.State().View().Offers() {
		if o.Node == k.cfg.Node {
			return o.Inventory, true
		}
	}
	return gpu.Inventory{}, false
}

// inventory returns what the node has, with all that keeps cards from taking new slices.
// k.mu is held.
func (k *Manager) inventory() gpu.Inventory {
	inv := k.seen
	inv.Boot, inv.Host, inv.GPUs = k.cfg.BootID, k.cfg.Host, slices.Clone(k.seen.GPUs)
	for i := range inv.GPUs {
		c := &inv.GPUs[i]
		c.Fault = cmp.Or(k.failed[c.UUID], c.Fault, k.trouble)
	}
	return inv
}

// owns reports whether an instance was made for a claim. One that the node has tried in
// vain to destroy counts as somebody else's, so that people see it. k.mu is held.
func (k *Manager) owns(card string, in gpu.Instance) bool {
	return slices.ContainsFunc(k.holdings, func(h *holding) bool {
		return h.Place.GPU == card && h.is(in) && !(h.Old && h.failures > 0)
	})
}

// same reports whether two values have the same JSON.
func same(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}
