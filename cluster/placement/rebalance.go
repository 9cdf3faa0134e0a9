package placement

import (
	"cmp"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	// MaxImbalance is the highest Imbalance that does not cause rebalancing.
	MaxImbalance = 1.25
	// ImbalanceDelay is how long Imbalance must exceed MaxImbalance before rebalancing starts.
	ImbalanceDelay = 10 * time.Minute
	// MoveInterval is the minimum time between two rebalancing moves. It makes a returning node
	// fill up gradually.
	MoveInterval = time.Minute
)

// Balancer decides when to move tenants for balance. It is not safe for concurrent use.
// Its zero value is ready to use.
type Balancer struct {
	wasImbalanced bool          // Imbalance exceeded MaxImbalance in the previous call
	nextMoveAt    time.Duration // earliest time of the next move
}

// Next returns the next rebalancing move, if one is due. It moves one idle tenant at a time, after
// ImbalanceDelay and at most once per MoveInterval. now can come from any monotonic clock.
func (s *Balancer) Next(f Input, now time.Duration) (command.Move, bool) {
	if Imbalance(f) <= MaxImbalance {
		s.wasImbalanced = false
		return command.Move{}, false
	}
	if !s.wasImbalanced {
		s.wasImbalanced, s.nextMoveAt = true, now+ImbalanceDelay
	}
	if now < s.nextMoveAt {
		return command.Move{}, false
	}
	m, ok := rebalanceOnce(f)
	if ok {
		s.nextMoveAt = now + MoveInterval
	}
	return m, ok
}

// Imbalance returns the load of the most loaded node divided by the mean load, 1 if
// there is no load. It counts only nodes that accept tenants.
func Imbalance(f Input) float64 {
	nodes := newPlanner(f).healthyNodes()
	var peak, sum float64
	for _, p := range nodes {
		peak = max(peak, p.loadWeight)
		sum += p.loadWeight
	}
	if sum == 0 {
		return 1
	}
	return peak * float64(len(nodes)) / sum
}

// healthyNodes returns the nodes that take part in rebalancing.
func (pl *planner) healthyNodes() []*nodeState {
	return slices.DeleteFunc(slices.Clone(pl.nodes), func(p *nodeState) bool { return p.unavailableReason() != "" || p.Flapping || p.Full })
}

// rebalanceOnce moves one idle tenant away from the most loaded node. It picks the move that
// minimizes the higher load of the two nodes, and makes no move unless that peak drops. Tenants with
// slices stay, because their model servers would have to restart.
func rebalanceOnce(f Input) (command.Move, bool) {
	pl := newPlanner(f)
	nodes := pl.healthyNodes()
	if len(nodes) < 2 {
		return command.Move{}, false
	}
	from := slices.MaxFunc(nodes, compareByLoad)
	var best *Tenant
	var target *nodeState
	var worst float64
	for i := range pl.tenants {
		t := &pl.tenants[i]
		if t.Assigned != from.ID || t.Busy || from.hasGPUSliceOf(t) {
			continue
		}
		to := pl.leastLoadedTarget(t, from)
		if to == nil {
			continue
		}
		if peak := max(from.loadWeight-tenantLoadWeight(t), to.loadWeight+tenantLoadWeight(t)); peak < from.loadWeight &&
			(best == nil || peak < worst) {
			best = t
			target = to
			worst = peak
		}
	}
	if best == nil {
		return command.Move{}, false
	}
	return pl.move(best, target), true
}

// leastLoadedTarget returns the least loaded healthy node other than from that can run the tenant,
// or nil.
func (pl *planner) leastLoadedTarget(t *Tenant, from *nodeState) *nodeState {
	eligible, _ := pl.candidates(t)
	eligible = slices.DeleteFunc(nodesWithUpToDateReplica(t, eligible),
		func(p *nodeState) bool { return p == from || p.Flapping || p.Full })
	if len(eligible) == 0 {
		return nil
	}
	return slices.MinFunc(eligible, compareByLoad)
}

func compareByLoad(x, y *nodeState) int { return cmp.Compare(x.loadWeight, y.loadWeight) }
