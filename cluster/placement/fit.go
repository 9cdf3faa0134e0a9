package placement

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// planner is a working copy of an Input that is updated as decisions are made.
type planner struct {
	nodes           []*nodeState // sorted by ID
	byID            map[string]*nodeState
	tenants         []Tenant // sorted by ID
	totalLoadWeight float64  // sum of the load weights of all tenants; see tenantLoadWeight
}

// nodeState is a node together with the totals of the tenants assigned to it.
type nodeState struct {
	Node
	reserved     command.Capacity // sum of the tenants' reservations
	loadWeight   float64          // total load of the node's tenants; see tenantLoadWeight
	replicaCount int              // number of journal replicas on the node
}

func newPlanner(f Input) *planner {
	pl := &planner{byID: map[string]*nodeState{}}
	for _, n := range f.Nodes {
		p := &nodeState{Node: n}
		pl.nodes = append(pl.nodes, p)
		pl.byID[n.ID] = p
	}
	slices.SortFunc(pl.nodes, func(x, y *nodeState) int { return cmp.Compare(x.ID, y.ID) })
	pl.tenants = slices.SortedFunc(slices.Values(f.Tenants), func(x, y Tenant) int { return cmp.Compare(x.ID, y.ID) })
	for i := range pl.tenants {
		t := &pl.tenants[i]
		pl.totalLoadWeight += tenantLoadWeight(t)
		if p := pl.byID[t.Assigned]; p != nil {
			p.adjustResourceTotals(t, 1)
		}
		for _, r := range slices.Concat(t.Voters, t.Learners) {
			if p := pl.byID[r.Node]; p != nil && p.DiskID == r.DiskID {
				p.replicaCount++
			}
		}
	}
	return pl
}

// tenantLoadWeight returns a tenant's load plus a small constant, so that idle tenants are spread
// over the nodes as well.
func tenantLoadWeight(t *Tenant) float64 {
	const idle = 0.01
	return idle + max(0, t.Load)
}

// adjustResourceTotals adds the tenant to the node's totals if sign is 1, and removes it if sign is -1.
func (n *nodeState) adjustResourceTotals(t *Tenant, sign int64) {
	n.reserved.MemoryBytes += sign * t.Reserve.MemoryBytes
	n.reserved.CPUMilli += sign * t.Reserve.CPUMilli
	n.loadWeight += float64(sign) * tenantLoadWeight(t)
	if sign > 0 {
		n.Allocations, _ = n.allocateGPUClaims(t)
	} else {
		n.Allocations = slices.DeleteFunc(slices.Clone(n.Allocations), func(s gpu.Allocation) bool { return s.Tenant == string(t.ID) })
	}
}

// unavailableReason returns why the node accepts no new tenants, or "" if it accepts them.
func (n *nodeState) unavailableReason() string {
	switch {
	case !n.Alive:
		return "is down"
	case n.Silent:
		return "is not responding"
	case n.Draining:
		return "is draining"
	case n.Outdated:
		return "runs an older version"
	}
	return ""
}

// violatedConstraintReason returns why the node is excluded because the tenant is pinned to another node or
// requires other labels, or "" if neither applies.
func (n *nodeState) violatedConstraintReason(t *Tenant) string {
	if t.Pin != "" && t.Pin != n.ID {
		return "the tenant is pinned to " + t.Pin
	}
	return n.missingLabelReason(t.Labels)
}

// missingLabelReason describes the first of the labels that the node lacks, or returns "".
func (n *nodeState) missingLabelReason(labels map[string]string) string {
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		if n.Labels[k] != labels[k] {
			return fmt.Sprintf("lacks the label %s=%s", k, labels[k])
		}
	}
	return ""
}

// missingReplicaReason returns why the node cannot take over the tenant's journal, or "" if it can. The
// node's current disk must be one of the journal's voters.
func (n *nodeState) missingReplicaReason(t *Tenant) string {
	if len(t.Voters) == 0 || slices.Contains(t.Voters, command.Replica{Node: n.ID, DiskID: n.DiskID}) {
		return ""
	}
	if slices.ContainsFunc(t.Voters, func(r command.Replica) bool { return r.Node == n.ID }) {
		return "has a new disk without the tenant's journal"
	}
	return "has no replica of the tenant's journal"
}

// insufficientCapacityReason returns why the node lacks capacity for the tenant, or "" if it has enough.
func (n *nodeState) insufficientCapacityReason(t *Tenant) string {
	if m := n.Capacity.MemoryBytes; m > 0 && n.reserved.MemoryBytes+t.Reserve.MemoryBytes > m {
		return fmt.Sprintf("has %d MiB of memory left", max(0, m-n.reserved.MemoryBytes)>>20)
	}
	if c := n.Capacity.CPUMilli; c > 0 && n.reserved.CPUMilli+t.Reserve.CPUMilli > c {
		return fmt.Sprintf("has %d thousandths of a core left", max(0, c-n.reserved.CPUMilli))
	}
	return ""
}

