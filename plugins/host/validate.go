package host

import (
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// Limits on the values that a plugin returns.
const (
	maxErrorMessageLength      = 512  // maximum bytes of an error message for the client
	maxNameLength              = 64   // maximum bytes of a name or error code
	maxHeaderValueOrPathLength = 4096 // maximum bytes of a header value or path
	maxHeaders                 = 32
	maxRetryAfterMillis        = 3600 * 1000
)

// validateInfo checks a plugin's description of itself.
func validateInfo(i *provider.Info) error {
	if !bulkhead.ValidName(i.Name) || !isPrintable(i.Version, maxNameLength) {
		return errors.New("the name or version is invalid")
	}
	if len(i.Endpoints) == 0 || len(i.Endpoints) > maxHeaders {
		return errors.New("the adapter serves no endpoint, or too many")
	}
	for _, e := range i.Endpoints {
		if bulkhead.FindEndpoint(string(e)) == nil {
			return errors.New("the adapter serves an endpoint that does not exist")
		}
	}
	invalidAuthHeader := i.AuthHeader != "" && (!isHeaderName(i.AuthHeader) || isConnectionHeader(i.AuthHeader))
	if invalidAuthHeader || !isPrintable(i.AuthPrefix, maxNameLength) {
		return errors.New("the credential header is invalid")
	}
	return nil
}

// validateRequest checks an upstream request that a plugin built. A plugin must not control the host,
// the framing or the credential of the request, or reach a path outside the base URL.
func validateRequest(r *provider.Request, i *provider.Info) error {
	validMethod := slices.Contains([]string{"", http.MethodGet, http.MethodPost, http.MethodDelete}, r.Method)
	validPath := provider.IsSafePath(r.Path) && isPrintable(r.Path, maxHeaderValueOrPathLength)
	validQuery := isPrintable(r.Query, maxHeaderValueOrPathLength) && !strings.ContainsAny(r.Query, "# ")
	if !validMethod || !validPath || !validQuery || !isPrintable(r.ContentType, maxHeaderValueOrPathLength) {
		return errors.New("the request's method, path, query or media type is not allowed")
	}
	if r.InputBound < 0 || r.InputBound > bulkhead.MaxTokens {
		return errors.New("the request's input bound is out of range")
	}
	if slices.ContainsFunc(r.Changed, func(field string) bool { return !isPrintable(field, maxErrorMessageLength) }) {
		return errors.New("the name of a changed field is invalid")
	}
	if len(r.Header) > maxHeaders {
		return errors.New("the request has too many headers")
	}
	for name, value := range r.Header {
		if !isHeaderName(name) || !isPrintable(value, maxHeaderValueOrPathLength) || isConnectionHeader(name) || isCredentialHeader(name) ||
			strings.EqualFold(name, i.AuthHeader) {
			return errors.New("a header of the request is not allowed")
		}
	}
	return nil
}

// sanitizeUsage returns u without counts that are out of range, and whether u was already marked
// invalid or had such a count.
func sanitizeUsage(u *bulkhead.Usage, invalid bool) (*bulkhead.Usage, bool) {
	if u == nil {
		return nil, invalid
	}
	sanitized, allValid := u.Sanitized()
	return &sanitized, invalid || !allValid
}

// sanitizeFailure replaces the fields of a plugin's failure that may not be shown to a client. f may be nil.
func sanitizeFailure(f *provider.Failure) {
	if f == nil {
		return
	}
	if f.Kind != bulkhead.RateLimited { // RateLimited is kept, because the provider has rate limits too
		f.Kind = sanitizeErrorKind(f.Kind)
	}
	f.Code, f.Message = sanitizeErrorCode(f.Code), sanitizeMessage(f.Message)
	if !isPrintable(f.Param, maxErrorMessageLength) {
		f.Param = ""
	}
	if len(f.ProviderMessage) > provider.MaxProviderMessageBytes { // the worker redacts it, which takes time
		f.ProviderMessage = ""
	}
	f.RetryAfter = min(max(f.RetryAfter, 0), maxRetryAfterMillis)
}

// sanitizeError replaces the fields of a plugin's error that may not be shown to a client, and returns e.
func sanitizeError(e *bulkhead.Error) *bulkhead.Error {
	e.Kind = sanitizeErrorKind(e.Kind)
	e.Code = sanitizeErrorCode(e.Code)
	e.Message = sanitizeMessage(e.Message)
	if !isPrintable(e.Param, maxNameLength) {
		e.Param = ""
	}
	return e
}

// sanitizeErrorKind returns k if it blames the request or the provider, and Upstream otherwise. Only the
// gateway may report problems with keys, limits and permissions.
func sanitizeErrorKind(k bulkhead.Kind) bulkhead.Kind {
	switch k {
	case bulkhead.InvalidRequest, bulkhead.NotFound, bulkhead.Conflict, bulkhead.TooLarge, bulkhead.UnsupportedMedia,
		bulkhead.Upstream, bulkhead.UpstreamRefused, bulkhead.Unavailable, bulkhead.UpstreamTimeout:
		return k
	}
	return bulkhead.Upstream
}

// sanitizeErrorCode returns code if it is a short snake_case word, and CodePluginError otherwise.
func sanitizeErrorCode(code bulkhead.Code) bulkhead.Code {
	if code == "" || len(code) > maxNameLength || strings.Trim(string(code), lowercase+digits+"_") != "" {
		return bulkhead.CodePluginError
	}
	return code
}

// sanitizeMessage returns s if it is a short printable message, and a generic message otherwise.
func sanitizeMessage(s string) string {
	if s == "" || !isPrintable(s, maxErrorMessageLength) {
		return bulkhead.CodePluginError.Message()
	}
	return s
}

// isPrintable reports whether s is at most limit bytes of printable ASCII.
func isPrintable(s string, limit int) bool {
	if len(s) > limit {
		return false
	}
	for i := 0; i < len(s); i++ {
		if s[i] < ' ' || s[i] >= 0x7f {
			return false
		}
	}
	return true
}

const (
	lowercase = "abcdefghijklmnopqrstuvwxyz"
	uppercase = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	digits    = "0123456789"
)

// isHeaderName reports whether s is a short header name of letters, digits, "-" and "_".
func isHeaderName(s string) bool {
	return s != "" && len(s) <= maxNameLength && strings.Trim(s, lowercase+uppercase+digits+"-_") == ""
}

// isConnectionHeader reports whether the named header affects the routing or framing of a request.
func isConnectionHeader(name string) bool {
	switch http.CanonicalHeaderKey(name) {
	case "Host", "Content-Length", "Transfer-Encoding", "Connection", "Keep-Alive", "Upgrade", "Te", "Trailer",
		"Expect", "Content-Encoding", "Proxy-Connection", "Proxy-Authorization", "Proxy-Authenticate":
		return true
	}
	return false
}

// isCredentialHeader reports whether the named header carries a credential or the client's identity.
func isCredentialHeader(name string) bool {
	switch http.CanonicalHeaderKey(name) {
	case "Authorization", "X-Api-Key", "Api-Key", "X-Goog-Api-Key", "Cookie", "Forwarded":
		return true
	}
	return strings.HasPrefix(strings.ToLower(name), "x-forwarded-")
}
