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
	errTenantMoved            = bulkhead.CodeTenantMoved.Err().WithRetryAfter(time.Second)
	errTenantMoving           = bulkhead.CodeTenantMoving.Err().WithRetryAfter(time.Second)
	errNoLease                = bulkhead.CodeNoLease.Err().WithRetryAfter(time.Second)
	errShuttingDown           = bulkhead.CodeShuttingDown.Err().WithRetryAfter(time.Second)
	errTooManyWaitingRequests = bulkhead.CodeWorkerStarting.Err().WithRetryAfter(time.Second)
)

// Errors for clients whose request will not succeed on a retry.
var (
	errSuspended    = bulkhead.CodeTenantSuspended.Err()
	errTenantErased = bulkhead.CodeTenantErased.Err()
)

// protocolError means that a worker sent a message that the control protocol does not allow.
type protocolError struct{ detail string }

func (e *protocolError) Error() string { return "worker broke the protocol: " + e.detail }
