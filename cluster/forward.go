package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// ForwardResult is the leader's response to a forwarded command. Exactly one of Result, Rejection,
// NotApplied and Unknown is set.
type ForwardResult struct {
	Index      uint64          `json:"index,omitempty"`       // log index of the command, if it entered the log
	Result     json.RawMessage `json:"result,omitempty"`      // result of the command; see state.DecodeResult
	Rejection  *Rejection      `json:"rejection,omitempty"`   // why the state machine or the leader rejected the command
	NotApplied string          `json:"not_applied,omitempty"` // why the command was not and will not be applied
	Unknown    string          `json:"unknown,omitempty"`     // why the outcome is unknown
}

// Rejection is the wire form of a *bulkhead.Error between nodes.
type Rejection struct {
	Kind       bulkhead.Kind `json:"kind"`
	Code       bulkhead.Code `json:"code"`
	Message    string        `json:"message"`
	Param      string        `json:"param,omitempty"`
	RetryAfter time.Duration `json:"retry_after,omitempty"`
	Detail     string        `json:"detail,omitempty"` // text of the underlying error, for operators
}

func toRejection(e *bulkhead.Error) *Rejection {
	r := &Rejection{Kind: e.Kind, Code: e.Code, Message: e.Message, Param: e.Param, RetryAfter: e.RetryAfter}
	if e.Err != nil {
		r.Detail = e.Err.Error()
	}
	return r
}

func (r *Rejection) toError() *bulkhead.Error {
	e := &bulkhead.Error{Kind: r.Kind, Code: r.Code, Message: r.Message, Param: r.Param, RetryAfter: r.RetryAfter}
	if r.Detail != "" {
		e.Err = errors.New(r.Detail)
	}
	return e
}

// HandleForward proposes a command that another member has forwarded to this node as the leader. The
// caller must have authenticated that member. The ForwardResult describes the command's outcome. An
// error means that raw is not a valid command and that nothing was done.
func (n *Node) HandleForward(ctx context.Context, raw []byte) (ForwardResult, error) {
	env, err := state.Decode(raw)
	fromNewerBuild := errors.Is(err, state.ErrUnknown) || (err == nil && env.Command == nil)
	switch {
	case fromNewerBuild:
		// a command that some members do not support must not enter the log
		return ForwardResult{Rejection: toRejection(featureLevelTooLowError())}, nil
	case err != nil:
		return ForwardResult{}, bulkhead.NewError(bulkhead.CodeInvalidCommand, "The change cannot be decoded.").WithCause(err)
	}
	if err := n.checkFeatureLevel(env.Command); err != nil {
		return ForwardResult{Rejection: toRejection(bulkhead.AsError(err))}, nil
	}
	ctx, cancel := n.withProposeTimeout(ctx)
	defer cancel()
	return n.applyAsLeader(ctx, env.Command, raw).toForwardResult(), nil
}

// toForwardResult converts the outcome to the form that is sent to the forwarding node.
func (o proposalAttemptOutcome) toForwardResult() ForwardResult {
	switch o.status {
	case statusApplied:
		raw, err := json.Marshal(o.result)
		if err != nil {
			return ForwardResult{Unknown: "encode the result: " + err.Error()}
		}
		return ForwardResult{Index: o.logIndex, Result: raw}
	case statusRejected:
		return ForwardResult{Index: o.logIndex, Rejection: toRejection(bulkhead.AsError(o.err))}
	case statusNotApplied:
		return ForwardResult{NotApplied: o.err.Error()}
	}
	return ForwardResult{Unknown: o.err.Error()}
}

// toOutcome converts the leader's response to cmd into an outcome.
func (f *ForwardResult) toOutcome(cmd command.Command) proposalAttemptOutcome {
	switch {
	case f.Rejection != nil:
		return proposalAttemptOutcome{status: statusRejected, logIndex: f.Index, err: f.Rejection.toError()}
	case f.NotApplied != "":
		return proposalAttemptOutcome{status: statusNotApplied, err: errors.New(f.NotApplied)}
	case f.Unknown != "":
		return proposalAttemptOutcome{status: statusUnknown, err: errors.New(f.Unknown)}
	}
	result, err := state.DecodeResult(cmd, f.Result)
	if err != nil {
		return proposalAttemptOutcome{status: statusUnknown, err: err}
	}
	return proposalAttemptOutcome{status: statusApplied, logIndex: f.Index, result: result}
}

// forward sends the command to the leader and waits for the response. It stops waiting if another node
// becomes the leader, because the old leader may never respond.
func (n *Node) forward(ctx context.Context, leader string, p *proposal, changed <-chan struct{}) proposalAttemptOutcome {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan proposalAttemptOutcome, 1)
	if !n.spawn(func() { result <- n.sendToLeader(ctx, leader, p) }) {
		return proposalAttemptOutcome{status: statusNotApplied, err: errClosed}
	}
	for {
		select {
		case o := <-result:
			return o
		case <-changed:
			if id, _ := n.Leader(); id != "" && id != leader {
				return proposalAttemptOutcome{
					status:   statusUnknown,
					inFlight: true,
					err:      fmt.Errorf("the leader changed from %s to %s", leader, id),
				}
			}
		case <-ctx.Done():
			return proposalAttemptOutcome{status: statusUnknown, inFlight: true, err: ctx.Err()}
		}
	}
}

// sendToLeader calls Config.Forward once and classifies the result.
func (n *Node) sendToLeader(ctx context.Context, leader string, p *proposal) proposalAttemptOutcome {
	f, err := n.cfg.Forward(ctx, leader, p.raw)
	var e *bulkhead.Error
	switch {
	case err == nil:
		return f.toOutcome(p.cmd)
	case errors.As(err, &e) && (e.Code == bulkhead.CodeNodeUnreachable || e.Code == bulkhead.CodeInvalidCommand):
		return proposalAttemptOutcome{status: statusNotApplied, err: err}
	}
	return proposalAttemptOutcome{status: statusUnknown, inFlight: true, err: err}
}
