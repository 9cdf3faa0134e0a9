package call

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/guardrail"
)

const (
	// moderationsEndpoint is the API endpoint of the external moderation service that checks prompts.
	moderationsEndpoint bulkhead.Endpoint = "moderations"
	// maxModerationResponseBytes is the size in bytes at which the response of an external moderation
	// service is truncated.
	maxModerationResponseBytes = 1 << 20
)

// sendModerationCheck implements guardrail.SendCheck. It asks a moderation service about req's prompt. This external
// check is a separate billed call on behalf of the same sender: it counts against the sender's limits and has its
// own journal records and price. It skips the guardrail stages, so it can never cause another check. It ends before
// req is admitted, so the two never hold a concurrency slot at the same time.
func (req *request) sendModerationCheck(p *control.Policy, checker *control.Provider, body []byte) ([]byte, error) {
	var verdict moderationResponseBuffer
	check := req.newModerationRequest(&verdict)
	defer check.finish()
	defer check.runCleanups()

	err := check.callModerationProvider(p.Spec.Check, checker, body)
	req.moderationDuration += time.Since(check.arrival)
	switch {
	case err == nil:
		return verdict.body, nil
	case req.cancelCause() != nil:
		return nil, req.cancelCause()
	case errors.Is(err, guardrail.ErrCheckFailed):
		return nil, err
	}

	// The original error may say that a usage receipt was already written for the check. The copy drops that
	// information, because the check's receipt must not be mistaken for a receipt of req.
	refusal := *bulkhead.AsError(err)
	refusal.Message += fmt.Sprintf(" This concerns the external check of policy %q, which runs before the request.", p.ID())
	return nil, &refusal
}

// newModerationRequest returns the internal request for a moderation check of req. It is already authenticated,
// with the sender and the tags of req.
func (req *request) newModerationRequest(w ResponseWriter) *request {
	meta := req.in.Meta
	meta.Request = bulkhead.NewRequestID(time.Now())
	check := req.caller.newRequest(req.ctx, Request{
		Meta:         meta,
		Endpoint:     moderationsEndpoint,
		Method:       http.MethodPost,
		User:         req.in.User,
		Feature:      req.in.Feature,
		TraceParent:  req.in.TraceParent,
		GatewayTrace: req.in.GatewayTrace,
	}, w)

	check.configView, check.key = req.configView, req.key
	check.setReceiptSender(req.configView)
	check.logDetails.CheckOf = req.in.Meta.Request
	// The check gets a memory pool of its own, so that it cannot deadlock by waiting for memory that req holds.
	check.memory = requestMemory{pool: &memoryPool{}}
	return check
}

// callModerationProvider waits until the limits admit req, which comes from newModerationRequest, and sends body
// to the moderation provider checker. If the limits refuse the call, it writes no usage receipt, because the
// receipt of the client's original request records the refusal.
func (req *request) callModerationProvider(spec *manifest.ExternalCheck, checker *control.Provider, body []byte) error {
	if err := req.parseBody(body); err != nil {
		return err
	}
	req.receipt.Model = spec.ModelName()
	req.targets = []*target{req.newTarget(manifest.Target{Provider: spec.Provider, Model: spec.ModelName()}, checker, 0)}
	if err := orderTargets(req); err != nil {
		return markAsModerationProviderFailure(bulkhead.AsError(err))
	}

	d, err := req.admit()
	if err != nil {
		return err
	}
	// The timeout starts after admission. Otherwise a tenant could make checks time out, and so
	// fail open, by keeping its own queue busy.
	req.route.Latency = time.Since(req.arrival) + spec.Deadline()

	f := d.run()
	switch {
	case f == nil:
		return nil
	case f.isProviderFault():
		return markAsModerationProviderFailure(f.err)
	}
	return f.err
}

// markAsModerationProviderFailure marks err as a failure of the moderation provider, unless the cause is that the
// tenant has reached its limit of outbound connections.
func markAsModerationProviderFailure(err *bulkhead.Error) error {
	if isConnectionLimitError(err) {
		return bulkhead.CodeCheckUnavailable.Errorf("The tenant has too many upstream connections.").WithCause(err)
	}
	return fmt.Errorf("%w: %w", guardrail.ErrCheckFailed, err)
}

// moderationResponseBuffer is the ResponseWriter that collects the response of an external check.
type moderationResponseBuffer struct{ body []byte }

// WriteHeader implements ResponseWriter. It discards the status, because callModerationProvider learns of a failure
// from the dispatcher.
func (*moderationResponseBuffer) WriteHeader(int, http.Header) {}

// Write implements ResponseWriter. It drops the bytes beyond maxModerationResponseBytes, which leaves invalid
// JSON, so that an oversized moderation response counts as a failed check.
func (v *moderationResponseBuffer) Write(b []byte) (int, error) {
	v.body = append(v.body, b[:min(len(b), maxModerationResponseBytes-len(v.body))]...)
	return len(b), nil
}
