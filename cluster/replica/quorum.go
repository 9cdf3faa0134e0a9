package replica

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// Replicas lists the replicas of a tenant's journal.
type Replicas struct {
	Voters   []command.Replica
	Learners []command.Replica // receive the journal but do not count towards a quorum
}

// Equal reports whether r and o list the same replicas, in any order.
func (r Replicas) Equal(o Replicas) bool {
	return sameSet(r.Voters, o.Voters) && sameSet(r.Learners, o.Learners)
}

func sameSet(a, b []command.Replica) bool {
	if len(a) != len(b) {
		return false
	}
	for _, r := range a {
		if !slices.Contains(b, r) {
			return false
		}
	}
	return true
}

// quorumSize returns the size of a majority of n voters.
func quorumSize(n int) int { return n/2 + 1 }

// withVoter returns voters with learner added. If a voter is on the same node, with a disk that has since
// been replaced, learner takes its place.
func withVoter(voters []command.Replica, learner command.Replica) []command.Replica {
	set := slices.Clone(voters)
	for i, v := range set {
		if v.Node == learner.Node {
			set[i] = learner
			return set
		}
	}
	return append(set, learner)
}

func withoutReplica(set []command.Replica, r command.Replica) []command.Replica {
	return slices.DeleteFunc(slices.Clone(set), func(other command.Replica) bool { return other == r })
}

// quorumSeq returns the last record that is on a quorum of the voters. The voter self holds every
// record up to head, and acked returns the last record that another voter holds.
func quorumSeq(voters []command.Replica, self command.Replica, head uint64, acked func(command.Replica) uint64) uint64 {
	var seqs []uint64
	for _, v := range voters {
		if v == self {
			seqs = append(seqs, head)
		} else {
			seqs = append(seqs, acked(v))
		}
	}
	if len(seqs) == 0 {
		return 0
	}
	slices.Sort(seqs)
	return seqs[len(seqs)-quorumSize(len(seqs))]
}

// isMoreUpToDate reports whether a failover prefers replica a to replica b: the later epoch wins, then the
// greater length. Length alone is not enough, because the end of a long replica may come from a node that ran
// the tenant earlier, and may never have been acknowledged.
func isMoreUpToDate(a, b Position) bool {
	if a.Epoch != b.Epoch {
		return a.Epoch > b.Epoch
	}
	return a.Seq > b.Seq
}
