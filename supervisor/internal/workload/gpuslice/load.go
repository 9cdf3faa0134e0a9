package gpuslice

import (
	"context"
	"maps"
	"slices"

	"github.com/bulkhead-ai/bulkhead/gpu"

	"go.uber.org/zap"
)

// Load is what goes on on a claim's GPU slice.
type Load struct {
	Tenant, Claim string
	gpu.Sample
}

// Loads returns the load of the claims that have a GPU slice, as it was at most lookEvery
// ago. While the driver does not tell it, the list is empty.
func (k *Manager) Loads() []Load {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.loads
}

// sample asks the driver for the load of all slices that are ready.
func (k *Manager) sample(ctx context.Context) {
	held := map[string]claimID{}
	k.mu.Lock()
	for _, h := range k.holdings {
		if h.ready && h.UUID != "" {
			held[h.UUID] = h.claimID
		}
	}
	k.mu.Unlock()
	var loads []Load
	if len(held) > 0 {
		samples, err := k.cfg.Driver.Sample(ctx, slices.Sorted(maps.Keys(held)))
		if err != nil {
			k.cfg.Log.Debug("the load of GPU slices is not known", zap.Error(err))
		}
		for _, s := range samples {
			id := held[s.UUID]
			loads = append(loads, Load{string(id.Tenant), id.Claim, s})
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.loads = loads
}
