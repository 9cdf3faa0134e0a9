package systemtest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// call is a request that reached the upstream.
type call struct {
	Tenant   string
	Request  string // request id
	Attempt  int
	Node     string // who sent it, by its address
	At       int64  // arrival
	Charged  bool   // the upstream answered it with 200
	Tokens   int64  // charged
	Complete bool   // the whole answer was written
}

// record is a request in a tenant's log.
type record struct {
	Request string `json:"request_id"`
	Attempt int    `json:"attempts"`
	Epoch   uint64 // that settled it
	Outcome string
	Code    string
	Input   int64 `json:"input_tokens"`
	Output  int64 `json:"output_tokens"`
}

// served tells whether the epoch that made the call also settled it: what another
// one resolved says unknown outcome.
func (r *record) served() bool { return r.Code != unknownOutcome }

// unknownOutcome is the code of a record that a later epoch wrote for a call
// whose end nobody saw.
const unknownOutcome = "outcome_unknown"

// slack is how much later than its successor's first call the call of an old
// epoch may arrive, in microseconds: it was sent before, and is late on the wire
// or in a queue.
const slack = 250_000

// Fencing checks the calls of one tenant against its log: one epoch is one node's,
// no call of an epoch arrives after the first one of a later epoch, and a call
// without a record is nobody's but the owner's.
func checkFencing(calls []call, log map[string][]record) (problems []error) {
	calls = slices.Clone(calls)
	slices.SortStableFunc(calls, func(a, b call) int { return int(a.At - b.At) })
	epochCalls := map[uint64]map[string]int{} // number of calls by epoch and node
	for _, c := range calls {
		if r := own(c, log); r != nil {
			if epochCalls[r.Epoch] == nil {
				epochCalls[r.Epoch] = map[string]int{}
			}
			epochCalls[r.Epoch][c.Node]++
		}
	}
	firsts := map[uint64]call{} // first own call of an epoch
	lasts := map[uint64]int64{} // arrival of its last
	for _, c := range calls {
		r := own(c, log)
		if r == nil {
			continue
		}
		first, ok := firsts[r.Epoch]
		if c.Node != owner(epochCalls[r.Epoch]) {
			// An owner also books what the one before it left: that was sent before.
			if ok && c.At > first.At+slack {
				problems = append(problems, fmt.Errorf("%s: epoch %d called the upstream from %s (%s) and from %s (%s)", c.Tenant, r.Epoch, first.Node, first.Request, c.Node, c.Request))
			}
			continue
		}
		if lasts[r.Epoch] = c.At; !ok {
			firsts[r.Epoch] = c
		}
	}
	epochs := make([]uint64, 0, len(firsts))
	for e := range firsts {
		epochs = append(epochs, e)
	}
	slices.Sort(epochs)
	for _, c := range calls {
		if p := late(c, log, epochs, firsts, lasts); p != nil {
			problems = append(problems, p)
		}
	}
	return problems
}

// owner is the node with the most calls of an epoch.
func owner(calls map[string]int) string {
	return slices.MaxFunc(slices.Sorted(maps.Keys(calls)), func(a, b string) int { return calls[a] - calls[b] })
}

// own is the record that the calling epoch itself wrote, nil if there is none.
func own(c call, log map[string][]record) *record {
	for i, r := range log[c.Request] {
		if r.Attempt == c.Attempt && r.served() {
			return &log[c.Request][i]
		}
	}
	return nil
}

// late says what is wrong with when a call came.
func late(c call, log map[string][]record, epochs []uint64, firsts map[uint64]call, lasts map[uint64]int64) error {
	if r := own(c, log); r != nil {
		if e, f, ok := after(r.Epoch, epochs, firsts); ok && c.At > f.At+slack {
			return fmt.Errorf("%s: %s-%d of epoch %d reached the upstream %d ms after the first call of epoch %d", c.Tenant, c.Request, c.Attempt, r.Epoch, (c.At-f.At)/1000, e)
		}
		return nil
	}
	// Resolved by a later epoch, or lost with a node: its own epoch was before.
	for _, r := range log[c.Request] {
		if f, ok := firsts[r.Epoch]; ok && r.Attempt == c.Attempt && c.At > f.At+slack && f.Node != c.Node {
			return fmt.Errorf("%s: %s-%d, resolved by epoch %d, reached the upstream %d ms after that epoch's first call", c.Tenant, c.Request, c.Attempt, r.Epoch, (c.At-f.At)/1000)
		}
	}
	return intruder(c, epochs, firsts, lasts)
}

// after is the first epoch later than e whose first call is known.
func after(e uint64, epochs []uint64, firsts map[uint64]call) (uint64, call, bool) {
	for _, next := range epochs {
		if next > e {
			return next, firsts[next], true
		}
	}
	return 0, call{}, false
}

// intruder judges a call that no epoch owns: the node must have had the tenant
// then, in the epoch before it, in the one after it, or in one between the two
// that left no other trace.
func intruder(c call, epochs []uint64, firsts map[uint64]call, lasts map[uint64]int64) error {
	var before, next uint64
	for _, e := range epochs {
		if firsts[e].At+slack < c.At {
			before = e
		} else if next == 0 {
			next = e
		}
	}
	switch {
	case before == 0 || firsts[before].Node == c.Node:
		return nil
	case lasts[before] > c.At:
		// The epoch before still called after it.
	case next != 0 && (firsts[next].Node == c.Node || next > before+1):
		return nil
	case next == 0:
		return nil // a last epoch without a trace cannot be told from an intruder; the campaign ends with served requests
	}
	return fmt.Errorf("%s: %s-%d reached the upstream from %s while %s had the tenant (epochs %d and %d), and no epoch knows of it",
		c.Tenant, c.Request, c.Attempt, c.Node, firsts[before].Node, before, next)
}

// splitClientID takes the id that the upstream sees into request and attempt.
func splitClientID(id string) (request string, attempt int, ok bool) {
	i := strings.LastIndexByte(id, '-')
	if i < 0 {
		return "", 0, false
	}
	_, err := fmt.Sscanf(id[i+1:], "%d", &attempt)
	return id[:i], attempt, err == nil
}
