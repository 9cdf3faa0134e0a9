package call

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"math"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// reportShare is how many bytes of a report each of its parts may take, so that none displaces another.
const reportShare = control.MaxReport / 5

// reporter collects the next control.Report.
type reporter struct {
	mu   sync.Mutex
	next control.Report
	used struct{ samples, sampled, refused, failed int } // bytes
}

// TakeReport returns what was measured since the last call. StatusChanged tells when there is something.
func (c *Caller) TakeReport() (taken control.Report) {
	r := &c.reporter
	r.mu.Lock()
	defer r.mu.Unlock()
	taken, r.next, r.used = r.next, taken, reporter{}.used
	return taken
}

// report adds a request that has ended to the next report, with its trace if it is sampled or had an error.
func (q *request) report() {
	q.step("end", nil)
	defer q.h.health.news()
	r, failed := &q.h.reporter, q.line.Status >= 500
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range q.steps {
		if s.result != nil {
			failed = failed || i != q.current
			r.measure(q, i)
		}
	}
	used := &r.used.sampled
	switch {
	case q.in.GatewayTrace.Trace == "":
		return
	case failed:
		used = &r.used.failed
	case q.line.Code != "":
		used = &r.used.refused
	case !q.in.GatewayTrace.Sampled:
		return
	}
	if *used < reportShare {
		raw, _ := json.Marshal(q.trace()) // of strings and finite numbers
		if *used += len(raw); *used < reportShare {
			r.next.Traces = append(r.next.Traces, raw)
			return
		}
	}
	r.next.Dropped = min(r.next.Dropped, math.MaxUint16-1) + 1
}

// measure adds the samples of the attempt that is q's step i. The caller holds mu.
func (r *reporter) measure(q *request, i int) {
	if r.used.samples >= reportShare {
		return
	} else if r.next.Samples == nil {
		r.next.Samples = map[string][]byte{}
	}
	s, t := q.steps[i], q.steps[i].target
	key := strings.Join([]string{q.operation(), t.api(), t.Provider, cmp.Or(t.pattern, t.Model), errorType(s.result.Code)}, "\n")
	b := r.next.Samples[key]
	add := func(m control.Measure, v int64) { b = binary.AppendUvarint(append(b, byte(m)), uint64(v)) }
	if r.used.samples -= len(b); b == nil {
		r.used.samples += len(key)
	}
	add(control.AttemptTime, (q.steps[i+1].at - s.at).Microseconds())
	if i == q.current {
		add(control.RequestTime, q.steps[len(q.steps)-1].at.Microseconds())
	}
	if q.line.Stream && s.result.FirstByte > 0 {
		add(control.FirstTokenTime, s.result.FirstByte.Microseconds())
	}
	if u := s.result.Usage; u != nil {
		add(control.InputTokens, u.InputTokens())
		add(control.OutputTokens, u.OutputTokens())
	}
	r.next.Samples[key], r.used.samples = b, r.used.samples+len(b)
}
