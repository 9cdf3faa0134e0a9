package bulkhead

import (
	"errors"
	"net/http"
	"strconv"
	"time"
)

// Kind classifies an error that a client sees. It determines the HTTP status, the error type in
// the response body, and whether the client's SDK retries.
type Kind uint8

// The error kinds, with their HTTP status. An infrastructure failure is always Unavailable,
// Upstream, UpstreamRefused, UpstreamTimeout or Internal, so that an outage is never reported
// as a problem with the client's key or limits.
const (
	Internal         Kind = iota // 500: a bug in the gateway
	InvalidRequest               // 400
	Unauthenticated              // 401
	PermissionDenied             // 403
	NotFound                     // 404
	RequestTimeout               // 408: the client sent its request too slowly
	Conflict                     // 409
	TooLarge                     // 413
	UnsupportedMedia             // 415
	HeadersTooLarge              // 431
	RateLimited                  // 429: a short-term limit; the client may retry after RetryAfter
	QuotaExhausted               // 429: a daily or monthly limit; the client should not retry
	Upstream                     // 502: the provider failed
	Unavailable                  // 503: the gateway cannot serve the request now
	UpstreamTimeout              // 504: the provider did not respond in time
	MethodNotAllowed             // 405
	UpstreamRefused              // 503: the provider rejects the gateway until an operator acts; the client should not retry
	UpgradeRequired              // 426
)

// errorKindSpec says how errors of one Kind are reported.
type errorKindSpec struct {
	status        int    // HTTP status
	openAIType    string // error.type in OpenAI's API
	anthropicType string // error.type in Anthropic's API
}

// errorKindSpecs is the read-only table of all error kinds.
var errorKindSpecs = [...]errorKindSpec{
	Internal:         {http.StatusInternalServerError, "server_error", "api_error"},
	InvalidRequest:   {http.StatusBadRequest, "invalid_request_error", "invalid_request_error"},
	Unauthenticated:  {http.StatusUnauthorized, "authentication_error", "authentication_error"},
	PermissionDenied: {http.StatusForbidden, "permission_error", "permission_error"},
	NotFound:         {http.StatusNotFound, "invalid_request_error", "not_found_error"},
	RequestTimeout:   {http.StatusRequestTimeout, "invalid_request_error", "invalid_request_error"},
	Conflict:         {http.StatusConflict, "invalid_request_error", "conflict_error"},
	TooLarge:         {http.StatusRequestEntityTooLarge, "invalid_request_error", "request_too_large"},
	UnsupportedMedia: {http.StatusUnsupportedMediaType, "invalid_request_error", "invalid_request_error"},
	HeadersTooLarge:  {http.StatusRequestHeaderFieldsTooLarge, "invalid_request_error", "invalid_request_error"},
	RateLimited:      {http.StatusTooManyRequests, "rate_limit_error", "rate_limit_error"},
	QuotaExhausted:   {http.StatusTooManyRequests, "insufficient_quota", "rate_limit_error"},
	Upstream:         {http.StatusBadGateway, "server_error", "api_error"},
	Unavailable:      {http.StatusServiceUnavailable, "server_error", "overloaded_error"},
	UpstreamTimeout:  {http.StatusGatewayTimeout, "server_error", "api_error"},
	MethodNotAllowed: {http.StatusMethodNotAllowed, "invalid_request_error", "invalid_request_error"},
	UpstreamRefused:  {http.StatusServiceUnavailable, "server_error", "api_error"},
	UpgradeRequired:  {http.StatusUpgradeRequired, "invalid_request_error", "invalid_request_error"},
}

// spec returns the table row of k. An unknown kind, which a plugin could send, counts as Internal.
func (k Kind) spec() errorKindSpec {
	if int(k) >= len(errorKindSpecs) {
		return errorKindSpecs[Internal]
	}
	return errorKindSpecs[k]
}

// Error is an error that can be reported to a client. Message must not contain a file path or a
// secret; such details belong in Err, which is only logged. An Error whose Message quotes a provider
// must have an Err that does not, because the method Error then keeps the quote out of the node's log.
type Error struct {
	Kind    Kind
	Code    Code
	Message string // human-readable text for the client
	Param   string // request field that caused the error, if any

	// ProviderCode is the provider's own code for an error that it found in the request, or empty. It
	// is sent only to the client; receipts, logs and metrics use Code.
	ProviderCode string

	// Limit is the value of the header x-bulkhead-limit if a limit caused the error, and otherwise empty.
	Limit string

	// RetryAfter is the delay after which the client may retry. It is sent as Retry-After
	// and retry-after-ms unless it is zero.
	RetryAfter time.Duration

	Err error // underlying cause for the operator's log; never sent to the client
}

// NewError returns an Error with the given code and message, and the kind of that code.
func NewError(code Code, message string) *Error {
	return &Error{Kind: code.Kind(), Code: code, Message: message}
}

// WithCause returns a copy of e whose underlying cause is err.
func (e *Error) WithCause(err error) *Error {
	clone := *e
	clone.Err = err
	return &clone
}

// WithParam returns a copy of e that names param as the request field that caused the error.
func (e *Error) WithParam(param string) *Error {
	clone := *e
	clone.Param = param
	return &clone
}

// WithRetryAfter returns a copy of e that asks the client to retry after the given delay.
func (e *Error) WithRetryAfter(delay time.Duration) *Error {
	clone := *e
	clone.RetryAfter = delay
	return &clone
}

// Error returns the code followed by the underlying cause, or by the message if there is no cause.
func (e *Error) Error() string {
	if e.Err != nil {
		return string(e.Code) + ": " + e.Err.Error()
	}
	return string(e.Code) + ": " + e.Message
}

// Unwrap returns the underlying cause.
func (e *Error) Unwrap() error { return e.Err }

// AsError returns the first *Error in err's chain. If there is none, it wraps err in an Internal
// error with a generic message.
func AsError(err error) *Error {
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	return CodeInternalError.Err().WithCause(err)
}

// Status returns the HTTP status of e.
func (e *Error) Status() int { return e.Kind.spec().status }

// SetHeader sets the response headers for e: the content type, x-bulkhead-limit, and the retry
// headers that the OpenAI and Anthropic SDKs read. Without RetryAfter a client uses its own
// backoff. QuotaExhausted gets no Retry-After, because OpenAI's Node SDK would sleep until the
// end of the month.
func (e *Error) SetHeader(h http.Header) {
	h.Set("Content-Type", "application/json")
	if e.Limit != "" {
		h.Set("X-Bulkhead-Limit", e.Limit)
	}

	// The SDKs retry 409, 429 and 503 unless x-should-retry forbids it.
	permanentConflict := e.Kind == Conflict && e.RetryAfter == 0
	switch {
	case e.Kind == QuotaExhausted || e.Kind == UpstreamRefused || permanentConflict:
		h.Set("X-Should-Retry", "false")
	case e.RetryAfter > 0:
		h.Set("Retry-After", formatRoundedUp(e.RetryAfter, time.Second))
		h.Set("Retry-After-Ms", formatRoundedUp(e.RetryAfter, time.Millisecond))
	}
}

// formatRoundedUp formats d as a decimal number of units, rounded up.
func formatRoundedUp(d, unit time.Duration) string {
	return strconv.FormatInt(int64((d+unit-1)/unit), 10)
}
