package call

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/guardrail"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
	"github.com/bulkhead-ai/bulkhead/worker/internal/routing"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// request is the state that the stages of one request share. Only the request's goroutine uses it,
// except where output and clientStream say otherwise.
type request struct {
	caller *Caller
	// ctx ends when the client disconnects and, after registerInflight, when the key becomes invalid.
	ctx context.Context

	// The input, which never changes.
	in           Request
	endpointSpec *bulkhead.EndpointSpec
	arrival      time.Time

	// The following fields are filled in by the stages of the request pipeline.
	configView *policy.View // set by authenticate: the configuration that governs this request
	key        *control.Key // set by authenticate
	body       requestBody  // set by readBody; later stages may replace it
	// storedResponseRef is the earlier response that the request refers to; set by resolveStoredResponse.
	storedResponseRef  storedResponseReference
	idempotencyClaim   *idempotency.Record // set by replayIdempotent; nil without an idempotency key
	route              policy.Route        // set by resolveRoute
	strippedFieldNames []string            // set by filterFields: names of removed fields and tools
	// maskingSession holds the placeholders of sensitive values; set by maskSensitiveValues. It is nil if no policy
	// masks values or marks responses as AI-generated.
	maskingSession     *pii.Session
	moderationDuration time.Duration     // set by sendModerationCheck: time spent on external checks, including queueing
	targets            []*target         // set by selectTargets; sorted by orderTargets
	routingSelection   routing.Selection // load balancing and circuit breaker state; set by orderTargets

	// The output: the response to the client, and the records of the request.
	out        clientOutput
	receipt    receipt.Receipt // the usage record for billing; filled in as the request proceeds
	logDetails receipt.Details
	transcript guardrail.Transcript
	timeline   timeline

	memory   requestMemory
	cleanups []func(*request) // run in reverse order when the request ends; see onEnd
}

// newRequest returns the initial state of a request. w may be nil if the request is not metered.
func (c *Caller) newRequest(ctx context.Context, in Request, w ResponseWriter) *request {
	arrival := time.Now()
	if in.User == "" && in.Meta.User != nil {
		// A signed-in user is known from the token. Only services need the user header, to name the user they act
		// for.
		in.User = in.Meta.User.Owner
	}

	req := &request{
		caller:       c,
		ctx:          ctx,
		in:           in,
		endpointSpec: bulkhead.FindEndpoint(string(in.Endpoint)),
		arrival:      arrival,
		out: clientOutput{
			client: w,
			header: http.Header{"X-Bulkhead-Receipt": {string(c.cfg.Tenant) + "/" + string(in.Meta.Request)}},
			hash:   sha256.New(),
		},
		receipt: receipt.Receipt{
			Tenant:    c.cfg.Tenant,
			Request:   in.Meta.Request,
			StartedAt: arrival.UnixMilli(),
			Endpoint:  string(in.Endpoint),
			User:      in.User,
			Feature:   in.Feature,
			Salt:      receipt.NewSalt(),
		},
		logDetails: receipt.Details{
			Retry: in.RetryCount,
			Trace: control.ParseTraceContext(in.TraceParent).Trace,
		},
		timeline: newTimeline(arrival),
		memory:   requestMemory{pool: &c.memory},
		cleanups: make([]func(*request), 0, 2),
	}
	if in.Meta.Client.IsValid() {
		req.logDetails.Client = in.Meta.Client.String()
	}
	return req
}

// finish releases the memory of an ended request and reports its metrics.
func (req *request) finish() {
	req.memory.shrinkTo(0)
	if req.caller.cfg.ReportMetrics {
		req.timeline.startPhase(phaseEnd)
		req.caller.reporter.add(req)
		req.caller.notifyStatusChanged()
	}
}

// limitScope returns the project, environment, service account and key whose limits apply to the request. The
// authenticate stage must have run.
func (req *request) limitScope() limits.Scope {
	key := req.key
	return limits.Scope{Project: key.Project, Env: key.Env, Account: key.Account, Key: key.ID}
}

// requestIDLogField returns the request's ID as a log field.
func (req *request) requestIDLogField() zap.Field {
	return zap.String("request_id", string(req.in.Meta.Request))
}

// errDisconnected is the internal error for a client that has disconnected.
var errDisconnected = errors.New("client disconnected")

// cancelCause returns errKeyRevoked or errDisconnected if the request has been canceled, and nil
// if it may continue.
func (req *request) cancelCause() error {
	switch {
	case req.ctx.Err() == nil:
		return nil
	case req.isKeyRevoked():
		return errKeyRevoked
	}
	return errDisconnected
}

// isKeyRevoked reports whether the request was canceled because its key became invalid.
func (req *request) isKeyRevoked() bool {
	return req.ctx.Err() != nil && errors.Is(context.Cause(req.ctx), errKeyRevoked)
}
