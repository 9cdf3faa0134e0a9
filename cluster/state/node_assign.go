package state

import (
	"cmp"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	maxTenantMovesPerCommand = 4096 // maximum number of moves in one command
	maxReplicas              = 7    // maximum number of voters, and of learners, per tenant
)

// Replicas lists the replicas of a tenant's journal, sorted by node.
type Replicas struct {
	Voters   []command.Replica `json:"voters"`
	Learners []command.Replica `json:"learners,omitempty"`
}

// assignTenants performs every valid move and returns the tenants that moved. It does not raise their
// configuration revision (Rev), because a tenant's configuration does not depend on its node.
func (t *tx) assignTenants(cmd *command.Assign) (moved []bulkhead.TenantID, err error) {
	if len(cmd.Moves) == 0 || len(cmd.Moves) > maxTenantMovesPerCommand {
		return moved, invalidCommandError("moves", "A command must move 1 to 4096 tenants.")
	}
	moved = []bulkhead.TenantID{}
	var rejection error
	for i := range cmd.Moves {
		if err := t.applyMove(&cmd.Moves[i]); err == nil {
			moved = append(moved, cmd.Moves[i].Tenant)
		} else if rejection == nil {
			rejection = err
		}
	}
	if len(moved) == 0 {
		return moved, rejection
	}
	return moved, nil
}

// applyMove reassigns one tenant, provided that it is still on the node that the move expects.
func (t *tx) applyMove(m *command.Move) error {
	rec, err := t.liveTenant(m.Tenant)
	if err != nil {
		return err
	}
	if rec.Assigned != m.From {
		return bulkhead.NewError(bulkhead.CodeMoved,
			"Tenant "+quoteTruncated(string(m.Tenant))+" is not on node "+quoteTruncated(m.From)+" anymore.")
	}
	if m.To != "" && m.To != m.From {
		to, err := t.member(m.To)
		if err != nil {
			return err
		}
		if to.Draining {
			return bulkhead.NewError(bulkhead.CodeNodeDraining, "Node "+quoteTruncated(m.To)+" is draining and cannot take more tenants.")
		}
	}
	if len(rec.Voters) == 0 && len(m.Voters) > 0 {
		if rec.Voters, err = t.validatedReplicas(nil, m.Voters); err != nil {
			return err
		}
	}
	rec.Assigned = m.To
	t.storeTenantKeepingRev(m.Tenant, &rec)
	return nil
}

// setReplicas replaces the voters and learners of a tenant's journal. At most one voter
// changes at a time, so every majority of the old voters overlaps every majority of the
// new ones.
func (t *tx) setReplicas(cmd *command.SetReplicas) (current Replicas, err error) {
	rec, err := t.liveTenant(cmd.Tenant)
	if err != nil {
		return current, err
	}
	if cmd.Epoch != rec.Epoch {
		return current, bulkhead.NewError(bulkhead.CodeStaleEpoch, "Only the owner of the tenant's current epoch may change its replicas.")
	}
	if len(cmd.Voters) == 0 {
		return current, invalidCommandError("voters", "A journal must have 1 to 7 voters.")
	}
	voters, err := t.validatedReplicas(rec.Voters, cmd.Voters)
	if err != nil {
		return current, err
	}
	learners, err := t.validatedReplicas(rec.Learners, cmd.Learners)
	if err != nil {
		return current, err
	}
	if slices.ContainsFunc(learners, func(r command.Replica) bool { return slices.Contains(voters, r) }) {
		return current, invalidCommandError("learners", "A replica cannot be both a voter and a learner.")
	}
	if !slices.Equal(voters, rec.Voters) {
		if !slices.Equal(sortedReplicas(cmd.OldVoters), rec.Voters) {
			return current, replicasConflictError("The voters of tenant " + quoteTruncated(string(cmd.Tenant)) + " have changed.")
		}
		if err := t.checkVoterChange(cmd.AcceptLoss, rec.Voters, voters); err != nil {
			return current, err
		}
	}
	if !slices.Equal(voters, rec.Voters) || !slices.Equal(learners, rec.Learners) {
		rec.Voters, rec.Learners = voters, learners
		t.storeTenantKeepingRev(cmd.Tenant, &rec)
	}
	return Replicas{Voters: rec.Voters, Learners: rec.Learners}, nil
}

// checkVoterChange returns an error if replacing the voters old with voters could lose acknowledged
// records.
func (t *tx) checkVoterChange(acceptLoss bool, old, voters []command.Replica) error {
	if !acceptLoss {
		if countMissing(old, voters) > 1 || countMissing(voters, old) > 1 {
			return replicasConflictError("Only one voter can be replaced at a time.")
		}
		return nil
	}
	if countMissing(voters, old) > 0 {
		return replicasConflictError("A voter cannot be added while accepting a loss.")
	}
	for _, r := range old {
		if n, ok := t.nodes.get(r.Node); ok && n.DiskID == r.DiskID && !slices.Contains(voters, r) {
			return replicasConflictError("The replica on node " + quoteTruncated(r.Node) +
				" is not lost, because the node is still a member.")
		}
	}
	return nil
}

// validatedReplicas returns a sorted copy of set, or an error if it is invalid. A replica that is
// also in old may stay even if its node was removed. A new replica must name a member and its
// current disk.
func (t *tx) validatedReplicas(old, set []command.Replica) ([]command.Replica, error) {
	set = sortedReplicas(set)
	if err := checkReplicas(set); err != nil {
		return nil, err
	}
	for _, r := range set {
		if slices.Contains(old, r) {
			continue
		}
		n, err := t.member(r.Node)
		if err != nil {
			return nil, err
		}
		if n.DiskID != r.DiskID {
			return nil, replicasConflictError("Node " + quoteTruncated(r.Node) + " has a different disk now.")
		}
	}
	return set, nil
}

// checkReplicas returns an error if a sorted set is malformed.
func checkReplicas(set []command.Replica) error {
	if len(set) > maxReplicas {
		return invalidCommandError("voters", "A journal can have at most 7 voters and 7 learners.")
	}
	for i, r := range set {
		if !bulkhead.ValidName(r.Node) || !validRandomID(r.DiskID) {
			return invalidCommandError("voters", "A replica must have a valid node ID and disk ID.")
		}
		if i > 0 && set[i-1].Node >= r.Node {
			return invalidCommandError("voters", "A node can hold only one replica of a journal.")
		}
	}
	return nil
}

// sortedReplicas returns a sorted copy of set, or nil if set is empty, so that equal sets have
// equal encodings.
func sortedReplicas(set []command.Replica) []command.Replica {
	if len(set) == 0 {
		return nil
	}
	set = slices.Clone(set)
	slices.SortFunc(set, func(a, b command.Replica) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.DiskID, b.DiskID))
	})
	return set
}

// countMissing returns how many elements of a are not in b.
func countMissing(a, b []command.Replica) (n int) {
	for _, r := range a {
		if !slices.Contains(b, r) {
			n++
		}
	}
	return n
}

func replicasConflictError(message string) error {
	return bulkhead.NewError(bulkhead.CodeReplicasConflict, message)
}

// nodeTenantKey returns the tree key of an assignment; assignments are sorted by node.
// Neither part contains NUL.
func nodeTenantKey(node string, id bulkhead.TenantID) string { return node + "\x00" + string(id) }
