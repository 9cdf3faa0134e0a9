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

// ChargeSliceTime puts the time for which the tenant held a slice on the books, split between the
// keys whose requests the hosted model on it has served since the last charge; see
// books.Charge. It may be called concurrently.
func (c *Caller) ChargeSliceTime(ctx context.Context, h control.SliceUsage) error {
	day := c.current.View().Day(time.UnixMilli(h.From))
	return c.cfg.Accountant.RecordSliceUsage(ctx, h, day, func(millis int64) []accounting.SliceShare { return c.work.split(h.Model, millis) })
}

// work measures for whom the tenant's hosted models work. Time in which n requests run at
// once counts 1/n for each, so all that is measured adds up to the time in which the server
// had work. It is safe for concurrent use. It begins at nothing with each process: what
// was not charged before counts as idle.
type work struct {
	mu     sync.Mutex
	models map[string]*worked // by provider
}

// worked is the work of one model.
type worked struct {
	running map[*job]bool
	at      time.Time     // when running changed last
	each    time.Duration // up to at, what a request would have got that has been running for ever
	done    map[limits.Scope]time.Duration
}

// job is a running request.
type job struct {
	payer limits.Scope
	from  time.Duration // value of worked.each up to which it is in worked.done
}

// begin notes that a request of key is sent to p. end must be called when it has ended;
// served is false if the model did nothing for it.
func (w *work) begin(p *control.Provider, key *control.Key) (end func(served bool)) {
	if !p.Hosted {
		return func(bool) {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.models[p.Name]
	if m == nil {
		m = &worked{running: map[*job]bool{}, done: map[limits.Scope]time.Duration{}}
		w.models[p.Name] = m
	}
	m.advance()
	j := &job{limits.Scope{Key: key.ID, Project: key.Project, Env: key.Env, Account: key.Account}, m.each}
	m.running[j] = true
	return func(served bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		m.advance()
		delete(m.running, j)
		if served {
			m.done[j.payer] += m.each - j.from
		}
	}
}

// advance moves at to now. work.mu is locked.
func (m *worked) advance() {
	now := time.Now()
	if n := len(m.running); n > 0 {
		m.each += now.Sub(m.at) / time.Duration(n)
	}
	m.at = now
}

// split divides time for which the slice of a model was held between those for whom the
// model worked. The rest was idle and is nobody's. Work beyond that time stays for the
// next call.
func (w *work) split(model string, millis int64) []accounting.SliceShare {
	w.mu.Lock()
	defer w.mu.Unlock()
	payers, weights, idle := []limits.Scope{{}}, []uint64{0}, time.Duration(millis)*time.Millisecond
	m := w.models[model]
	if m == nil {
		return []accounting.SliceShare{{Millis: millis}}
	}
	m.advance()
	for j := range m.running {
		m.done[j.payer] += m.each - j.from
		j.from = m.each
	}
	for p, d := range m.done {
		payers, weights, idle = append(payers, p), append(weights, uint64(d)), idle-d
	}
	weights[0] = uint64(max(idle, 0))
	var out []accounting.SliceShare
	for i, part := range apportion(uint64(millis), weights) {
		if part > 0 {
			out = append(out, accounting.SliceShare{Scope: payers[i], Millis: int64(part)})
		}
		if m.done[payers[i]] -= time.Duration(part) * time.Millisecond; m.done[payers[i]] < time.Millisecond {
			delete(m.done, payers[i])
		}
	}
	return out
}

// apportion divides total in proportion to weights, of which one must be positive. Each
// part is the exact one, rounded down or up, and all add up to total.
func apportion(total uint64, weights []uint64) []uint64 {
	var sum, sofar, given uint64
	for _, w := range weights {
		sum += w
	}
	parts := make([]uint64, len(weights))
	for i, w := range weights {
		sofar += w
		hi, lo := bits.Mul64(sofar, total)
		due, _ := bits.Div64(hi, lo, sum)
		parts[i], given = due-given, due
	}
	return parts
}
