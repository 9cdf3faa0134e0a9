package gpuslice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"

	"go.uber.org/zap"
)

const (
	pollInterval                    = 10 * time.Second // GPUs are polled because a failed GPU may not send an event
	maxConsecutivePollsWithGPUFault = 3                // consecutive polls with a fault after which a GPU is taken out of service
)

// reconcileGPUs polls the driver and creates or removes at most one MIG instance per GPU and round, until ctx
// ends. It polls again after every step.
func (m *Manager) reconcileGPUs(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		inv, err := m.cfg.Driver.Inventory(ctx)
		err = m.recordInventory(inv, err)
		if err != nil {
			failures++
			sleep(ctx, backoff(failures))
			continue
		}
		failures = 0
		steps, wait := m.planMIGChanges()
		if len(steps) == 0 {
			m.sampleSliceUtilization(ctx)
			select {
			case <-m.wakeGPUPoller:
			case <-time.After(wait):
			case <-ctx.Done():
			}
		}
		var running sync.WaitGroup
		for _, s := range steps {
			running.Go(func() { m.applyMIGChange(ctx, s) })
		}
		running.Wait()
	}
}

// watchGPUEvents receives the driver's events until ctx ends. A fatal event takes its GPU out of
// service immediately, and every event triggers a poll.
func (m *Manager) watchGPUEvents(ctx context.Context) {
	for failures := 1; ctx.Err() == nil; failures++ {
		err := m.cfg.Driver.Watch(ctx, func(e gpu.Event) {
			failures = 0
			if e.Fatal {
				m.mu.Lock()
				m.failGPU(e.GPU, fmt.Sprintf("XID %d, %s", e.XID, e.Detail))
				m.mu.Unlock()
			}
			wake(m.wakeGPUPoller)
		})
		if ctx.Err() == nil {
			m.cfg.Log.Warn("cannot receive GPU events; failures are detected by polling only", zap.Error(err))
			sleep(ctx, backoff(failures))
		}
	}
}

// recordInventory stores the result of a driver poll and returns its error. An empty inventory
// after a nonempty one is treated as a driver error, not as a node without GPUs.
func (m *Manager) recordInventory(inv gpu.Inventory, err error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil && len(inv.GPUs) == 0 && len(m.lastInventory.GPUs) > 0 {
		err = errors.New("it no longer lists any GPU")
	}
	previousErr := m.driverErr
	m.driverErr = ""
	if err != nil {
		m.driverErr = "the GPU driver is not responding: " + err.Error()
		if !m.hasPolledDriver {
			m.lastInventory, _ = m.advertisedInventory()
		}
	}
	inventoryChanged := err == nil && !equalJSON(m.lastInventory, inv)
	if !m.hasPolledDriver || m.driverErr != previousErr || inventoryChanged {
		defer m.notifyChanged()
	}
	m.hasPolledDriver = true
	if err == nil {
		m.lastInventory = inv
		m.disableGPUsWithPersistentFaults()
	}
	return err
}

// disableGPUsWithPersistentFaults takes GPUs with a persistent fault out of service. m.mu must be held.
func (m *Manager) disableGPUsWithPersistentFaults() {
	gpus := map[string]bool{}
	for _, c := range m.lastInventory.GPUs {
		gpus[c.UUID] = true
	}
	for _, r := range m.reservations {
		if r.Placement.GPU != "" && !r.Retired {
			gpus[r.Placement.GPU] = true
		}
	}
	for uuid := range gpus {
		fault := m.device(uuid).Fault
		if fault == "" {
			delete(m.consecutiveFaultsByGPU, uuid)
			continue
		}
		m.consecutiveFaultsByGPU[uuid]++
		if m.consecutiveFaultsByGPU[uuid] >= maxConsecutivePollsWithGPUFault {
			m.failGPU(uuid, fault)
		}
	}
}

// device returns a GPU as of the last poll. A GPU that the driver no longer lists has a Fault.
func (m *Manager) device(uuid string) gpu.Device {
	i := slices.IndexFunc(m.lastInventory.GPUs, func(c gpu.Device) bool { return c.UUID == uuid })
	if i < 0 {
		return gpu.Device{UUID: uuid, Fault: "the driver no longer lists it"}
	}
	return m.lastInventory.GPUs[i]
}

// failGPU takes a GPU and all of its slices out of service. m.mu must be held.
func (m *Manager) failGPU(gpuID, reason string) {
	if m.failedGPUs[gpuID] != "" {
		return
	}
	m.failedGPUs[gpuID] = fmt.Sprintf("GPU %s is out of service (%s) until the node is restarted cleanly or rebooted", gpuID, reason)
	m.cfg.Log.Error("a GPU has failed", zap.String("gpu", gpuID), zap.String("cause", reason))
	for _, r := range m.reservations { // Do not wait for the next poll: a step on another GPU can take a minute.
		if r.Placement.GPU == gpuID && !r.Retired {
			m.markLost(r, m.failedGPUs[gpuID])
		}
	}
	m.trySaveState()
	m.notifyChanged()
}
