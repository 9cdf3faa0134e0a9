package gateway

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Errors with which the gateway rejects requests. They are shared and must not be modified, so
// that a rejection does not allocate an error and always has the same text.
var (
	errAmbiguousRequest           = bulkhead.CodeAmbiguousRequest.Err()
	errMalformed                  = bulkhead.CodeMalformedRequest.Err()
	errHeaderTimeout              = bulkhead.CodeHeaderTimeout.Err()
	errBodyTooSlow                = bulkhead.CodeBodyTooSlow.Err()
	errInvalidPathCharacters      = bulkhead.CodeInvalidID.Err()
	errAmbiguousCredentials       = bulkhead.CodeAmbiguousCredentials.Err()
	errWebSocketUnsupported       = bulkhead.CodeUpgradeNotSupported.Err()
	errInvalidKey                 = bulkhead.CodeInvalidAPIKey.Err()
	errInvalidToken               = bulkhead.CodeInvalidToken.Err()
	errUnsupportedContentEncoding = bulkhead.CodeUnsupportedContentEncoding.Err()
	errRequestOutcomeUnknown      = bulkhead.CodeUpstreamOutcomeUnknown.Err()

	errHeadersTooLarge = bulkhead.CodeHeadersTooLarge.Errorf("The request headers exceed the limit of %d bytes or %d lines.",
		maxHeaderBytes, maxHeaderLines)
	errForwardedHeadersTooLarge = bulkhead.CodeHeadersTooLarge.Errorf(
		"The URL and the headers that the gateway forwards exceed the limit of %d bytes.", maxForwardedHeaderBytes)

	errAuthRateLimited             = bulkhead.CodeAuthRateLimited.Err().WithRetryAfter(time.Minute)
	errWorkerStarting              = bulkhead.CodeTenantUnavailable.Err().WithRetryAfter(time.Second)
	errClusterUnavailable          = bulkhead.CodeClusterUnavailable.Err().WithRetryAfter(time.Second)
	errIdentityProviderUnavailable = bulkhead.CodeIdentityProviderUnavailable.Err().WithRetryAfter(time.Second)
	errWorkerUnavailable           = bulkhead.CodeWorkerUnavailable.Err().WithRetryAfter(time.Second)
)

func (x *exchange) errBodyTooLarge() *bulkhead.Error {
	return bulkhead.CodeRequestTooLarge.Errorf("The request body is larger than the limit of %d bytes.", x.g.cfg.TenantLimits.MaxBody)
}

// errLimitExceeded returns the error for a request that exceeds the tenant's limit on the given quantity.
func (t *tenant) errLimitExceeded(code bulkhead.Code, limit int64, quantity string) *bulkhead.Error {
	return code.Errorf("Limit of %d %s exceeded for tenant %q.", limit, quantity, t.id).WithRetryAfter(time.Second)
}

func (t *tenant) errTooManyInFlight() *bulkhead.Error {
	return t.errLimitExceeded(bulkhead.CodeTooManyRequestsInFlight, int64(t.limits.InFlight), "requests in flight")
}
