package tenants

import (
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

var (
	// ErrNoTenant means that the replicated state has no such tenant.
	ErrNoTenant = errors.New("no such tenant")

	// ErrUncommitted means that the journal on this node may contain receipts that are not in the ledger.
	ErrUncommitted = errors.New("receipts are not committed yet")

	// ErrInUse means that the tenant exists and its data is not being destroyed.
	ErrInUse = errors.New("the tenant's data is not being destroyed")
)

// Errors for clients whose request may succeed on another node, or on this node a little later.
var (
	errTenantMoved            = retryableError(bulkhead.CodeTenantMoved, "The tenant is served by another node. Try again.")
	errTenantMoving           = retryableError(bulkhead.CodeTenantMoving, "The tenant is moving to another node. Try again.")
	errNoLease                = retryableError(bulkhead.CodeNoLease, "This node is cut off from its cluster. Try again.")
	errShuttingDown           = retryableError(bulkhead.CodeShuttingDown, "The gateway is shutting down. Try again.")
	errTooManyWaitingRequests = retryableError(bulkhead.CodeWorkerStarting,
		"Too many requests are waiting for the tenant's worker to start. Try again.")
)

// Errors for clients whose request will not succeed on a retry.
var (
	errSuspended    = bulkhead.NewError(bulkhead.CodeTenantSuspended, "The tenant is suspended.")
	errTenantErased = bulkhead.NewError(bulkhead.CodeTenantErased, "The tenant's data is being destroyed.")
)

// retryableError returns an error of kind Unavailable that asks the client to retry after a second.
func retryableError(code bulkhead.Code, message string) *bulkhead.Error {
	return &bulkhead.Error{Kind: bulkhead.Unavailable, Code: code, Message: message, RetryAfter: time.Second}
}

// protocolError means that a worker sent a message that the control protocol does not allow.
type protocolError struct{ detail string }

func (e *protocolError) Error() string { return "worker broke the protocol: " + e.detail }
