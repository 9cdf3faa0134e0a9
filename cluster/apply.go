package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/hashicorp/raft"
)

// proposalAttemptStatus classifies the result of one attempt to apply a command.
type proposalAttemptStatus int

const (
	statusUnknown    proposalAttemptStatus = iota // the command may have been applied, or may still be applied
	statusNotApplied                              // the command was not and will not be applied
	statusRejected                                // the state machine rejected the command
	statusApplied                                 // the state machine applied the command
)

// proposalAttemptOutcome is the result of one attempt to apply a command.
type proposalAttemptOutcome struct {
	status   proposalAttemptStatus
	logIndex uint64 // log index of the command, if it was applied or rejected
	result   any
	err      error // nil only if the command was applied
	inFlight bool  // set only with statusUnknown: the command may still be in transit to a leader
}

// applyAsLeader appends the command to the log of this node, which must be the leader, and waits until
// the state machine has applied it.
func (n *Node) applyAsLeader(ctx context.Context, cmd command.Command, raw []byte) proposalAttemptOutcome {
	if err := n.stopReason(); err != nil {
		return proposalAttemptOutcome{status: statusNotApplied, err: err}
	}
	if !n.restoreMu.TryRLock() {
		return proposalAttemptOutcome{status: statusNotApplied, err: errors.New("a snapshot is being restored")}
	}
	result := make(chan proposalAttemptOutcome, 1)
	begun := n.spawn(func() {
		f := n.raft.Apply(raw, raftTimeout(ctx))
		n.restoreMu.RUnlock()
		result <- n.outcomeOf(f)
	})
	if !begun {
		n.restoreMu.RUnlock()
		return proposalAttemptOutcome{status: statusNotApplied, err: errClosed}
	}
	select {
	case o := <-result:
		if o.status == statusApplied {
			n.notifyFollowersOfCommit(ctx, cmd)
		}
		return o
	case <-n.failedCh: // raft may never respond
		return proposalAttemptOutcome{status: statusUnknown, err: errStopped}
	case <-ctx.Done():
		return proposalAttemptOutcome{status: statusUnknown, err: ctx.Err()}
	}
}

// notifyFollowersOfCommit lets the other members learn promptly that cmd is committed, by appending a no-op
// entry. Otherwise they would learn it only from the next entry or after two commit timeouts, which
// would delay a follower that forwarded the command.
//
// After a key revocation it waits until the no-op entry is committed, so that the key stays revoked
// even on a node that later restarts without a quorum. A failure does not undo the command.
func (n *Node) notifyFollowersOfCommit(ctx context.Context, cmd command.Command) {
	_, isReceipts := cmd.(*command.CommitReceipts) // usage commits are frequent, and followers can learn of them later
	if isReceipts || n.countOtherVoters() == 0 {
		return
	}
	if _, revoked := cmd.(*command.RevokeKey); revoked {
		_ = n.callRaft(ctx, "announce commit", func() error { return n.raft.Barrier(raftTimeout(ctx)).Error() })
		return
	}
	select {
	case n.noopEntryRequests <- struct{}{}:
	default:
	}
}

// notifyFollowersOfCommitLoop appends a no-op Raft entry whenever notifyFollowersOfCommit has asked for one.
// Requests that arrive close together share one entry.
func (n *Node) notifyFollowersOfCommitLoop() {
	for {
		select {
		case <-n.noopEntryRequests:
			_ = n.callRaft(context.Background(), "announce commit", func() error { return n.raft.Barrier(time.Second).Error() })
		case <-n.done:
			return
		}
	}
}

// outcomeOf waits for raft's future and converts its result to an outcome.
func (n *Node) outcomeOf(f raft.ApplyFuture) proposalAttemptOutcome {
	err := f.Error()
	switch {
	case raftCallHadNoEffect(err):
		return proposalAttemptOutcome{status: statusNotApplied, err: err}
	case err != nil:
		return proposalAttemptOutcome{status: statusUnknown, err: err}
	}
	switch r, ok := f.Response().(applyResult); {
	case !ok:
		return proposalAttemptOutcome{status: statusUnknown, err: fmt.Errorf("unexpected result of type %T", f.Response())}
	case errors.Is(r.err, errStopped):
		return proposalAttemptOutcome{status: statusUnknown, err: r.err}
	case r.err != nil:
		return proposalAttemptOutcome{status: statusRejected, logIndex: f.Index(), err: r.err}
	default:
		return proposalAttemptOutcome{status: statusApplied, logIndex: f.Index(), result: r.result}
	}
}
