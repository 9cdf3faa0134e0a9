package call

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"

	"go.uber.org/zap"
)

// failure describes an attempt that did not serve the request.
type failure struct {
	err     *bulkhead.Error
	outcome bulkhead.Outcome
	unknown bool     // the provider may have charged an unknown amount
	retry   bool     // another target may succeed
	usage   *metered // nil = nothing is known
	began   bool     // the client has received a part of the response
	status  int      // of the provider's response, if that is an error; else 0
}

// stopped returns the failure for an error between two attempts, when nothing is being
// sent. A disconnected client or a revoked key takes precedence over err.
func (a *attempts) stopped(err error) *failure {
	switch a.gone() {
	case nil:
	case errKeyRevoked:
		return &failure{err: errKeyRevoked, outcome: bulkhead.RefusedAuth}
	default:
		return &failure{err: clientGone, outcome: bulkhead.Cancelled}
	}
	return &failure{err: bulkhead.AsError(err), outcome: bulkhead.Failed}
}

// observe records in health how an attempt at t ended that began at start. f is its
// failure; nil = none. Other errors of the client and those of the gateway say nothing about t.
func (a *attempts) observe(t *target, f *failure, start time.Time) {
	var broker *control.BrokerError
	switch {
	case f == nil:
		a.h.health.answered(t, start)
		if a.spec.Free {
			return // no answer of a model: it says nothing about its speed
		}
		took := time.Since(start)
		if a.reply != nil && a.reply.first > 0 {
			took = a.reply.first - start.Sub(a.start)
		}
		a.h.health.timed(t, a.reply != nil, took)
		return
	case (f.status == http.StatusTooManyRequests || f.err.Code == bulkhead.CodeUpstreamOverloaded) && f.err.RetryAfter > 0,
		errors.As(f.err, &broker) && broker.ClientError() != nil:
		a.h.health.limited(t.id(), f.err.RetryAfter)
		return
	case f.status >= 400 && f.status < 500:
		a.h.health.answered(t, start)
		return
	case errors.As(f.err, &broker) && broker.Code == control.CodeBusy:
		return
	case f.outcome == bulkhead.Cancelled && f.unknown:
		a.h.health.abandoned(t, start, leastPatience)
		return
	case f.err.Code == bulkhead.CodeLatencyExceeded && !f.began:
		a.h.health.abandoned(t, start, 0)
		return
	}
	switch f.err.Code {
	case bulkhead.CodeUpstreamUnreachable:
		a.h.health.failed(t, true, start)
	case bulkhead.CodeUpstreamAuthFailed, bulkhead.CodeUpstreamError, bulkhead.CodeUpstreamOverloaded, bulkhead.CodeUpstreamTimeout, bulkhead.CodeUpstreamInterrupted, bulkhead.CodeUpstreamInvalidResponse, bulkhead.CodeAdapterFailed:
		a.h.health.failed(t, false, start)
	}
}

