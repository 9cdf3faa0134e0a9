package bulkhead

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"
)

// Kind classifies an error that a client sees. It decides status, type and
// whether a client's SDK should retry, on both sides of the process boundary.
type Kind uint8

// The kinds. Trouble of the infrastructure is only ever Unavailable, Upstream,
// UpstreamRefused, UpstreamTimeout or Internal: a client must never be told that
// its key or its limit is wrong because a disk or a node is.
const (
	Internal         Kind = iota // 500: a bug
	InvalidRequest               // 400
	Unauthenticated              // 401
	PermissionDenied             // 403
	NotFound                     // 404
	RequestTimeout               // 408: the client was too slow
	Conflict                     // 409
	TooLarge                     // 413
	UnsupportedMedia             // 415
	HeadTooLarge                 // 431
	RateLimited                  // 429: a short window; retry after RetryAfter
	QuotaExhausted               // 429: a long window; do not retry
	Upstream                     // 502: the provider failed
	Unavailable                  // 503: the gateway cannot serve now
	UpstreamTimeout              // 504
	MethodNotAllowed             // 405
	UpstreamRefused              // 503: the provider refuses the gateway itself until the operator acts; do not retry
	UpgradeRequired              // 426
)

// Error is an error whose Message may be shown to a client. Texts of upstreams,
// paths and keys never go into Message; they go into Err, which is for the
// operator's log only.
type Error struct {
	Kind       Kind
	Code       Code          // for programs
	Message    string        // for the client
	Param      string        // the request field at fault, or ""
	Limit      string        // the limit that refuses and what is left of it, sent as x-bulkhead-limit; empty = none does
	RetryAfter time.Duration // when to ask again, sent as Retry-After and retry-after-ms; 0 = unknown, nothing is sent
	Err        error         // detail for the operator; never sent
}

// E returns an error of the code's kind without detail.
func E(c Code, message string) *Error { return &Error{Kind: c.Kind(), Code: c, Message: message} }

// With returns a copy of e that carries the operator's detail.
func (e *Error) With(err error) *Error { c := *e; c.Err = err; return &c }

// At returns a copy of e that blames a field of the request.
func (e *Error) At(param string) *Error { c := *e; c.Param = param; return &c }

func (e *Error) Error() string {
	if e.Err != nil {
		return string(e.Code) + ": " + e.Err.Error()
	}
	return string(e.Code) + ": " + e.Message
}

func (e *Error) Unwrap() error { return e.Err }

// AsError finds the *Error in err's chain, or wraps err as Internal with a text
// that tells nothing about the inside.
func AsError(err error) *Error {
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	return &Error{Kind: Internal, Code: CodeInternalError, Message: "The gateway failed to handle the request.", Err: err}
}

