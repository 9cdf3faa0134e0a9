package cluster

import (
	"context"
	"crypto/rand"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// VerifyLeader returns nil if a majority of the voters confirmed, after the call began,
// that this node is the leader.
func (n *Node) VerifyLeader(ctx context.Context) error {
	ctx, cancel := n.withProposeTimeout(ctx)
	defer cancel()
	return n.callRaft(ctx, "verify leadership", func() error { return n.raft.VerifyLeader().Error() })
}

// ProposeAsLeader proposes a command that is valid only if this node is still the leader. Unlike
// Propose, it makes one attempt and never forwards the command. If this node was paused and another
// leader was elected in the meantime, the command is not applied.
func (n *Node) ProposeAsLeader(ctx context.Context, cmd command.Command) (any, error) {
	id := "l" + rand.Text()
	raw, err := n.encode(id, cmd)
	if err != nil {
		return nil, err
	}
	ctx, cancel := n.withProposeTimeout(ctx)
	defer cancel()
	switch o := n.applyAsLeader(ctx, cmd, raw); o.status {
	case statusApplied:
		return o.result, nil
	case statusRejected:
		return nil, o.err
	case statusNotApplied:
		return nil, unavailableError(o.err)
	default:
		return nil, &UnknownOutcomeError{id, o.err}
	}
}
