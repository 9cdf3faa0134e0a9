package call

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"

	"go.uber.org/zap"
)

// statusClientDisconnected is the status in the receipt of a request whose client disconnected. It
// follows the convention of nginx.
const statusClientDisconnected = 499

// errClientDisconnected is the error in the receipt of a request whose client disconnected.
var errClientDisconnected = bulkhead.CodeClientDisconnected.Err()

// response is the complete body of a successful response, as the client receives it.
type response struct {
	contentType string
	body        []byte
}

// respond serves the request with resp and the extra headers, without calling a provider, and ends
// the pipeline. It first writes a receipt without usage or cost. Limits do not apply. The calling
// stage must return the result.
func (req *request) respond(resp response, header http.Header) error {
	if route, err := req.configView.Route(req.key, req.body.summary.Model); err == nil {
		req.receipt.Model = route.Name
	}
	req.receipt.Status = http.StatusOK
	req.receipt.LatencyMS = time.Since(req.arrival).Milliseconds()
	req.receipt.ResponseHash = req.responseHash(resp.body)
	if err := req.caller.cfg.Accountant.RecordReplay(req.ctx, req.receipt, req.logDetails); err != nil {
		return err
	}

	req.setRateLimitHeaders()
	out := &req.out
	maps.Copy(out.header, header)
	out.header["Content-Type"] = []string{resp.contentType}
	out.header["Content-Length"] = []string{strconv.Itoa(len(resp.body))}
	out.header["Cache-Control"] = []string{"no-cache"}
	out.header["X-Bulkhead-Cost"] = []string{bulkhead.Money(0).String()}

	out.responded = true
	out.WriteHeader(http.StatusOK, out.header)
	_, _ = out.Write(resp.body) // an error means that the client has disconnected
	return nil
}

// refuse ends a request that a stage rejected with err. It writes a receipt, unless the request
// already has one, and sends the error to the client.
func (req *request) refuse(err error) {
	hasReceipt := accounting.IsSettled(err)
	if req.isKeyRevoked() && !hasReceipt {
		err = errKeyRevoked // the revocation caused err
	}
	clientErr := bulkhead.AsError(err)
	outcome := refusalOutcome(clientErr)
	disconnected := errors.Is(err, errDisconnected) || errors.Is(err, context.Canceled)
	if disconnected {
		clientErr, outcome = errClientDisconnected, bulkhead.Canceled
	}

	req.describeRefusal(clientErr, outcome)
	req.setRateLimitHeaders()
	if !hasReceipt {
		cfg := &req.caller.cfg
		if err := cfg.Accountant.RecordRefusal(req.receipt, req.logDetails, outcome); err != nil {
			cfg.Log.Warn("failed to record a refusal", req.requestIDLogField(), zap.Error(err))
			req.writeError(accounting.ErrJournalUnavailable.WithCause(err))
			return
		}
	}
	if !disconnected {
		req.writeError(clientErr)
	}
}

// refusalOutcome returns the outcome of a request that was rejected with err before admission.
func refusalOutcome(err *bulkhead.Error) bulkhead.Outcome {
	switch err.Kind {
	case bulkhead.RateLimited, bulkhead.QuotaExhausted:
		return bulkhead.RefusedLimit
	case bulkhead.Unauthenticated:
		return bulkhead.RefusedAuth
	case bulkhead.UpstreamTimeout:
		return bulkhead.TimedOut
	case bulkhead.Upstream, bulkhead.UpstreamRefused, bulkhead.Unavailable, bulkhead.Internal:
		return bulkhead.Failed
	}
	return bulkhead.RefusedPolicy
}

// describeRefusal writes the error and the outcome of a rejected request into its usage receipt and its request
// log entry.
func (req *request) describeRefusal(err *bulkhead.Error, outcome bulkhead.Outcome) {
	r := &req.receipt
	r.Code = string(err.Code)
	r.LatencyMS = time.Since(req.arrival).Milliseconds()
	if outcome == bulkhead.Canceled {
		r.Status = statusClientDisconnected
	} else {
		r.Status = err.Status()
		r.ResponseHash = req.responseHash(req.errorBody(err))
	}

	// An unknown model name goes to the request log, but not to the billing ledger.
	if r.Model == "" && req.configView != nil {
		req.logDetails.RequestedModel = req.configView.RedactTag(r.Project, r.Env, r.Account, req.body.summary.Model)
	}
	if outcome == bulkhead.RefusedLimit {
		req.logDetails.Limit = err.Message
	}
}

// errorBody returns err as a response body in the format of the client's API.
func (req *request) errorBody(err *bulkhead.Error) []byte {
	return err.Body(req.endpointSpec.Format, req.in.Meta.Request)
}

// writeError sends err as the whole response, and logs it if it is an internal error.
func (req *request) writeError(err *bulkhead.Error) {
	if err.Kind == bulkhead.Internal {
		req.caller.cfg.Log.Error("request failed", req.requestIDLogField(), zap.Error(err))
	}
	WriteError(&req.out, req.out.header, err, req.endpointSpec.Format, req.in.Meta.Request)
}

// WriteError sends err to w as the whole response, in the given API format. It adds the error's
// headers to header and sends all of them.
func WriteError(w ResponseWriter, header http.Header, err *bulkhead.Error, format bulkhead.APIFormat, id bulkhead.RequestID) {
	body := err.Body(format, id)
	err.SetHeader(header)
	header["Content-Length"] = []string{strconv.Itoa(len(body))}
	w.WriteHeader(err.Status(), header)
	_, _ = w.Write(body) // an error means that the client has disconnected
}
