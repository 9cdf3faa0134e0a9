package call

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"

	"go.uber.org/zap"
)

// usageRecordingTimeout limits how long it may take to settle a request, that is, to record its final usage durably.
const usageRecordingTimeout = 10 * time.Second

// usageRecordingContext returns a context for recording a request's final usage, which does not end when the client
// disconnects.
func usageRecordingContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), usageRecordingTimeout)
}

// settleSuccess durably records the final usage of a request that t has served. The caller must send last, the
// bytes that complete the response, only if settleSuccess returns no error. firstByte is the time from the
// request's arrival to the start of the response.
func (d *dispatcher) settleSuccess(t *target, firstByte time.Duration, usage *meteredUsage, last []byte) (*accounting.Settlement, error) {
	req := d.req
	contentType := contentTypeJSON
	if d.stream != nil {
		d.stream.close() // a later keep-alive would be missing from the response hash in the receipt
		last = d.stream.prependHeldEvents(last)
		contentType = contentTypeEventStream
	}

	result := accounting.Result{
		Outcome:      bulkhead.Served,
		Status:       http.StatusOK,
		FirstByte:    firstByte,
		ResponseHash: req.responseHash(last),
	}
	if prompt, response, ok := req.transcript.Texts(); ok {
		result.Content = &accounting.Content{Prompt: prompt, Response: response}
	}
	if req.out.recorder != nil {
		result = req.out.recorder.notifyObservers(contentType, last, result)
	}

	settlement, err := d.settle(t, result, usage)
	if err != nil {
		return nil, accounting.ClientError(err)
	}
	return settlement, nil
}

// failRequest records the final usage of a request whose last attempt at t ended with f, and sends the error to
// the client. It returns f, whose error it replaces if the failure could not be recorded.
func (d *dispatcher) failRequest(t *target, f *attemptFailure) *attemptFailure {
	req := d.req
	result := f.result()
	if f.outcome == bulkhead.Canceled {
		result.Status = statusClientDisconnected
	} else if f.err.Err != nil {
		result.Reason = fmt.Sprintf("%.250s", f.err.Err)
		req.caller.cfg.Log.Warn("attempt failed",
			req.requestIDLogField(), zap.String("provider", t.spec.Provider), zap.Int("attempt", d.attempts), zap.Error(f.err))
	}

	// An error can be appended to a stream, but not to part of a unary response.
	streamOpen := d.stream != nil && d.stream.close()
	truncated := f.outcome == bulkhead.Canceled || (f.responseStarted && d.stream == nil)
	var errorBody []byte
	if streamOpen {
		errorBody = d.stream.errorWriter.ErrorEvents(f.err)
	} else {
		errorBody = req.errorBody(f.err)
	}
	if !truncated {
		result.ResponseHash = req.responseHash(errorBody)
	}

	if err := d.settleFailure(t, result, f.usage); err != nil {
		f.err = accounting.ErrJournalUnavailable.WithCause(err)
		if streamOpen {
			errorBody = d.stream.errorWriter.ErrorEvents(f.err)
		}
	}

	switch {
	case truncated:
		req.out.truncated = true
	case streamOpen:
		req.out.failedAfterHeader = true
		_, _ = req.out.Write(errorBody) // an error means that the client has disconnected
	default:
		req.setRouteHeaders(t, d.attempts)
		req.setRateLimitHeaders()
		req.writeError(f.err)
	}
	return f
}

// settleFailure records the final usage of a failed request. It returns an error only if the usage receipt could
// not be written to the journal.
func (d *dispatcher) settleFailure(t *target, result accounting.Result, usage *meteredUsage) error {
	log := d.req.caller.cfg.Log
	_, err := d.settle(t, result, usage)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, accounting.ErrSettled):
		// The usage was already recorded by settleSuccess, and the request failed only because that call returned
		// an error.
		return nil
	case accounting.ClientError(err).Code == accounting.ErrReplicationTimeout.Code:
		log.Warn("receipt is not yet replicated", d.req.requestIDLogField(), zap.Error(err))
		return nil
	}
	log.Error("failed to settle a request", d.req.requestIDLogField(), zap.Error(err))
	return err
}

// settle writes the request's last usage receipt, which describes the attempt at t, to the journal. usage is nil
// if it is unknown.
func (d *dispatcher) settle(t *target, result accounting.Result, usage *meteredUsage) (*accounting.Settlement, error) {
	ctx, cancel := usageRecordingContext()
	defer cancel()
	settlement, err := d.admission.Settle(ctx, d.addAttemptDetailsToResult(t, result, usage))

	req := d.req
	req.receipt.Code, req.receipt.Status = string(result.Code), result.Status
	req.timeline.startPhase(phaseRespond)
	if err == nil && settlement.Overrun {
		req.caller.router.RecordOverrun(&t.routing)
	}
	return settlement, err
}

// addAttemptDetailsToResult adds the usage and the properties of the attempt at t to result, and ends the
// attempt in the timeline.
func (d *dispatcher) addAttemptDetailsToResult(t *target, result accounting.Result, usage *meteredUsage) accounting.Result {
	result.Clamped = t.call.MaxOutput
	result.Changed = t.changedFields
	result.Tier = t.reportedTier
	result.Masked = d.req.maskingSession.Counts()
	if usage != nil {
		result.Usage = &usage.counts
		result.Estimated = usage.estimated
		result.Suspect = usage.implausible
	}
	d.req.timeline.endAttempt(&result)
	return result
}
