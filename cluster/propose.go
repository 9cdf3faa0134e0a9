package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// ErrUnknownOutcome is command.ErrUnknownOutcome. Such a command can safely be retried by calling
// ProposeID with the ID in the UnknownOutcomeError.
var ErrUnknownOutcome = command.ErrUnknownOutcome

// UnknownOutcomeError wraps ErrUnknownOutcome and holds the ID under which the command can be retried.
type UnknownOutcomeError struct {
	ID  string
	Err error // why the outcome is unknown
}

func (e *UnknownOutcomeError) Error() string {
	return ErrUnknownOutcome.Error() + " (" + e.ID + "): " + e.Err.Error()
}

// Unwrap returns ErrUnknownOutcome and Err, for errors.Is and errors.As.
func (e *UnknownOutcomeError) Unwrap() []error { return []error{ErrUnknownOutcome, e.Err} }

// Propose applies a command under a new random ID and returns its result. See ProposeID.
func (n *Node) Propose(ctx context.Context, cmd command.Command) (any, error) {
	return n.ProposeID(ctx, "c"+rand.Text(), cmd)
}

// ProposeID applies a command and returns its result (see state.State.Apply). id is an idempotency key
// of 1 to 128 printable ASCII characters: a command whose ID was applied before is not applied again.
//
// A follower forwards the command to the leader. ProposeID waits while there is no leader and retries
// while the outcome is unknown, until ctx is done or Config.ProposeTimeout has passed.
//
// On success the command is committed, this node has applied it, and Config.OnApply has returned. The
// error is either an *UnknownOutcomeError or a *bulkhead.Error. A *bulkhead.Error means that the command
// was not and will not be applied: its Check or the state machine rejected it, it is too large, the
// cluster's feature level is too low (level_too_low), or the cluster is unavailable.
func (n *Node) ProposeID(ctx context.Context, id string, cmd command.Command) (any, error) {
	raw, err := n.encode(id, cmd)
	if err != nil {
		return nil, err
	}
	ctx, cancel := n.withProposeTimeout(ctx)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return nil, unavailableError(err)
	}
	p := proposal{id: id, cmd: cmd, raw: raw}
	return n.proposeWithRetry(ctx, &p)
}

// encode validates a command, checks it against the cluster's feature level and encodes it. Every
// command that is proposed on this node passes through it.
func (n *Node) encode(id string, cmd command.Command) ([]byte, error) {
	raw, err := state.Encode(cmd, id, time.Now())
	var rejection *bulkhead.Error
	switch {
	case errors.As(err, &rejection):
		return nil, rejection
	case errors.Is(err, state.ErrTooLarge):
		return nil, bulkhead.NewError(bulkhead.CodeCommandTooLarge, "The change is too large; split it.").WithCause(err)
	case err != nil:
		return nil, bulkhead.NewError(bulkhead.CodeInvalidCommand, "The change cannot be encoded.").WithCause(err)
	}
	return raw, n.checkFeatureLevel(cmd)
}

// checkFeatureLevel rejects a command that some member's build may not support, because that member
// would have to stop.
func (n *Node) checkFeatureLevel(cmd command.Command) error {
	c, ok := n.State().View().Cluster()
	if !ok || state.LevelOf(cmd) <= c.Level {
		return nil
	}
	return featureLevelTooLowError()
}

func featureLevelTooLowError() *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeLevelTooLow,
		"Not every node of the cluster supports this change yet. Finish the upgrade first.")
}

// proposal is a command that is being proposed, together with the state of its earlier attempts.
type proposal struct {
	id  string
	cmd command.Command
	raw []byte

	unknownOutcomeErr error // why an earlier attempt may have been applied; nil if none can have been
	inFlight          bool  // an earlier attempt may still reach a leader
}

// proposeWithRetry repeats attempts until the command is applied or rejected, or ctx is done.
func (n *Node) proposeWithRetry(ctx context.Context, p *proposal) (any, error) {
	changed, stop := n.LeaderChanged()
	defer stop()
	for try := 0; ; try++ {
		if err := n.stopReason(); err != nil {
			return nil, p.finalError(err)
		}
		o := n.attemptProposal(ctx, p, changed)
		switch o.status {
		case statusApplied, statusRejected:
			return n.finishProposal(ctx, p, o)
		case statusUnknown:
			p.unknownOutcomeErr = o.err
			p.inFlight = p.inFlight || o.inFlight
		}
		if !backOff(ctx, changed, try) || errors.Is(o.err, errForwardingUnavailable) {
			return nil, p.finalError(o.err)
		}
	}
}

// backOff waits before the next attempt, until the leader changes or for a random time of at most
// 250 ms. It returns false if ctx is done.
func backOff(ctx context.Context, changed <-chan struct{}, try int) bool {
	if ctx.Err() != nil {
		return false
	}
	longest := min(25*time.Millisecond<<min(try, 4), 250*time.Millisecond)
	timer := time.NewTimer(longest/2 + mrand.N(longest/2))
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	case <-ctx.Done():
		return false
	}
	return true
}

// finishProposal waits until this node has applied the command too, and returns the caller's result.
func (n *Node) finishProposal(ctx context.Context, p *proposal, o proposalAttemptOutcome) (any, error) {
	if err := n.waitApplied(ctx, o.logIndex); err != nil {
		return nil, &UnknownOutcomeError{p.id, fmt.Errorf("applied by the leader but not yet by this node: %w", err)}
	}
	if o.status == statusRejected && p.inFlight { // an earlier attempt may still arrive and be accepted
		return nil, &UnknownOutcomeError{p.id, o.err}
	}
	return o.result, o.err
}

// finalError returns the error for a proposal that is abandoned because of cause.
func (p *proposal) finalError(cause error) error {
	if p.unknownOutcomeErr != nil {
		return &UnknownOutcomeError{p.id, p.unknownOutcomeErr}
	}
	var e *bulkhead.Error
	if errors.As(cause, &e) {
		return cause
	}
	return unavailableError(cause)
}

// attemptProposal sends the command once to the current leader, which may be this node.
func (n *Node) attemptProposal(ctx context.Context, p *proposal, changed <-chan struct{}) proposalAttemptOutcome {
	leader, self := n.Leader()
	switch {
	case self:
		return n.applyAsLeader(ctx, p.cmd, p.raw)
	case leader == "" || leader == n.cfg.NodeID:
		return proposalAttemptOutcome{status: statusNotApplied, err: errors.New("the cluster has no leader")}
	case n.cfg.Forward == nil:
		return proposalAttemptOutcome{status: statusNotApplied, err: errForwardingUnavailable}
	}
	return n.forward(ctx, leader, p, changed)
}

var errForwardingUnavailable = errors.New("another node is the leader, and this node cannot forward commands")

func unavailableError(err error) error {
	e := bulkhead.NewError(bulkhead.CodeClusterUnavailable, "The cluster cannot accept changes now. Try again.")
	e.RetryAfter = time.Second
	return e.WithCause(err)
}
