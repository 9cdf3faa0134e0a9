package gateway

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Errors with which the gateway refuses requests. They are shared and must not be
// changed, so that a refusal allocates no error and always has the same text.
var (
	errAmbiguous   = bulkhead.NewError(bulkhead.CodeAmbiguousRequest, "The request can be read in more than one way.")
	errMalformed   = bulkhead.NewError(bulkhead.CodeMalformedRequest, "The request is not valid HTTP.")
	errHeadLarge   = bulkhead.NewError(bulkhead.CodeHeadersTooLarge, "The request headers are too large.")
	errHeadSlow    = bulkhead.NewError(bulkhead.CodeHeaderTimeout, "The request headers did not arrive in time.")
	errBodySlow    = bulkhead.NewError(bulkhead.CodeBodyTooSlow, "The request body did not arrive in time.")
	errInvalidID   = bulkhead.NewError(bulkhead.CodeInvalidID, "The path contains characters that are not allowed.")
	errCredentials = bulkhead.NewError(bulkhead.CodeAmbiguousCredentials, "The request carries more than one credential.")
	errTag         = bulkhead.NewError(bulkhead.CodeInvalidTag, "An x-bulkhead tag must be one line of at most 128 printable characters.")
	errUpgrade     = bulkhead.NewError(bulkhead.CodeUpgradeNotSupported, "WebSockets are not supported; send the request with POST.")
	errKey         = bulkhead.NewError(bulkhead.CodeInvalidAPIKey, "The API key is missing or not valid.")
	errSuspended   = bulkhead.NewError(bulkhead.CodeTenantSuspended, "The tenant of this API key is suspended.")
	errPaused      = bulkhead.NewError(bulkhead.CodeKeySuspended, "This API key is suspended.")
	errToken       = bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")
	errSource      = bulkhead.NewError(bulkhead.CodeSourceNotAllowed, "This API key may not be used from this address.")
	errNotFound    = bulkhead.NewError(bulkhead.CodeUnknownURL, "There is nothing at this path.")
	errMethod      = bulkhead.NewError(bulkhead.CodeMethodNotAllowed, "This path does not support this method.")
	errEncoding    = bulkhead.NewError(bulkhead.CodeUnsupportedContentEncoding, "Request bodies may be compressed with gzip only.")
	errTooLarge    = bulkhead.NewError(bulkhead.CodeRequestTooLarge, "The request body is too large.")
	errUnknown     = bulkhead.NewError(bulkhead.CodeUpstreamOutcomeUnknown, "The connection was lost while the request was running; it may have been carried out.")

	errAuthRate = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeAuthRateLimited, RetryAfter: time.Minute,
		Message: "Too many requests with an invalid API key came from this address."}
	errInFlight = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeTooManyRequestsInFlight, RetryAfter: time.Second,
		Message: "Too many requests of this tenant are in flight."}
	errConnections = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeTooManyConnections, RetryAfter: time.Second,
		Message: "Too many connections of this tenant are open."}
	errBytes = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeTooManyBytesInFlight, RetryAfter: time.Second,
		Message: "Too many bytes of this tenant are in flight."}
	errStarting = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeTenantUnavailable, RetryAfter: time.Second,
		Message: "The tenant's worker is moving or starting, and too many requests wait for it. Try again."}
	errCluster = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeClusterUnavailable, RetryAfter: time.Second,
		Message: "The cluster state is not available at the moment."}
	errIdentity = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeIdentityProviderUnavailable, RetryAfter: time.Second,
		Message: "The identity provider is not available at the moment."}
	errWorker = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerUnavailable, RetryAfter: time.Second,
		Message: "The tenant's worker is not available at the moment."}
)
