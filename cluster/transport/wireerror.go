package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const maxErrorDetailBytes = 1024 // longest detail of an error that is sent, in bytes

// WireError is a *bulkhead.Error in the form in which nodes send it to each other. The
// kind is sent by name, because its number may differ between builds.
type WireError struct {
	Kind         string        `json:"kind"`
	Code         bulkhead.Code `json:"code"`
	Message      string        `json:"message"`
	Param        string        `json:"param,omitempty"`
	RetryAfterMS int64         `json:"retry_after_ms,omitempty"`
	Detail       string        `json:"detail,omitempty"`      // text of the underlying error, for logs only
	NoResponse   bool          `json:"no_response,omitempty"` // the handler's own error was ErrNoResponse
}

func kindName(k bulkhead.Kind) string {
	switch k {
	case bulkhead.InvalidRequest:
		return "invalid_request"
	case bulkhead.Unauthenticated:
		return "unauthenticated"
	case bulkhead.PermissionDenied:
		return "permission_denied"
	case bulkhead.NotFound:
		return "not_found"
	case bulkhead.RequestTimeout:
		return "request_timeout"
	case bulkhead.Conflict:
		return "conflict"
	case bulkhead.TooLarge:
		return "too_large"
	case bulkhead.UnsupportedMedia:
		return "unsupported_media"
	case bulkhead.HeadersTooLarge:
		return "headers_too_large"
	case bulkhead.RateLimited:
		return "rate_limited"
	case bulkhead.QuotaExhausted:
		return "quota_exhausted"
	case bulkhead.Upstream:
		return "upstream"
	case bulkhead.Unavailable:
		return "unavailable"
	case bulkhead.UpstreamTimeout:
		return "upstream_timeout"
	case bulkhead.MethodNotAllowed:
		return "method_not_allowed"
	case bulkhead.UpstreamRefused:
		return "upstream_refused"
	case bulkhead.UpgradeRequired:
		return "upgrade_required"
	}
	return "internal"
}

// parseKind returns the kind with this name, or Internal if the name is unknown to this build.
func parseKind(name string) bulkhead.Kind {
	for k := range bulkhead.Kind(64) {
		if kindName(k) == name {
			return k
		}
	}
	return bulkhead.Internal
}

// ToWire converts an error to the form that is sent to another node.
func ToWire(err error) *WireError {
	e := bulkhead.AsError(err)
	out := &WireError{
		Kind: kindName(e.Kind), Code: e.Code, Message: e.Message, Param: e.Param,
		RetryAfterMS: int64((e.RetryAfter + time.Millisecond - 1) / time.Millisecond),
		NoResponse:   errors.Is(err, ErrNoResponse),
	}
	if e.Err != nil {
		detail := e.Err.Error()
		out.Detail = detail[:min(len(detail), maxErrorDetailBytes)]
	}
	return out
}

// Err converts an error received from node back to a *bulkhead.Error.
func (w *WireError) Err(node string) *bulkhead.Error {
	e := &bulkhead.Error{Kind: parseKind(w.Kind), Code: w.Code, Message: w.Message}
	e.Param, e.RetryAfter = w.Param, time.Duration(w.RetryAfterMS)*time.Millisecond
	switch {
	case w.NoResponse:
		e.Err = fmt.Errorf("%w: node %s: %s", ErrNoResponse, node, w.Detail)
	case w.Detail != "":
		e.Err = fmt.Errorf("node %s: %s", node, w.Detail)
	}
	return e
}
