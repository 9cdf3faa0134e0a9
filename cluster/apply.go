package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/hashicorp/raft"
)

// attemptStatus classifies the result of one attempt to apply a command.
type attemptStatus int

const (
	statusUnknown    attemptStatus = iota // the command may have been applied, or may still be applied
	statusNotApplied                      // the command was not and will not be applied
	statusRejected                        // the state machine rejected the command
	statusApplied                         // the state machine applied the command
)

// attemptOutcome is the result of one attempt to apply a command.
type attemptOutcome struct {
	status   attemptStatus
	logIndex uint64 // log index of the command, if it was applied or rejected
	result   any
	err      error // nil only if the command was applied
	inFlight bool  // set only with statusUnknown: the command may still be in transit to a leader
}

// applyAsLeader appends the command to the log of this node, which must be the leader, and waits until
// the state machine has applied it.
func (n *Node) applyAsLeader(ctx context.Context, cmd command.Command, raw []byte) attemptOutcome {
	if err := n.stopReason(); err != nil {
		return attemptOutcome{status: statusNotApplied, err: err}
	}
	if !n.restoreMu.TryRLock() {
		return attemptOutcome{status: statusNotApplied, err: errors.New("a snapshot is being restored")}
	}
	result := make(chan attemptOutcome, 1)
	begun := n.spawn(func() {
		f := n.raft.Apply(raw, raftTimeout(ctx))
		n.restoreMu.RUnlock()
		result <- n.outcomeOf(f)
	})
	if !begun {
		n.restoreMu.RUnlock()
		return attemptOutcome{status: statusNotApplied, err: errClosed}
	}
	select {
	case o := <-result:
		if o.status == statusApplied {
			n.announceCommit(ctx, cmd)
		}
		return o
	case <-n.failedCh: // raft may never respond
		return attemptOutcome{status: statusUnknown, err: errStopped}
	case <-ctx.Done():
		return attemptOutcome{status: statusUnknown, err: ctx.Err()}
	}
}

// announceCommit lets the other members learn promptly that cmd is committed, by appending a no-op
// entry. Otherwise they would learn it only from the next entry or after two commit timeouts, which
// would delay a follower that forwarded the command.
//
// After a key revocation it waits until the no-op entry is committed, so that the key stays revoked
// even on a node that later restarts without a quorum. A failure does not undo the command.
func (n *Node) announceCommit(ctx context.Context, cmd command.Command) {
	_, isReceipts := cmd.(*command.CommitReceipts) // usage commits are frequent, and followers can learn of them later
	if isReceipts || n.countOtherVoters() == 0 {
		return
	}
	if _, revoked := cmd.(*command.RevokeKey); revoked {
		_ = n.callRaft(ctx, "announce commit", func() error { return n.raft.Barrier(raftTimeout(ctx)).Error() })
		return
	}
	select {
	case n.commitAnnounceRequests <- struct{}{}:
	default:
	}
}

// announceCommitLoop appends a no-op Raft entry whenever announceCommit has asked for one. Requests that
// arrive close together share one entry.
func (n *Node) announceCommitLoop() {
	for {
		select {
		case <-n.commitAnnounceRequests:
			_ = n.callRaft(context.Background(), "announce commit", func() error { return n.raft.Barrier(time.Second).Error() })
		case <-n.done:
			return
		}
	}
}

// outcomeOf waits for raft's future and converts its result to an outcome.
func (n *Node) outcomeOf(f raft.ApplyFuture) attemptOutcome {
	err := f.Error()
	switch {
	case raftCallHadNoEffect(err):
		return attemptOutcome{status: statusNotApplied, err: err}
	case err != nil:
		return attemptOutcome{status: statusUnknown, err: err}
	}
	switch r, ok := f.Response().(applyResult); {
	case !ok:
		return attemptOutcome{status: statusUnknown, err: fmt.Errorf("unexpected result of type %T", f.Response())}
	case errors.Is(r.err, errStopped):
		return attemptOutcome{status: statusUnknown, err: r.err}
	case r.err != nil:
		return attemptOutcome{status: statusRejected, logIndex: f.Index(), err: r.err}
	default:
		return attemptOutcome{status: statusApplied, logIndex: f.Index(), result: r.result}
	}
}
