package call

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/routing"

	"go.uber.org/zap"
)

const (
	// connectTimeout limits name resolution, connecting and the TLS handshake. It is
	// failoverConnectTimeout if there is another target to fall back to.
	connectTimeout         = 10 * time.Second
	failoverConnectTimeout = 3 * time.Second

	// minBackoff is the shortest pause before the same target is tried again.
	minBackoff = 100 * time.Millisecond
)

// dispatcher serves a request that has passed the limits by trying its targets (provider models) in order. It
// fails over only while the client has received no part of a response. If the failed provider may have charged for
// its attempt, tokens and cost must be reserved again for the next one.
type dispatcher struct {
	req       *request
	admission *accounting.Admission
	stream    *clientStream // nil if the client asked for a unary response
	// wantsBase64Embeddings is true if the client asked for embeddings in base64.
	wantsBase64Embeddings bool

	targetIndex       int  // index of the current target in req.targets
	attempts          int  // number of attempts, including the current one
	lastTargetRetried bool // the route's last target, which may be retried once, has been retried
}

func newDispatcher(req *request, admission *accounting.Admission) *dispatcher {
	isEmbedding := req.in.Endpoint == bulkhead.Embeddings
	return &dispatcher{
		req:                   req,
		admission:             admission,
		wantsBase64Embeddings: isEmbedding && string(rawjson.Find(req.body.data, "encoding_format")) == `"base64"`,
	}
}

// run serves the request and always records its final usage. It returns nil on success, and otherwise the failure
// that ended the request, which has already been sent to the client.
func (d *dispatcher) run() (f *attemptFailure) {
	defer d.recoverPanic(&f)
	if summary := &d.req.body.summary; summary.Stream && summary.Outputs() > 0 {
		d.stream = newClientStream(d.req)
		defer d.stream.close()
	}

	for {
		t := d.req.targets[d.targetIndex]
		f = d.attempt(t)
		if f == nil {
			return nil
		}
		if !d.nextTarget(f) {
			return d.failRequest(t, f)
		}

		result := d.addAttemptDetailsToResult(t, f.result(), f.usage)
		err := d.admission.NextAttempt(d.req.ctx, d.req.buildReservationPlan(d.req.targets[d.targetIndex:]), result)
		if errors.Is(err, accounting.ErrLimitExceeded) {
			return d.failRequest(t, f) // the limits do not allow a failover, so the original error stands
		}
		if err != nil {
			return d.failRequest(t, d.req.failureBetweenAttempts(err))
		}
	}
}

// recoverPanic records the request as failed after a panic, so that the tokens and cost reserved for it are not
// held forever, and stores the failure in *f. It must be called with defer.
func (d *dispatcher) recoverPanic(f **attemptFailure) {
	p := recover()
	if p == nil {
		return
	}
	d.req.caller.cfg.Log.Error("request panicked", d.req.requestIDLogField(), zap.Any("panic", p), zap.Stack("stack"))
	*f = &attemptFailure{err: bulkhead.AsError(errors.New("panic")), outcome: bulkhead.Failed, chargeUnknown: true}

	ctx, cancel := usageRecordingContext()
	defer cancel()
	_, _ = d.admission.Settle(ctx, (*f).result()) // has no effect if the request is already settled
	d.req.out.truncated = true                    // the client may have received part of the response
}

// attempt tries to serve the request with t and records the result in t's circuit breaker. It returns nil if the
// request was served and its usage was recorded.
func (d *dispatcher) attempt(t *target) *attemptFailure {
	d.attempts++
	start := time.Now()
	d.req.timeline.startAttempt(t)
	f := d.tryTarget(t)
	d.updateBreaker(t, f, start)
	return f
}

// tryTarget sends the request to t. It resends it within the same attempt if another credential may
// succeed, or if the provider rejects the output limit that the gateway added.
func (d *dispatcher) tryTarget(t *target) (f *attemptFailure) {
	caller := d.req.caller
	endUsage := caller.gpuUsage.begin(t.provider, d.req.limitScope())
	defer func() { endUsage(f == nil || f.mayBeCharged()) }()

	caller.router.SelectCredential(&t.routing)
	f = d.send(t, d.maxOutputTokens(t))
	for tried := 1; tried < len(t.provider.Credentials) && d.switchCredential(t, f); tried++ {
		f = d.send(t, d.maxOutputTokens(t))
	}

	// If the provider rejects the output token limit that the gateway added, that limit exceeds the model's
	// own maximum, so the request can be resent without it.
	if f != nil && f.err.Kind == bulkhead.InvalidRequest && !f.responseStarted && d.isOutputLimitedOnlyByGateway(t) {
		f = d.send(t, 0)
	}
	return f
}

// switchCredential reports whether f concerns only t's credential and another credential is
// available. It starts the cooldown of the failed credential and selects the next.
func (d *dispatcher) switchCredential(t *target, f *attemptFailure) bool {
	if f == nil || !f.retryable || f.responseStarted {
		return false
	}
	caller := d.req.caller
	cooldown := caller.router.RecordCredentialError(&t.routing, f.err)
	if cooldown == 0 {
		return false
	}
	caller.cfg.Log.Warn("provider credential is in cooldown",
		zap.String("provider", t.spec.Provider), zap.Int("credential", t.routing.Credential+1),
		zap.Duration("cooldown", cooldown), zap.Error(f.err))
	return caller.router.SelectCredential(&t.routing)
}

