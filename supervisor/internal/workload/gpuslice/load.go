package gpuslice

import (
	"context"
	"maps"
	"slices"

	"github.com/bulkhead-ai/bulkhead/gpu"

	"go.uber.org/zap"
)

// Load is a utilization sample of a claim's GPU slice.
type Load struct {
	Tenant, Claim string
	gpu.Sample
}

// Loads returns the latest utilization of the claims that have a GPU slice, which is at most 10 s
// old. It is empty while the driver provides no samples.
func (m *Manager) Loads() []Load {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sliceUtilization
}

// sampleSliceUtilization asks the driver for the load of all slices that are ready.
func (m *Manager) sampleSliceUtilization(ctx context.Context) {
	held := map[string]claimID{}
	m.mu.Lock()
	for _, r := range m.reservations {
		if r.ready && r.UUID != "" {
			held[r.UUID] = r.claimID
		}
	}
	m.mu.Unlock()
	var loads []Load
	if len(held) > 0 {
		samples, err := m.cfg.Driver.Sample(ctx, slices.Sorted(maps.Keys(held)))
		if err != nil {
			m.cfg.Log.Debug("failed to sample the utilization of GPU slices", zap.Error(err))
		}
		for _, s := range samples {
			id := held[s.UUID]
			loads = append(loads, Load{string(id.Tenant), id.Claim, s})
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sliceUtilization = loads
}
