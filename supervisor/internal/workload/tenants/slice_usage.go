package tenants

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// minIdleTimeBeforeStartingWorkerToBill is how long a worker must have hibernated before Charge starts it.
const minIdleTimeBeforeStartingWorkerToBill = time.Hour

// errHibernating is returned by Charge if the tenant's worker has not been stopped long enough to be started
// just for billing. The caller retries later.
var errHibernating = errors.New("the tenant's worker is hibernating and is not started for slice usage yet")

// Charge bills the tenant for an interval in which it held a GPU slice. It returns nil once the usage is
// in the tenant's journal and on a quorum of its replicas. After any error the caller must keep sending
// the same interval; each ID is counted once. An error of kind NotFound means that the tenant is gone.
//
// Charges do not keep a worker from hibernating, and start a hibernating worker at most once an hour;
// until then they fail. A running worker splits an interval among the requests since the previous
// charge, so charge about every minute and not only when the slice is released.
func (m *Manager) Charge(ctx context.Context, id bulkhead.TenantID, usage control.SliceUsage) error {
	entry, err := m.entry(id)
	if err != nil {
		return err
	}
	l := entry.lifecycle

	current, proc, _ := l.current()
	if current == Hibernating && time.Since(l.status().Since) < minIdleTimeBeforeStartingWorkerToBill {
		return errHibernating
	}
	if current != Serving {
		handle, err := l.acquire(ctx)
		if err != nil {
			return err
		}
		defer handle.Release()
		proc = handle.instance.process
	}

	if err := proc.charge(ctx, usage); err != nil {
		return fmt.Errorf("charge the slice usage of %s: %w", id, err)
	}
	l.addBilledGPUSliceTime(usage)
	return nil
}

// addBilledGPUSliceTime adds charged usage to the total in Status.SliceTime.
func (l *lifecycle) addBilledGPUSliceTime(usage control.SliceUsage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.billedGPUSliceTime[usage.SliceName()] += time.Duration(usage.Millis) * time.Millisecond
}

// charge implements process.
func (w *worker) charge(ctx context.Context, usage control.SliceUsage) error {
	results := make(chan control.SliceUsageResult, 1)
	if _, pending := w.pendingGPUCharges.LoadOrStore(usage.ID, results); pending {
		return errors.New("the interval is already being charged")
	}
	defer w.pendingGPUCharges.CompareAndDelete(usage.ID, results)

	if err := w.conns.control.Send(control.TypeSliceUsage, usage); err != nil {
		return err
	}
	select {
	case result := <-results:
		if result.Error != "" {
			return fmt.Errorf("worker: %.*q", maxErrorTextBytes, result.Error)
		}
		return nil
	case <-w.finished:
		return errors.New("the worker has exited")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// handleChargeResult passes a worker's result on to charge, if that is still waiting for it.
func (w *worker) handleChargeResult(payload []byte) error {
	result, err := decodeMessage[control.SliceUsageResult](payload)
	if err != nil {
		return err
	}
	if results, ok := w.pendingGPUCharges.LoadAndDelete(result.ID); ok {
		results.(chan control.SliceUsageResult) <- result
	}
	return nil
}
