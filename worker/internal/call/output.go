package call

import (
	"hash"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	contentTypeJSON        = "application/json"
	contentTypeEventStream = "text/event-stream; charset=utf-8"
)

// clientOutput is the ResponseWriter through which every byte reaches the client. It hashes the body for the usage
// receipt, and keeps a copy if one is needed for an idempotent retry. While a clientStream is open, that stream's
// mutex guards the output, because keep-alives are written from another goroutine.
type clientOutput struct {
	client ResponseWriter
	header http.Header // the response headers collected so far

	hash        hash.Hash         // SHA-256 of the body
	hashIsFinal bool              // hash already includes the unsent end of the body, so writes must not update it
	recorder    *responseRecorder // keeps a copy of the response; nil unless a pipeline stage asked for one

	// survivesDisconnect is true once a request with an idempotency key has been admitted. Write
	// errors are then ignored, so that the complete response can be stored for the client's retry.
	survivesDisconnect atomic.Bool

	responded         bool // a stage has taken over the response, which ends the pipeline
	truncated         bool // the response is incomplete, and no error in it says so
	failedAfterHeader bool // the client got status 200 and then an error event
}

// WriteHeader implements ResponseWriter.
func (o *clientOutput) WriteHeader(status int, header http.Header) {
	o.client.WriteHeader(status, header)
}

// Write implements ResponseWriter.
func (o *clientOutput) Write(b []byte) (int, error) {
	if o.recorder != nil {
		o.recorder.append(b)
	}
	return o.writeWithoutRecording(b)
}

// writeWithoutRecording is like Write, but leaves b out of the copy of the response that is kept for replay.
func (o *clientOutput) writeWithoutRecording(b []byte) (int, error) {
	if !o.hashIsFinal {
		o.hash.Write(b)
	}
	n, err := o.client.Write(b)
	if err != nil && o.survivesDisconnect.Load() {
		return len(b), nil
	}
	return n, err
}

// responseHash returns the hash of the response body for the usage receipt. It covers the bytes written so
// far, followed by last. The receipt is written before last is sent, so later writes do not change the hash.
func (req *request) responseHash(last []byte) string {
	out := &req.out
	if !out.hashIsFinal {
		out.hash.Write(last)
		out.hashIsFinal = true
	}
	return receipt.BodyHash(req.receipt.Salt, out.hash.Sum(nil))
}

// setRouteHeaders sets the response headers that describe the attempt at t: its provider and model, the number of
// attempts, the output token limit if the gateway lowered it, and the request fields that the gateway removed or
// altered.
func (req *request) setRouteHeaders(t *target, attempts int) {
	header := req.out.header
	route := t.spec.Provider + "/" + t.spec.Model
	if strings.ContainsFunc(route, func(r rune) bool { return r > unicode.MaxASCII }) {
		route = (&url.URL{Path: route}).EscapedPath() // clients would read UTF-8 in a header as Latin-1
	}
	header["X-Bulkhead-Route"] = []string{route}
	header["X-Bulkhead-Attempts"] = []string{strconv.Itoa(attempts)}

	if req.configView.Labels(req.key).Header {
		header["X-Bulkhead-Ai-Generated"] = []string{"true"}
	}
	if t.call.MaxOutput > 0 {
		header["X-Bulkhead-Clamped"] = []string{"max_tokens=" + strconv.FormatInt(t.call.MaxOutput, 10)}
	}
	delete(header, "X-Bulkhead-Changed") // an earlier attempt may have set it
	if t.changedFields != "" {
		header["X-Bulkhead-Changed"] = []string{t.changedFields}
	}
}

// setRateLimitHeaders sets the response headers for the limits with the fewest remaining requests
// and tokens, and for the most utilized limit. It does nothing for an unauthenticated request.
func (req *request) setRateLimitHeaders() {
	if req.key == nil {
		return
	}
	cfg := &req.caller.cfg
	summary := cfg.Accountant.LimitSummary(req.limitScope())
	if summary.Requests.Max > 0 {
		req.setLimitStatusHeaders("Requests", &summary.Requests)
	}
	if summary.Tokens.Max > 0 {
		req.setLimitStatusHeaders("Tokens", &summary.Tokens)
	}
	if limit := summary.MostUtilized; limit.Kind != 0 {
		req.out.header.Set("X-Bulkhead-Limit", limit.HeaderValue(cfg.Tenant, limit.Remaining(), limit.Reset))
	}
}

// setLimitStatusHeaders reports one limit in the headers of the client's API. unit is "Requests" or "Tokens".
func (req *request) setLimitStatusHeaders(unit string, status *limits.Status) {
	header := req.out.header
	limit := strconv.FormatInt(status.Max, 10)
	remaining := strconv.FormatInt(status.Remaining(), 10)
	if req.endpointSpec.Format == bulkhead.Anthropic {
		header.Set("Anthropic-Ratelimit-"+unit+"-Limit", limit)
		header.Set("Anthropic-Ratelimit-"+unit+"-Remaining", remaining)
		header.Set("Anthropic-Ratelimit-"+unit+"-Reset", time.Now().Add(status.Reset).UTC().Format(time.RFC3339))
		return
	}
	header.Set("X-Ratelimit-Limit-"+unit, limit)
	header.Set("X-Ratelimit-Remaining-"+unit, remaining)
	header.Set("X-Ratelimit-Reset-"+unit, status.Reset.Round(time.Millisecond).String())
}
