package placement

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	// MaxImbalance is the Imbalance up to which no tenant is moved for balance alone.
	MaxImbalance = 1.25
	// ImbalanceDelay is how long Imbalance must exceed MaxImbalance before the first such
	// move.
	ImbalanceDelay = 10 * time.Minute
	// MoveInterval is the least time between two such moves, so that a node that comes back is
	// filled slowly.
	MoveInterval = time.Minute
)

// Balancer decides when to move tenants for balance. It is not safe for concurrent use.
// Its zero value is ready to use.
type Balancer struct {
	tilted bool
	next   time.Duration // earliest time of the next move
}

// Next returns the next move and true, or false if there is none at the time now. It
// moves one idle tenant at a time, only after Patience and at most once per Pace. now
// is the time on any clock that never goes back.
func (s *Balancer) Next(f Input, now time.Duration) (command.Move, bool) {
	if Imbalance(f) <= MaxImbalance {
		s.tilted = false
		return command.Move{}, false
	}
	if !s.tilted {
		s.tilted, s.next = true, now+ImbalanceDelay
	}
	if now < s.next {
		return command.Move{}, false
	}
	m, ok := relieve(f)
	if ok {
		s.next = now + MoveInterval
	}
	return m, ok
}

// Imbalance returns the load of the most loaded node divided by the mean load, 1 if
// there is no load. It counts only nodes that accept tenants.
func Imbalance(f Input) float64 {
	nodes := newBoard(f).open()
	var most, sum float64
	for _, p := range nodes {
		most, sum = max(most, p.weight), sum+p.weight
	}
	if sum == 0 {
		return 1
	}
	return most * float64(len(nodes)) / sum
}

func (b *board) open() []*place {
	return slices.DeleteFunc(slices.Clone(b.nodes), func(p *place) bool { return p.takes() != "" || p.Flapping || p.Full })
}

// relieve moves one idle tenant away from the most loaded node, but none that has slices
// there: its model servers would have to start again. It picks the move after which the
// more loaded of the two nodes has the least load, and makes no move that does not lower
// that peak.
func relieve(f Input) (command.Move, bool) {
	b := newBoard(f)
	nodes := b.open()
	if len(nodes) < 2 {
		return command.Move{}, false
	}
	from := slices.MaxFunc(nodes, byWeight)
	var best *Tenant
	var target *place
	var worst float64
	for i := range b.tenants {
		t := &b.tenants[i]
		if t.Assigned != from.ID || t.Busy || from.serves(t) {
			continue
		}
		to := b.lightest(t, from)
		if to == nil {
			continue
		}
		if peak := max(from.weight-weight(t), to.weight+weight(t)); peak < from.weight && (best == nil || peak < worst) {
			best, target, worst = t, to, peak
		}
	}
	if best == nil {
		return command.Move{}, false
	}
	return b.move(best, target), true
}

func (b *board) lightest(t *Tenant, from *place) *place {
	able, _ := b.candidates(t)
	able = slices.DeleteFunc(near(t, able), func(p *place) bool { return p == from || p.Flapping || p.Full })
	if len(able) == 0 {
		return nil
	}
	return slices.MinFunc(able, byWeight)
}

func byWeight(x, y *place) int {
	switch {
	case x.weight < y.weight:
		return -1
	case x.weight > y.weight:
		return 1
	}
	return 0
}
