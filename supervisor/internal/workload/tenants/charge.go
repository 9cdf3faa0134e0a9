package tenants

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// wakeToCharge is how long a worker has hibernated at least before a charge starts it.
const wakeToCharge = time.Hour

// The errors of Charge that pass by themselves.
var errAsleep = errors.New("the tenant's worker hibernates, and held time alone does not wake it yet")

// Charge puts the time for which the tenant held a slice on its bill. It returns nil once
// the tenant's journal has it, and so has a quorum of copies, if any are kept. After any
// error the caller must send the same interval again, however long that takes: each ID
// counts once. An error of kind NotFound says that there is no tenant any more.
//
// A worker that serves does not stay awake for charges. One that hibernates is started
// for them at most once an hour; until then they are refused. A worker splits an
// interval by the requests since the charge before, as long as it runs: so charge every
// minute or so, and not only when the slice is given back.
func (m *Manager) Charge(ctx context.Context, id bulkhead.TenantID, h control.SliceUsage) error {
	r, err := m.resident(id)
	if err != nil {
		return err
	}
	state, p, _ := r.life.current()
	if state != Serving {
		if state == Hibernating && time.Since(r.life.status().Since) < wakeToCharge {
			return errAsleep
		}
		lease, err := r.life.acquire(ctx)
		if err != nil {
			return err
		}
		defer lease.Release()
		p = lease.run.process
	}
	if err := p.charge(ctx, h); err != nil {
		return fmt.Errorf("charge held time of %s: %w", id, err)
	}
	r.life.countHeld(h)
	return nil
}

func (t *tenant) countHeld(h control.SliceUsage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.held[h.SliceName()] += time.Duration(h.Millis) * time.Millisecond
}

// charge implements process.
func (w *worker) charge(ctx context.Context, h control.SliceUsage) error {
	answer := make(chan control.SliceUsageResult, 1)
	w.mu.Lock()
	if w.charges[h.ID] != nil {
		w.mu.Unlock()
		return errors.New("the interval is being charged")
	}
	w.charges[h.ID] = answer
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.charges, h.ID)
	}()
	if err := w.ch.control.Send(control.TypeSliceUsage, h); err != nil {
		return err
	}
	select {
	case a := <-answer:
		if a.Error != "" {
			return fmt.Errorf("worker: %.*q", maxFatalText, a.Error)
		}
		return nil
	case <-w.ended:
		return errors.New("the worker has ended")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// charged passes a worker's answer on to charge, if that still waits for it.
func (w *worker) charged(payload []byte) error {
	a, err := control.Decode[control.SliceUsageResult](payload)
	if err != nil {
		return &protocolError{err.Error()}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if answer := w.charges[a.ID]; answer != nil {
		delete(w.charges, a.ID)
		answer <- a
	}
	return nil
}
