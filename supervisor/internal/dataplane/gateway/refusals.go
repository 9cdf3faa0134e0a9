package gateway

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Errors with which the gateway refuses requests. They are shared and must not be
// changed, so that a refusal allocates no error and always has the same text.
var (
	errAmbiguous   = bulkhead.E(bulkhead.CodeAmbiguousRequest, "The request can be read in more than one way.")
	errMalformed   = bulkhead.E(bulkhead.CodeMalformedRequest, "The request is not valid HTTP.")
	errHeadLarge   = bulkhead.E(bulkhead.CodeHeadTooLarge, "The request head is too large.")
	errHeadSlow    = bulkhead.E(bulkhead.CodeHeadTooSlow, "The request head did not arrive in time.")
	errBodySlow    = bulkhead.E(bulkhead.CodeBodyTooSlow, "The request body did not arrive in time.")
	errInvalidID   = bulkhead.E(bulkhead.CodeInvalidID, "The path holds characters that are not allowed.")
	errCredentials = bulkhead.E(bulkhead.CodeAmbiguousCredentials, "The request carries more than one credential.")
	errTag         = bulkhead.E(bulkhead.CodeInvalidTag, "A x-bulkhead tag must be one line of at most 128 printable characters.")
	errUpgrade     = bulkhead.E(bulkhead.CodeUpgradeNotSupported, "WebSockets are not supported; send the request with POST.")
	errKey         = bulkhead.E(bulkhead.CodeInvalidAPIKey, "The API key is missing or not valid.")
	errSuspended   = bulkhead.E(bulkhead.CodeTenantSuspended, "The tenant of this API key is suspended.")
	errPaused      = bulkhead.E(bulkhead.CodeKeySuspended, "This API key is suspended.")
	errToken       = bulkhead.E(bulkhead.CodeInvalidToken, "The token is not valid.")
	errSource      = bulkhead.E(bulkhead.CodeSourceNotAllowed, "This API key may not be used from this address.")
	errNotFound    = bulkhead.E(bulkhead.CodeUnknownURL, "There is nothing at this path.")
	errMethod      = bulkhead.E(bulkhead.CodeMethodNotAllowed, "This path does not take this method.")
	errEncoding    = bulkhead.E(bulkhead.CodeUnsupportedContentEncoding, "Request bodies may be compressed with gzip only.")
	errTooLarge    = bulkhead.E(bulkhead.CodeRequestTooLarge, "The request body is too large.")
	errUnknown     = bulkhead.E(bulkhead.CodeUpstreamOutcomeUnknown, "The connection was lost while the request was running; it may have been carried out.")

	errAuthRate = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeAuthRateLimited, RetryAfter: time.Minute,
		Message: "Too many requests with a wrong API key from this address."}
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