// classify returns the failure for an error that ended an attempt. What the attempt is
// charged with depends on how it ended:
//
//	the provider did not take the whole request, or refused it    nothing
//	a part of a stream came, or a first report of its usage       an estimate, or that report
//	anything else                                                 unknown, at most the reservation
//
// In the last two cases the provider may have charged more than is known, so the limits
// count the whole reservation.
func (a *attempts) classify(ctx context.Context, err error, s sink) *failure {
	began, usage := s.end()
	if a.reply != nil {
		began = a.reply.drop()
	}
	f := &failure{outcome: bulkhead.Failed, began: began, usage: usage}
	free := upstream.IsNotSent(err)
	var provided *providerError
	var broker *control.BrokerError
	var own *bulkhead.Error
	cause := context.Cause(ctx)
	switch {
	case errors.Is(cause, errKeyRevoked):
		f.err, f.outcome = errKeyRevoked, bulkhead.RefusedAuth
	case a.ctx.Err() != nil || errors.Is(err, errClientGone):
		f.err, f.outcome = clientGone, bulkhead.Cancelled
	case errors.Is(err, errLimitReached):
		cut := *errLimitReached
		if near := a.h.cfg.Accountant.LimitSummary(limits.Scope{Project: a.key.Project, Env: a.key.Env, Account: a.key.Account, Key: a.key.ID}).MostUtilized; near.Kind != 0 {
			cut.Message += " The nearest is " + near.Describe(a.h.cfg.Tenant) + "."
		}
		f.err, f.outcome = &cut, bulkhead.RefusedLimit
	case errors.Is(err, lease.ErrLost):
		f.err = lease.ErrLost
	case errors.Is(cause, errUpstreamSilent) && !a.until.IsZero() && !time.Now().Before(a.until):
		f.err, f.outcome, f.retry = bulkhead.NewError(bulkhead.CodeLatencyExceeded, "The response took longer than the route or a policy allows."), bulkhead.TimedOut, true
	case free:
		f.err, f.retry = bulkhead.NewError(bulkhead.CodeUpstreamUnreachable, "The provider could not be reached: "+upstream.Reason(err)+".").WithCause(err), true
		if errors.As(err, &broker) && broker.ClientError() != nil {
			f.err = broker.ClientError()
		} else if errors.As(err, &own) {
			f.err = own
		}
	case errors.Is(cause, errUpstreamSilent):
		f.err, f.outcome, f.retry = bulkhead.NewError(bulkhead.CodeUpstreamTimeout, "The provider did not respond in time.").WithCause(err), bulkhead.TimedOut, true
	case errors.As(err, &provided):
		f.err = provided.ClientError().WithCause(fmt.Errorf("provider answered %d", provided.status))
		if provided.Retryable {
			f.err.RetryAfter = min(cmp.Or(f.err.RetryAfter, a.retryAfter), maxRetryAfter)
		}
		free, f.status, f.retry = provided.NotCharged, provided.status, provided.Retryable && provided.NotCharged
		if free {
			f.usage = nil
		}
		if a.stored != nil && (f.status == http.StatusNotFound || strings.HasSuffix(string(provided.Code), string(bulkhead.CodeResponseNotFound))) { // or previous_response_not_found
			f.err = errNoResponse(a.needs)
		}
	default:
		f.err = interrupted(err)
		f.retry = f.err.Code == bulkhead.CodeUpstreamInterrupted
		if f.err.Code == bulkhead.CodeContentBlocked {
			f.outcome = bulkhead.RefusedPolicy
		}
	}
	f.unknown = usage == nil && !free
	return f
}

func interrupted(err error) *bulkhead.Error {
	var e *bulkhead.Error
	if errors.As(err, &e) {
		return e
	}
	return bulkhead.NewError(bulkhead.CodeUpstreamInterrupted, "The provider's response was interrupted.").WithCause(err)
}

// fail settles the entry of a request that was not served, and sends the error to the
// client.
func (a *attempts) fail(t *target, f *failure) {
	reason := ""
	if f.err.Err != nil && f.outcome != bulkhead.Cancelled {
		reason = fmt.Sprintf("%.250s", f.err.Err)
		a.h.cfg.Log.Warn("attempt failed", zap.String("request_id", string(a.head.Request)),
			zap.String("provider", t.Provider), zap.Int("attempt", a.number), zap.Error(f.err))
	}
	status := f.err.Status()
	if f.outcome == bulkhead.Cancelled {
		status = statusClientGone
	}
	res := accounting.Result{Outcome: f.outcome, Code: f.err.Code, Status: status, Reason: reason, Unknown: f.unknown}
	begun, last := a.reply != nil && a.reply.end(), f.err.Body(a.shape, a.head.Request)
	if begun {
		last = a.started.ErrorEvents(f.err)
	}
	cut := f.outcome == bulkhead.Cancelled || f.began && a.reply == nil // the client has disconnected, or has a part of a plain answer
	if !cut {
		res.ResponseHash = a.answerHash(last)
	}
	_, err := a.book(t, res, f.usage)
	switch {
	case err == nil || errors.Is(err, accounting.ErrSettled): // if it was settled as served but not confirmed, f has that error
	case accounting.ClientError(err).Code == accounting.ErrReplicationTimeout.Code: // the request failed anyway: the client gets the error of f
		a.h.cfg.Log.Warn("receipt is not confirmed yet", zap.String("request_id", string(a.head.Request)), zap.Error(err))
	default:
		a.h.cfg.Log.Error("request not settled", zap.String("request_id", string(a.head.Request)), zap.Error(err))
		f.err = accounting.ErrJournalUnavailable.WithCause(err)
		last = a.started.ErrorEvents(f.err)
	}
	switch {
	case cut:
		a.broken = true
	case begun:
		a.failedLate = true
		a.out.Write(last)
	default:
		a.routeHeaders(t)
		a.rateHeaders()
		a.writeError(f.err)
	}
}

// statusClientGone is the HTTP status in receipts for requests whose client
// disconnected first; 499 is customary.
const statusClientGone = 499
