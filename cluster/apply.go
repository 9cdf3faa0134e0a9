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
type fate int

const (
	unknown fate = iota // the command may have been applied, or may still be applied
	not                 // the command was not and will not be applied
	refused             // the state machine rejected the command
	applied             // the state machine applied the command
)

// outcome is the result of one attempt to apply a command.
type outcome struct {
	fate     fate
	index    uint64 // log index of the command, if it was applied or rejected
	result   any
	err      error // nil only if the command was applied
	inFlight bool  // with statusUnknown: the command may still be in transit to a leader
}

// applyAsLeader appends the command to the log of this node, which must be the leader, and waits until
// the state machine has applied it.
func (n *Node) order(ctx context.Context, cmd command.Command, raw []byte) outcome {
	if err := n.stopped(); err != nil {
		return outcome{fate: not, err: err}
	}
	if !n.restoring.TryRLock() {
		return outcome{fate: not, err: errors.New("a snapshot is being restored")}
	}
	answer := make(chan outcome, 1)
	begun := n.spawn(func() {
		f := n.raft.Apply(raw, left(ctx))
		n.restoring.RUnlock()
		answer <- n.ordered(f)
	})
	if !begun {
		n.restoring.RUnlock()
		return outcome{fate: not, err: errClosed}
	}
	select {
	case o := <-answer:
		if o.fate == applied {
			n.spread(ctx, cmd)
		}
		return o
	case <-n.dead: // raft may never respond
		return outcome{fate: unknown, err: errStopped}
	case <-ctx.Done():
		return outcome{fate: unknown, err: ctx.Err()}
	}
}

// announceCommit lets the other members learn promptly that cmd is committed, by appending a no-op
// entry. Otherwise they would learn it only from the next entry or after two commit timeouts, which
// would delay a follower that forwarded the command.
//
// After a key revocation it waits until the no-op entry is committed, so that the key stays revoked
// even on a node that later restarts without a quorum. A failure does not undo the command.
func (n *Node) spread(ctx context.Context, cmd command.Command) {
	_, isReceipts := cmd.(*command.CommitReceipts) // frequent, and not urgent for followers
	if isReceipts || n.otherVoters() == 0 {
		return
	}
	if _, revoked := cmd.(*command.RevokeKey); revoked {
		_ = n.await(ctx, "announce commit", func() error { return n.raft.Barrier(left(ctx)).Error() })
		return
	}
	select {
	case n.news <- struct{}{}:
	default:
	}
}

// announceCommitLoop appends one no-op entry for all calls of announceCommit since the previous one.
func (n *Node) spreadNews() {
	for {
		select {
		case <-n.news:
			_ = n.await(context.Background(), "announce commit", func() error { return n.raft.Barrier(time.Second).Error() })
		case <-n.done:
			return
		}
	}
}

// outcomeOf waits for raft's future and converts its result to an outcome.
func (n *Node) ordered(f raft.ApplyFuture) outcome {
	err := f.Error()
	switch {
	case certainlyNot(err):
		return outcome{fate: not, err: err}
	case err != nil:
		return outcome{fate: unknown, err: err}
	}
	switch r, ok := f.Response().(answered); {
	case !ok:
		return outcome{fate: unknown, err: fmt.Errorf("unexpected result of type %T", f.Response())}
	case errors.Is(r.err, errStopped):
		return outcome{fate: unknown, err: r.err}
	case r.err != nil:
		return outcome{fate: refused, index: f.Index(), err: r.err}
	default:
		return outcome{fate: applied, index: f.Index(), result: r.result}
	}
}
