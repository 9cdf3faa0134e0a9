package call

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/internal/routing"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
)

var (
	errInvalidResponse = bulkhead.CodeUpstreamInvalidResponse.Err()
	errEventTooLarge   = bulkhead.CodeEventTooLarge.Errorf("The provider sent a stream event of more than %d bytes.", sse.MaxEventSize)

	// errLimitReached ends a stream that has used up the tokens reserved for it, when the tenant's limits
	// leave nothing more to reserve.
	errLimitReached = bulkhead.CodeLimitReached.Err()
)

// errResponseTooLarge returns the error for a response that would have to be buffered beyond maxBytes.
func errResponseTooLarge(maxBytes int) error {
	return bulkhead.CodeResponseTooLarge.Errorf("The provider's response is larger than the limit of %d bytes.", maxBytes)
}

// attemptFailure describes an attempt that did not serve the request.
type attemptFailure struct {
	err             *bulkhead.Error
	outcome         bulkhead.Outcome
	upstreamStatus  int           // HTTP status of the provider's error response; 0 if there was none
	providerError   string        // see receipt.Details.ProviderError
	usage           *meteredUsage // nil if no usage is known
	chargeUnknown   bool          // the provider may have charged an unknown amount
	retryable       bool          // another target may succeed
	responseStarted bool          // the client has received part of the response
}

func (f *attemptFailure) mayBeCharged() bool { return f.chargeUnknown || f.usage != nil }

// isProviderFault reports whether the provider or the connection to it caused the failure, as
// opposed to the client, the limits or the worker.
func (f *attemptFailure) isProviderFault() bool {
	switch f.err.Kind {
	case bulkhead.Upstream, bulkhead.UpstreamTimeout, bulkhead.UpstreamRefused:
		return true
	}
	return f.upstreamStatus != 0
}

// result returns the accounting result of the failed attempt, without its usage.
func (f *attemptFailure) result() accounting.Result {
	return accounting.Result{
		Outcome: f.outcome, Code: f.err.Code, Status: f.err.Status(), Unknown: f.chargeUnknown, ProviderError: f.providerError,
	}
}

// failureBetweenAttempts returns the failure for an error that occurred while nothing was being
// sent. A revoked key or a disconnected client takes precedence over err.
func (req *request) failureBetweenAttempts(err error) *attemptFailure {
	switch {
	case req.isKeyRevoked():
		return &attemptFailure{err: errKeyRevoked, outcome: bulkhead.RefusedAuth}
	case req.ctx.Err() != nil:
		return &attemptFailure{err: errClientDisconnected, outcome: bulkhead.Canceled}
	}
	return &attemptFailure{err: bulkhead.AsError(err), outcome: bulkhead.Failed}
}

// classifyError returns the failure for the error that ended the exchange. The charge depends on how far
// the exchange got:
//
//	the provider did not receive the whole request, or rejected it   nothing
//	part of a stream arrived, or a preliminary usage report          an estimate, or that report
//	anything else                                                    unknown, at most the reservation
//
// In the last two cases the provider may have charged more than is known, so the limits count the
// whole reservation.
func (x *upstreamExchange) classifyError(ctx context.Context, err error) *attemptFailure {
	f := &attemptFailure{outcome: bulkhead.Failed}
	if x.handler != nil {
		f.responseStarted, f.usage = x.handler.abort()
	}
	if stream := x.dispatcher.stream; stream != nil {
		f.responseStarted = stream.discardHeldEvents()
	}
	notSent := upstream.IsNotSent(err)
	f.chargeUnknown = f.usage == nil && !notSent

	cause := context.Cause(ctx)
	timedOut := errors.Is(cause, errUpstreamTimeout)
	reported, isReported := errors.AsType[*providerError](err)
	switch {
	case errors.Is(cause, errKeyRevoked):
		f.err, f.outcome = errKeyRevoked, bulkhead.RefusedAuth
	case x.req.ctx.Err() != nil || errors.Is(err, errDisconnected):
		f.err, f.outcome = errClientDisconnected, bulkhead.Canceled
	case errors.Is(err, errLimitReached):
		f.err, f.outcome = x.req.describeReachedLimit(), bulkhead.RefusedLimit
	case errors.Is(err, lease.ErrLost):
		f.err = lease.ErrLost
	case timedOut && x.watchdog.isPastDeadline():
		f.err, f.outcome = x.latencyError(), bulkhead.TimedOut
		f.retryable = true
	case notSent:
		f.err, f.retryable = x.unreachableError(err), true
	case timedOut:
		f.err, f.outcome = x.timeoutError().WithCause(err), bulkhead.TimedOut
		f.retryable = true
	case isReported:
		x.classifyProviderError(f, reported)
	default:
		f.err = x.interruptionError(err)
		f.retryable = f.err.Code == bulkhead.CodeUpstreamInterrupted
		if f.err.Code == bulkhead.CodeContentBlocked {
			f.outcome = bulkhead.RefusedPolicy
		}
	}
	return f
}

// classifyProviderError fills in f for an error that the provider reported.
func (x *upstreamExchange) classifyProviderError(f *attemptFailure, e *providerError) {
	f.err, f.providerError = x.describeProviderError(e)
	f.upstreamStatus = e.status
	f.retryable = e.failure.Retryable && e.failure.NotCharged
	if e.failure.Retryable {
		f.err.RetryAfter = min(cmp.Or(f.err.RetryAfter, routing.RetryAfter(x.header, time.Now())), routing.MaxRetryAfter)
	}
	if e.failure.NotCharged {
		f.usage, f.chargeUnknown = nil, false
	}

	// The suffix also matches OpenAI's previous_response_not_found.
	notFound := e.status == http.StatusNotFound || strings.HasSuffix(e.failure.ProviderCode, string(bulkhead.CodeResponseNotFound))
	if stored := &x.req.storedResponseRef; stored.response != nil && notFound {
		f.err = errResponseNotFound(stored.bodyFieldName)
	}
}

