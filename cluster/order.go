package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/hashicorp/raft"
)

// fate is the result of one attempt to apply a command.
type fate int

const (
	unknown fate = iota // the command may have been applied, or may be later
	not                 // the command was not and will not be applied
	refused             // the state machine refused it
	applied
)

type outcome struct {
	fate     fate
	index    uint64 // log index of the command, if applied or refused
	result   any
	err      error // nil only if applied
	inFlight bool  // the command may still be on its way to a leader; only if unknown
}

// order appends the command to the log, with this node as the leader, and waits until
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
	case <-n.dead: // raft may never answer
		return outcome{fate: unknown, err: errStopped}
	case <-ctx.Done():
		return outcome{fate: unknown, err: ctx.Err()}
	}
}

// spread tells the other members that cmd is committed. Otherwise they would learn it
// only from the next entry or after two commit timeouts, which is long for a node that
// forwarded the command and waits for it. An extra log entry without effect tells them
// at once.
//
// After a revocation of a key, spread waits until that entry is committed. So the key
// stays revoked even on a node that later restarts alone. An error does not undo the
// command.
func (n *Node) spread(ctx context.Context, cmd command.Command) {
	if _, many := cmd.(*command.CommitReceipts); many || n.otherVoters() == 0 { // receipts are frequent, and nobody waits for them
		return
	}
	if _, revoked := cmd.(*command.RevokeKey); revoked {
		_ = n.await(ctx, "spread", func() error { return n.raft.Barrier(left(ctx)).Error() })
		return
	}
	select {
	case n.news <- struct{}{}:
	default:
	}
}

// spreadNews writes one entry without effect for all commands that spread announced
// meanwhile.
func (n *Node) spreadNews() {
	for {
		select {
		case <-n.news:
			_ = n.await(context.Background(), "spread", func() error { return n.raft.Barrier(time.Second).Error() })
		case <-n.done:
			return
		}
	}
}

// ordered waits for raft's result and converts it to an outcome.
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
		return outcome{fate: unknown, err: fmt.Errorf("answer of type %T", f.Response())}
	case errors.Is(r.err, errStopped):
		return outcome{fate: unknown, err: r.err}
	case r.err != nil:
		return outcome{fate: refused, index: f.Index(), err: r.err}
	default:
		return outcome{fate: applied, index: f.Index(), result: r.result}
	}
}
