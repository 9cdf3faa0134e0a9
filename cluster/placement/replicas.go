package placement

import (
	"cmp"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// chooseVoters selects the voters for a new tenant's journal: owner, the node that runs the tenant, and two
// other nodes. It prefers live nodes, then nodes with fewer replicas. A node that is down is still better than
// no third voter: the quorum is two either way, and the node counts again when it returns.
func (pl *planner) chooseVoters(t *Tenant, owner *nodeState) []command.Replica {
	others := slices.DeleteFunc(slices.Clone(pl.nodes), func(p *nodeState) bool { return p == owner || p.DiskID == "" })
	slices.SortFunc(others, func(x, y *nodeState) int {
		return cmp.Or(
			cmp.Compare(rankNodeForNewReplica(x), rankNodeForNewReplica(y)),
			cmp.Compare(x.replicaCount, y.replicaCount),
			cmp.Compare(rendezvousHash(t.ID, y.ID), rendezvousHash(t.ID, x.ID)),
		)
	})
	chosen := append([]*nodeState{owner}, others[:min(len(others), ReplicationFactor-1)]...)
	voters := make([]command.Replica, 0, len(chosen))
	for _, p := range chosen {
		p.replicaCount++
		voters = append(voters, command.Replica{Node: p.ID, DiskID: p.DiskID})
	}
	slices.SortFunc(voters, compareByNode)
	return voters
}

// rankNodeForNewReplica rates how suitable a node is for a new replica. Lower is better.
func rankNodeForNewReplica(p *nodeState) int {
	switch {
	case p.Alive && !p.Silent && !p.Draining && !p.Full:
		return 0
	case p.Alive:
		return 1
	}
	return 2
}

func compareByNode(x, y command.Replica) int { return cmp.Compare(x.Node, y.Node) }

// Repairs returns the journals whose learners (new replicas that do not vote yet) must change to replace
// missing replicas. A replica is missing if a voter's disk was wiped, its node was removed, or the cluster
// had too few nodes when the tenant was created. A node that is merely down is not replaced, because its
// replica is still valid. Learners whose disk or node is gone are dropped.
func Repairs(f Input) (list []Repair) {
	pl := newPlanner(f)
	for i := range pl.tenants {
		t := &pl.tenants[i]
		if len(t.Voters) == 0 {
			continue
		}
		if learners := pl.chooseLearners(t); !slices.Equal(learners, t.Learners) {
			list = append(list, Repair{Tenant: t.ID, Epoch: t.Epoch, Voters: t.Voters, Learners: learners})
		}
	}
	return list
}

// UnderReplicated returns the number of tenants whose journal has too few voting replicas whose node and disk
// still exist, or a voter whose replica is being repaired.
func UnderReplicated(f Input) (tenants int) {
	pl := newPlanner(f)
	for i := range pl.tenants {
		if t := &pl.tenants[i]; len(t.Voters) > 0 && (pl.countMissingVoters(t) > 0 || pl.hasReplicaUnderRepair(t)) {
			tenants++
		}
	}
	return tenants
}

// hasReplicaUnderRepair reports whether the replica of one of the tenant's voters is being repaired.
func (pl *planner) hasReplicaUnderRepair(t *Tenant) bool {
	return slices.ContainsFunc(t.Voters, func(v command.Replica) bool {
		return pl.replicaExists(v) && slices.Contains(t.Repairing, v.Node)
	})
}

// countMissingVoters returns how many more voters the tenant's journal needs.
func (pl *planner) countMissingVoters(t *Tenant) int {
	good := 0
	for _, v := range t.Voters {
		if pl.replicaExists(v) {
			good++
		}
	}
	return max(0, min(ReplicationFactor, len(pl.nodes))-good)
}

// chooseLearners returns the learners that the tenant's journal should have, one per missing voter.
func (pl *planner) chooseLearners(t *Tenant) []command.Replica {
	missing := pl.countMissingVoters(t)
	keep := slices.DeleteFunc(slices.Clone(t.Learners), func(r command.Replica) bool {
		return !pl.replicaExists(r) || slices.Contains(t.Voters, r)
	})
	if len(keep) >= missing {
		return keep[:missing:missing]
	}
	return slices.Concat(keep, pl.newLearners(t, keep, missing-len(keep)))
}

// replicaExists reports whether the replica's node is a member and still has the same disk.
func (pl *planner) replicaExists(r command.Replica) bool {
	p := pl.byID[r.Node]
	return p != nil && p.DiskID == r.DiskID
}

// newLearners selects up to n healthy nodes that are neither voters nor in keep.
func (pl *planner) newLearners(t *Tenant, keep []command.Replica, n int) []command.Replica {
	has := slices.Concat(t.Voters, keep)
	free := slices.DeleteFunc(slices.Clone(pl.nodes), func(p *nodeState) bool {
		return !p.Alive || p.Silent || p.Draining || p.Full || p.DiskID == "" ||
			slices.Contains(has, command.Replica{Node: p.ID, DiskID: p.DiskID})
	})
	slices.SortFunc(free, func(x, y *nodeState) int {
		// Prefer to rebuild a wiped voter's replica on the same node.
		return cmp.Or(
			cmp.Compare(oneIfAlreadyVoter(t, y), oneIfAlreadyVoter(t, x)),
			cmp.Compare(x.replicaCount, y.replicaCount),
			cmp.Compare(rendezvousHash(t.ID, y.ID), rendezvousHash(t.ID, x.ID)),
		)
	})
	free = free[:min(n, len(free))]
	list := make([]command.Replica, 0, len(free))
	for _, p := range free {
		p.replicaCount++
		list = append(list, command.Replica{Node: p.ID, DiskID: p.DiskID})
	}
	slices.SortFunc(list, compareByNode)
	return list
}

// oneIfAlreadyVoter returns 1 if the node is one of the tenant's voters, even with an earlier disk, and 0
// otherwise.
func oneIfAlreadyVoter(t *Tenant, p *nodeState) int {
	if slices.ContainsFunc(t.Voters, func(r command.Replica) bool { return r.Node == p.ID }) {
		return 1
	}
	return 0
}