// rejectionReason returns the first reason why the node cannot run the tenant, or "" if it can.
func (n *nodeState) rejectionReason(t *Tenant) string {
	return cmp.Or(n.violatedConstraintReason(t), n.unavailableReason(), n.missingReplicaReason(t), n.insufficientCapacityReason(t))
}

// candidates returns the nodes that can run the tenant and the reasons why the others cannot.
func (pl *planner) candidates(t *Tenant) (eligible []*nodeState, reason string) {
	if len(pl.nodes) == 0 {
		return nil, "the cluster has no nodes"
	}
	if t.Pin != "" && pl.byID[t.Pin] == nil {
		return nil, "the tenant is pinned to " + t.Pin + ", which is not a member of the cluster"
	}
	var reasons []string
	for _, p := range pl.nodes {
		if t.Pin != "" && t.Pin != p.ID {
			continue
		}
		if r := p.rejectionReason(t); r != "" {
			reasons = append(reasons, p.ID+" "+r)
			continue
		}
		eligible = append(eligible, p)
	}
	if t.Pin != "" && len(eligible) == 0 {
		return nil, "the tenant is pinned: " + strings.Join(reasons, "; ")
	}
	return eligible, strings.Join(reasons, "; ")
}

// chooseNode returns the best node for the tenant among the eligible nodes.
func (pl *planner) chooseNode(t *Tenant, eligible []*nodeState) *nodeState {
	eligible = filterPreferred(eligible, (*nodeState).hasDiskSpace)
	eligible = filterPreferred(eligible, func(p *nodeState) bool { return p.hasRoomForRequestedGPUSlices(t) })
	eligible = nodesWithUpToDateReplica(t, filterPreferred(eligible, (*nodeState).isStable))
	return slices.MaxFunc(eligible, func(x, y *nodeState) int {
		return cmp.Or(cmp.Compare(pl.scoreNode(x, t), pl.scoreNode(y, t)),
			cmp.Compare(rendezvousHash(t.ID, x.ID), rendezvousHash(t.ID, y.ID)))
	})
}

func (n *nodeState) hasDiskSpace() bool { return !n.Full }
func (n *nodeState) isStable() bool     { return !n.Flapping }

// filterPreferred returns the eligible nodes for which good is true, or all of them if there are none.
func filterPreferred(eligible []*nodeState, good func(*nodeState) bool) []*nodeState {
	list := slices.DeleteFunc(slices.Clone(eligible), func(p *nodeState) bool { return !good(p) })
	if len(list) == 0 {
		return eligible
	}
	return list
}

// nodesWithUpToDateReplica returns the eligible nodes whose replica of the tenant's journal is at most
// maxReplicaLagRecords records behind the best one among them.
func nodesWithUpToDateReplica(t *Tenant, eligible []*nodeState) []*nodeState {
	var best Position
	for _, p := range eligible {
		at := t.Positions[p.ID]
		if cmp.Or(cmp.Compare(at.Epoch, best.Epoch), cmp.Compare(at.Seq, best.Seq)) > 0 {
			best = at
		}
	}
	return slices.DeleteFunc(slices.Clone(eligible), func(p *nodeState) bool {
		at := t.Positions[p.ID]
		return at.Epoch != best.Epoch || at.Seq+maxReplicaLagRecords < best.Seq
	})
}

// scoreNode rates a node for the tenant, as Nomad's ScoreFitSpread does: higher is better.
// More free capacity raises the score. A node that runs out of one resource loses more
// than it can gain by another. The node's load is compared with the load of the whole
// cluster, so without reservations the least loaded node wins.
func (pl *planner) scoreNode(p *nodeState, t *Tenant) float64 {
	score := math.Pow(10, freeFraction(p.loadWeight+tenantLoadWeight(t), pl.totalLoadWeight+tenantLoadWeight(t)))
	score += math.Pow(10, freeFraction(float64(p.reserved.MemoryBytes+t.Reserve.MemoryBytes), float64(p.Capacity.MemoryBytes)))
	score += math.Pow(10, freeFraction(float64(p.reserved.CPUMilli+t.Reserve.CPUMilli), float64(p.Capacity.CPUMilli)))
	// Round, so that ties do not depend on the order in which the weights were summed.
	return math.Round(score * 1e9)
}

// freeFraction returns the unused fraction of total. A total of 0 means unlimited.
func freeFraction(used, total float64) float64 {
	if total <= 0 {
		return 1
	}
	return 1 - used/total
}

// rendezvousHash returns a hash of tenant and node that breaks ties. It spreads tenants
// evenly and is the same on every node.
func rendezvousHash(tenant bulkhead.TenantID, node string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(tenant)) // never fails
	h.Write([]byte{0})
	h.Write([]byte(node))
	// In FNV the last byte barely affects the high bits, so mix the result.
	x := h.Sum64()
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	return x
}
