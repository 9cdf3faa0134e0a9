package gateway

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Errors with which the gateway rejects requests. They are shared and must not be modified, so
// that a rejection does not allocate an error and always has the same text.
var (
	errAmbiguousRequest      = bulkhead.NewError(bulkhead.CodeAmbiguousRequest, "The request can be read in more than one way.")
	errMalformed             = bulkhead.NewError(bulkhead.CodeMalformedRequest, "The request is not valid HTTP.")
	errHeadersTooLarge       = bulkhead.NewError(bulkhead.CodeHeadersTooLarge, "The request headers are too large.")
	errHeaderTimeout         = bulkhead.NewError(bulkhead.CodeHeaderTimeout, "The request headers did not arrive in time.")
	errBodyTooSlow           = bulkhead.NewError(bulkhead.CodeBodyTooSlow, "The request body did not arrive in time.")
	errInvalidPathCharacters = bulkhead.NewError(bulkhead.CodeInvalidID, "The path contains characters that are not allowed.")
	errAmbiguousCredentials  = bulkhead.NewError(bulkhead.CodeAmbiguousCredentials, "The request carries more than one credential.")

	errInvalidTag = bulkhead.NewError(bulkhead.CodeInvalidTag,
		"An x-bulkhead tag must be one line of at most 128 printable characters.")
	errWebSocketUnsupported = bulkhead.NewError(bulkhead.CodeUpgradeNotSupported,
		"WebSockets are not supported; send the request with POST.")

	errInvalidKey                 = bulkhead.NewError(bulkhead.CodeInvalidAPIKey, "The API key is missing or not valid.")
	errTenantSuspended            = bulkhead.NewError(bulkhead.CodeTenantSuspended, "The tenant of this API key is suspended.")
	errKeySuspended               = bulkhead.NewError(bulkhead.CodeKeySuspended, "This API key is suspended.")
	errInvalidToken               = bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")
	errSourceNotAllowed           = bulkhead.NewError(bulkhead.CodeSourceNotAllowed, "This API key may not be used from this address.")
	errNotFound                   = bulkhead.NewError(bulkhead.CodeUnknownURL, "No endpoint exists at this path.")
	errMethodNotAllowed           = bulkhead.NewError(bulkhead.CodeMethodNotAllowed, "This endpoint does not support this HTTP method.")
	errUnsupportedContentEncoding = bulkhead.NewError(bulkhead.CodeUnsupportedContentEncoding,
		"Request bodies may be compressed with gzip only.")
	errBodyTooLarge          = bulkhead.NewError(bulkhead.CodeRequestTooLarge, "The request body is too large.")
	errRequestOutcomeUnknown = bulkhead.NewError(bulkhead.CodeUpstreamOutcomeUnknown,
		"The connection was lost while the request was running; it may have been executed.")

	errAuthRateLimited = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeAuthRateLimited, RetryAfter: time.Minute,
		Message: "Too many requests with an invalid API key came from this address."}
	errTooManyInFlight = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeTooManyRequestsInFlight, RetryAfter: time.Second,
		Message: "Too many requests of this tenant are in flight."}
	errTooManyConnections = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeTooManyConnections, RetryAfter: time.Second,
		Message: "Too many connections of this tenant are open."}
	errTooManyBufferedBytes = &bulkhead.Error{Kind: bulkhead.RateLimited, Code: bulkhead.CodeTooManyBytesInFlight, RetryAfter: time.Second,
		Message: "Too many bytes of this tenant are in flight."}
	errWorkerStarting = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeTenantUnavailable, RetryAfter: time.Second,
		Message: "The tenant's worker is moving or starting, and too many requests wait for it. Try again."}
	errClusterUnavailable = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeClusterUnavailable, RetryAfter: time.Second,
		Message: "The cluster state is not available at the moment."}
	errIdentityProviderUnavailable = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeIdentityProviderUnavailable,
		RetryAfter: time.Second, Message: "The identity provider is not available at the moment."}
	errWorkerUnavailable = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerUnavailable, RetryAfter: time.Second,
		Message: "The tenant's worker is not available at the moment."}
)
