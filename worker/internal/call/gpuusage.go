package call

import (
	"context"
	"math/bits"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

// ChargeSliceTime bills an interval for which the tenant held a GPU slice (a share of a GPU). It splits the
// interval between the keys whose requests the slice's hosted model has served since the previous charge.
func (c *Caller) ChargeSliceTime(ctx context.Context, usage control.SliceUsage) error {
	day := c.policies.View().Day(time.UnixMilli(usage.From))
	return c.cfg.Accountant.RecordSliceUsage(ctx, usage, day, func(millis int64) []accounting.SliceShare {
		return c.gpuUsage.splitGPUTimeByPayer(usage.Model, millis)
	})
}

// gpuUsage measures how much of a hosted model's time each key uses. While n requests run at once,
// each accrues 1/n of the time, so the total equals the time for which the model was busy.
//
// Measurements are not persisted: time that was not charged before a restart counts as idle. The
// zero value is ready for use, and it is safe for concurrent use.
type gpuUsage struct {
	mu              sync.Mutex
	usageByProvider map[string]*hostedModelUsage // by provider name
}

// hostedModelUsage tracks how much of one hosted model's GPU time each payer has used. gpuUsage.mu guards it.
type hostedModelUsage struct {
	running map[*hostedModelRequest]bool
	// virtualClock is the GPU time that a request would have accrued by updatedAt if it had been running
	// from the start. With n running requests, it advances at 1/n of real time.
	virtualClock         time.Duration
	updatedAt            time.Time
	unchargedTimeByPayer map[limits.Scope]time.Duration
}

// hostedModelRequest is a request that is running on a hosted model.
type hostedModelRequest struct {
	payer limits.Scope
	// gpuTimeAccountedUntil is the hostedModelUsage.virtualClock value up to which this request's time
	// has been added to its payer.
	gpuTimeAccountedUntil time.Duration
}

// begin starts measuring a request to p, if p is a hosted model. The caller must call end when the
// request has ended, with served set to false if the model did no work for it.
func (g *gpuUsage) begin(p *control.Provider, payer limits.Scope) (end func(served bool)) {
	if !p.Hosted {
		return func(bool) {}
	}
	g.mu.Lock()
	defer g.mu.Unlock()

	model := g.modelUsageLocked(p.Name)
	model.advanceClock()
	r := &hostedModelRequest{payer: payer, gpuTimeAccountedUntil: model.virtualClock}
	model.running[r] = true

	return func(served bool) {
		g.mu.Lock()
		defer g.mu.Unlock()
		model.advanceClock()
		delete(model.running, r)
		if served {
			model.collectAccruedTime(r)
		}
	}
}

// modelUsageLocked returns the GPU time tracker of the named hosted model, and creates it if necessary. The
// caller must hold g.mu.
func (g *gpuUsage) modelUsageLocked(name string) *hostedModelUsage {
	if g.usageByProvider == nil {
		g.usageByProvider = map[string]*hostedModelUsage{}
	}
	if g.usageByProvider[name] == nil {
		g.usageByProvider[name] = &hostedModelUsage{
			running:              map[*hostedModelRequest]bool{},
			unchargedTimeByPayer: map[limits.Scope]time.Duration{},
		}
	}
	return g.usageByProvider[name]
}

// advanceClock brings m.virtualClock up to the current time. It must be called before a request is added to or
// removed from m.running, because the clock's speed depends on the number of running requests.
func (m *hostedModelUsage) advanceClock() {
	now := time.Now()
	if n := len(m.running); n > 0 {
		m.virtualClock += now.Sub(m.updatedAt) / time.Duration(n)
	}
	m.updatedAt = now
}

// collectAccruedTime adds the GPU time that r has used since the last collection to the uncharged time of
// its payer.
func (m *hostedModelUsage) collectAccruedTime(r *hostedModelRequest) {
	m.unchargedTimeByPayer[r.payer] += m.virtualClock - r.gpuTimeAccountedUntil
	r.gpuTimeAccountedUntil = m.virtualClock
}

// splitGPUTimeByPayer divides millis milliseconds of a model's GPU time between the payers (API keys with their
// projects) that used the model. Idle time is assigned to the zero limits.Scope. Usage in excess of millis is
// carried over to the next call.
func (g *gpuUsage) splitGPUTimeByPayer(name string, millis int64) []accounting.SliceShare {
	g.mu.Lock()
	defer g.mu.Unlock()
	model := g.usageByProvider[name]
	if model == nil {
		return []accounting.SliceShare{{Millis: millis}}
	}
	model.advanceClock()
	for r := range model.running {
		model.collectAccruedTime(r)
	}

	// Index 0 stands for the idle time.
	payers, weights := []limits.Scope{{}}, []uint64{0}
	idle := time.Duration(millis) * time.Millisecond
	for payer, used := range model.unchargedTimeByPayer {
		payers = append(payers, payer)
		weights = append(weights, uint64(used))
		idle -= used
	}
	weights[0] = uint64(max(idle, 0))

	var shares []accounting.SliceShare
	for i, part := range apportion(uint64(millis), weights) {
		payer := payers[i]
		if part > 0 {
			shares = append(shares, accounting.SliceShare{Scope: payer, Millis: int64(part)})
		}
		model.unchargedTimeByPayer[payer] -= time.Duration(part) * time.Millisecond
		if model.unchargedTimeByPayer[payer] < time.Millisecond {
			delete(model.unchargedTimeByPayer, payer)
		}
	}
	return shares
}

// apportion divides total in proportion to weights, at least one of which must be positive. Each
// part is its exact share rounded up or down, and the parts add up to total.
func apportion(total uint64, weights []uint64) []uint64 {
	var totalWeight uint64
	for _, weight := range weights {
		totalWeight += weight
	}

	parts := make([]uint64, len(weights))
	var cumulativeWeight, distributed uint64
	for i, weight := range weights {
		cumulativeWeight += weight
		hi, lo := bits.Mul64(cumulativeWeight, total)
		cumulativeShare, _ := bits.Div64(hi, lo, totalWeight)
		parts[i] = cumulativeShare - distributed
		distributed = cumulativeShare
	}
	return parts
}