// describeReachedLimit returns the error for errLimitReached, which names the most utilized limit.
func (req *request) describeReachedLimit() *bulkhead.Error {
	cfg := &req.caller.cfg
	limit := cfg.Accountant.LimitSummary(req.limitScope()).MostUtilized
	if limit.Kind == 0 {
		return errLimitReached
	}
	return bulkhead.CodeLimitReached.Errorf("The stream was terminated because a limit was reached. The most utilized is the %s.",
		limit.Describe(cfg.Tenant, req.configView.Config.Prices.Currency))
}

// latencyError returns the client error for a response that has missed its deadline.
func (x *upstreamExchange) latencyError() *bulkhead.Error {
	limit := x.watchdog.deadline.Sub(x.req.arrival).Round(time.Millisecond)
	return bulkhead.CodeLatencyExceeded.Errorf("Provider %q took longer than the %s that the route or a policy allows.",
		x.target.spec.Provider, limit)
}

// timeoutError returns the client error for a provider that has been idle for too long.
func (x *upstreamExchange) timeoutError() *bulkhead.Error {
	return bulkhead.CodeUpstreamTimeout.Errorf("Provider %q sent no data for %s.", x.target.spec.Provider, x.watchdog.idleTimeout)
}

// unreachableError returns the client error for a request that did not reach the provider.
func (x *upstreamExchange) unreachableError(err error) *bulkhead.Error {
	if clientErr := clientErrorFromEgressBroker(err); clientErr != nil {
		return clientErr
	}
	if clientErr, ok := errors.AsType[*bulkhead.Error](err); ok {
		return clientErr
	}
	name := x.target.spec.Provider
	return bulkhead.CodeUpstreamUnreachable.Errorf("Provider %q could not be reached: %s.", name, upstream.Reason(err)).WithCause(err)
}

// interruptionError returns the client error for an error that occurred during the response.
func (x *upstreamExchange) interruptionError(err error) *bulkhead.Error {
	if clientErr, ok := errors.AsType[*bulkhead.Error](err); ok {
		return clientErr
	}
	return bulkhead.CodeUpstreamInterrupted.Errorf("The response of provider %q was interrupted.", x.target.spec.Provider).WithCause(err)
}

// clientErrorFromEgressBroker returns the client-facing error that the egress broker, which opens the worker's outbound
// connections, attached to err to explain why a hosted model is unavailable. It returns nil if there is none.
func clientErrorFromEgressBroker(err error) *bulkhead.Error {
	if brokerErr, ok := errors.AsType[*control.BrokerError](err); ok {
		return brokerErr.ClientError()
	}
	return nil
}

// isConnectionLimitError reports whether the egress broker refused because the tenant has too many connections.
func isConnectionLimitError(err error) bool {
	brokerErr, ok := errors.AsType[*control.BrokerError](err)
	return ok && brokerErr.Code == control.CodeBusy
}

// updateBreaker reports to the router how an attempt at t ended. f is nil if it succeeded. Failures
// that the client or the gateway caused do not count against t.
func (d *dispatcher) updateBreaker(t *target, f *attemptFailure, start time.Time) {
	router, rt := d.req.caller.router, &t.routing
	if f == nil {
		router.RecordSuccess(rt, start)
		if !d.req.endpointSpec.Free { // free endpoints do not run the model, so they do not measure its speed
			router.RecordLatency(rt, d.stream != nil, d.latencySince(start))
		}
		return
	}

	throttled := f.upstreamStatus == http.StatusTooManyRequests || f.err.Code == bulkhead.CodeUpstreamOverloaded
	switch {
	case throttled && f.err.RetryAfter > 0, clientErrorFromEgressBroker(f.err) != nil:
		router.RecordRateLimit(rt, f.err.RetryAfter)
	case f.upstreamStatus >= 400 && f.upstreamStatus < 500:
		router.RecordSuccess(rt, start) // the target works, and the request was at fault
	case isConnectionLimitError(f.err):
		// The tenant has too many open connections, which says nothing about the target's health.
	case f.outcome == bulkhead.Canceled && f.chargeUnknown:
		router.RecordDisconnect(rt, start)
	case f.err.Code == bulkhead.CodeLatencyExceeded && !f.responseStarted:
		router.RecordTimeout(rt, start)
	case f.err.Code == bulkhead.CodeUpstreamUnreachable:
		router.RecordUnreachable(rt, start)
	case opensBreaker(f.err.Code):
		router.RecordFailure(rt, start)
	}
}

// opensBreaker reports whether an error with this code shows that the target is unhealthy.
func opensBreaker(code bulkhead.Code) bool {
	switch code {
	case bulkhead.CodeUpstreamAuthFailed, bulkhead.CodeUpstreamError, bulkhead.CodeUpstreamOverloaded, bulkhead.CodeUpstreamTimeout,
		bulkhead.CodeUpstreamInterrupted, bulkhead.CodeUpstreamInvalidResponse, bulkhead.CodeAdapterFailed:
		return true
	}
	return false
}

// latencySince returns the time from start to the first event of a stream, or else to now.
func (d *dispatcher) latencySince(start time.Time) time.Duration {
	if d.stream != nil {
		if firstEvent := d.stream.timeToFirstEvent(); firstEvent > 0 {
			return d.req.arrival.Add(firstEvent).Sub(start)
		}
	}
	return time.Since(start)
}