// Status is the HTTP status of the kind.
func (e *Error) Status() int {
	switch e.Kind {
	case InvalidRequest:
		return http.StatusBadRequest
	case Unauthenticated:
		return http.StatusUnauthorized
	case PermissionDenied:
		return http.StatusForbidden
	case NotFound:
		return http.StatusNotFound
	case MethodNotAllowed:
		return http.StatusMethodNotAllowed
	case UpgradeRequired:
		return http.StatusUpgradeRequired
	case RequestTimeout:
		return http.StatusRequestTimeout
	case Conflict:
		return http.StatusConflict
	case TooLarge:
		return http.StatusRequestEntityTooLarge
	case UnsupportedMedia:
		return http.StatusUnsupportedMediaType
	case HeadTooLarge:
		return http.StatusRequestHeaderFieldsTooLarge
	case RateLimited, QuotaExhausted:
		return http.StatusTooManyRequests
	case Upstream:
		return http.StatusBadGateway
	case Unavailable, UpstreamRefused:
		return http.StatusServiceUnavailable
	case UpstreamTimeout:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// APIFormat is the JSON form of errors that a client's SDK expects.
type APIFormat uint8

// The shapes.
const (
	OpenAI          APIFormat = iota // {"error":{"message","type","param","code","request_id"}}
	Anthropic                        // {"type":"error","error":{"type","message"},"request_id"}
	OpenAIResponses                  // as OpenAI, but for started streams and what no retry mends
)

// Body renders the error for a client, without a trailing newline.
func (e *Error) Body(s APIFormat, id RequestID) []byte {
	if s == Anthropic {
		return mustJSON(anthropicError{
			Type: "error", RequestID: id,
			Error: anthropicDetail{Type: e.anthropicType(), Message: e.Message, Details: &ownCode{e.Code}},
		})
	}
	d := e.openAIDetail(id)
	if s == OpenAIResponses && e.Kind == UpstreamRefused { // Codex asks 30 times after any other 5xx
		word := overloaded
		d.Code, d.Details = &word, &ownCode{e.Code}
	}
	return mustJSON(openAIError{d})
}

func (e *Error) openAIDetail(id RequestID) openAIDetail {
	d := openAIDetail{Message: e.Message, Type: e.openAIType(), RequestID: id}
	if e.Param != "" {
		d.Param = &e.Param
	}
	if e.Code != "" {
		d.Code = &e.Code
	}
	return d
}

// SetHeader sets content type, x-bulkhead-limit, and Retry-After, retry-after-ms and
// x-should-retry as the OpenAI and Anthropic SDKs read them. Without RetryAfter a client backs off
// by its own rules. QuotaExhausted gets no Retry-After: Node's SDK would sleep until
// the end of the month.
func (e *Error) SetHeader(h http.Header) {
	h.Set("Content-Type", "application/json")
	if e.Limit != "" {
		h.Set("X-Bulkhead-Limit", e.Limit)
	}
	switch {
	case e.Kind == QuotaExhausted || e.Kind == UpstreamRefused,
		e.Kind == Conflict && e.RetryAfter == 0: // SDKs try a 409 again
		h.Set("X-Should-Retry", "false")
	case e.RetryAfter > 0:
		h.Set("Retry-After", strconv.FormatInt(int64((e.RetryAfter+time.Second-1)/time.Second), 10))
		h.Set("Retry-After-Ms", strconv.FormatInt(int64((e.RetryAfter+time.Millisecond-1)/time.Millisecond), 10))
	}
}

type openAIError struct {
	Error openAIDetail `json:"error"`
}

type openAIDetail struct {
	Message   string    `json:"message"`
	Type      string    `json:"type"`
	Param     *string   `json:"param"`
	Code      *Code     `json:"code"`
	RequestID RequestID `json:"request_id,omitempty"`
	Details   *ownCode  `json:"details,omitempty"`
}

type anthropicError struct {
	Type      string          `json:"type"`
	Error     anthropicDetail `json:"error"`
	RequestID RequestID       `json:"request_id,omitempty"`
}

type anthropicDetail struct {
	Type    string   `json:"type"`
	Message string   `json:"message"`
	Details *ownCode `json:"details,omitempty"`
}

// ownCode is the gateway's code where the API has no place for it, or a word of its own.
type ownCode struct {
	ErrorCode Code `json:"error_code"`
}

func (e *Error) openAIType() string {
	switch e.Kind {
	case Unauthenticated:
		return "authentication_error"
	case PermissionDenied:
		return "permission_error"
	case RateLimited:
		return "rate_limit_error"
	case QuotaExhausted:
		return "insufficient_quota"
	case Internal, Upstream, UpstreamRefused, Unavailable, UpstreamTimeout:
		return "server_error"
	}
	return "invalid_request_error"
}

func (e *Error) anthropicType() string {
	switch e.Kind {
	case Unauthenticated:
		return "authentication_error"
	case PermissionDenied:
		return "permission_error"
	case NotFound:
		return "not_found_error"
	case Conflict:
		return "conflict_error"
	case TooLarge:
		return "request_too_large"
	case RateLimited, QuotaExhausted:
		return "rate_limit_error"
	case Unavailable:
		return "overloaded_error"
	case Internal, Upstream, UpstreamRefused, UpstreamTimeout:
		return "api_error"
	}
	return "invalid_request_error"
}

func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("internal error: encode error body: " + err.Error())
	}
	return b
}