// maxOutputTokens returns the limit on output tokens per choice that keeps the request within the tenant's token
// limits and budgets, or 0 if those allow more than t can generate. A stream reserves its tokens in steps, but its
// limit is based on the tenant's whole remaining quota, not on the first step.
func (d *dispatcher) maxOutputTokens(t *target) int64 {
	summary := &d.req.body.summary
	if summary.Outputs() == 0 || !d.admission.Bounded() {
		return 0
	}
	available := d.admission.ReservedOutput()
	if summary.Stream {
		available = d.admission.MaxOutput()
	}
	available /= summary.Outputs()

	// If the client has set several output limit fields, the provider might obey a higher one than the field
	// for which tokens were reserved.
	hasConflictingLimits := summary.StandardMaxOutput > 0 && summary.HasNonstandardMaxOutput
	maxOutput := d.req.maxOutputTokens(t)
	if available < maxOutput || hasConflictingLimits {
		return min(available, maxOutput)
	}
	return 0
}

// isOutputLimitedOnlyByGateway reports whether t's request has an output limit from the gateway but none from
// the client.
func (d *dispatcher) isOutputLimitedOnlyByGateway(t *target) bool {
	return t.call.MaxOutput > 0 && d.req.body.summary.MaxOutput == 0
}

// nextTarget selects the target to try after f and reports whether there is one. It skips targets
// that would fail in the same way or whose adapter does not accept the request. If none is left,
// it retries the last target once, provided that the retry budget allows it.
func (d *dispatcher) nextTarget(f *attemptFailure) bool {
	overflow := f.err.Code == bulkhead.CodeContextLengthExceeded
	tooSlow := f.err.Code == bulkhead.CodeLatencyExceeded
	usageReported := f.usage != nil && !f.usage.estimated
	mayRetry := f.retryable || overflow
	if !mayRetry || f.responseStarted || usageReported {
		return false
	}

	failedWindow := d.req.targets[d.targetIndex].spec.Context
	remaining := d.remainingTargets()
	routing.Sort(&d.req.routingSelection, remaining)
	for i, t := range remaining {
		hasLargerWindow := failedWindow > 0 && t.spec.Context > failedWindow
		if (overflow && !hasLargerWindow) || (tooSlow && !t.spec.Fast) {
			continue
		}
		if d.req.translate(t, 0) == nil {
			d.targetIndex += 1 + i
			return true
		}
	}

	if overflow || !d.mayRetry(f) {
		return false
	}
	d.lastTargetRetried = true
	d.req.timeline.startPhase(phaseBackoff)
	time.Sleep(minBackoff + rand.N(4*minBackoff))
	return true
}

// mayRetry reports whether the request is sent to the current target again after the failure f. If so, it deducts
// one retry from the tenant's retry budget.
func (d *dispatcher) mayRetry(f *attemptFailure) bool {
	hasDeadline := !d.deadline(false).IsZero()
	if d.lastTargetRetried || hasDeadline || f.mayBeCharged() || f.err.RetryAfter > 0 || !d.req.body.isUnshortenedJSON() {
		return false
	}
	return d.req.caller.router.AllowRetry()
}

// remainingTargets returns the targets after the current one.
func (d *dispatcher) remainingTargets() []*target { return d.req.targets[d.targetIndex+1:] }

// deadline returns the time by which the response must be complete under the latency limits of the
// route and the policies, or the zero time if there are none. While a stream has not started, the
// limit on the time to the first token applies if it is earlier.
func (d *dispatcher) deadline(responseStarted bool) time.Time {
	limit, ttft := d.req.route.Latency, d.req.route.TTFT
	awaitsFirstToken := d.stream != nil && !responseStarted
	if awaitsFirstToken && ttft > 0 && (limit == 0 || ttft < limit) {
		limit = ttft
	}
	if limit <= 0 {
		return time.Time{}
	}
	return d.req.arrival.Add(limit)
}

// attemptDeadline returns the deadline of an attempt at t. If t is slow and a fast target remains,
// t gets only half of the remaining time.
func (d *dispatcher) attemptDeadline(t *target) time.Time {
	deadline := d.deadline(false)
	isFast := func(t *target) bool { return t.spec.Fast }
	if deadline.IsZero() || isFast(t) || !slices.ContainsFunc(d.remainingTargets(), isFast) {
		return deadline
	}
	return time.Now().Add(time.Until(deadline) / 2)
}

// connectTimeout returns how long the current attempt may take to connect to t.
func (d *dispatcher) connectTimeout(t *target) time.Duration {
	switch {
	case t.provider.Hosted:
		// A hosted model may have to start first. Wait longer than the supervisor waits for that start, so
		// that the client gets the supervisor's more specific error.
		return t.provider.ColdStart + connectTimeout
	case len(d.remainingTargets()) > 0:
		return failoverConnectTimeout
	}
	return connectTimeout
}

// releaseBody frees the memory of a large request body while the response is still flowing. It must
// be called only when the request will not be sent again. It keeps the body for an adapter that
// translates between APIs, which needs the request's tool definitions to translate the response.
func (d *dispatcher) releaseBody() {
	req := d.req
	isVerbatim := req.targets[d.targetIndex].upstreamRequest.Verbatim
	if len(req.body.data) <= unthrottledBytesPerRequest || !req.body.isUnshortenedJSON() || !isVerbatim {
		return
	}

	req.body.dropLongFields()
	for _, t := range req.targets {
		t.call.Body = req.body.data
		if t.upstreamRequest != nil {
			t.upstreamRequest.Body = nil
		}
	}
	req.memory.shrinkTo(int64(cap(req.body.data)))
}
