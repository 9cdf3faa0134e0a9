package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
)

// Errors that are sent to clients.
var (
	errTenantUnavailable = bulkhead.CodeTenantUnavailable.Err().WithRetryAfter(time.Second)
	errTenantSuspended   = bulkhead.CodeTenantSuspended.Err()
	errTenantNotFound    = &bulkhead.Error{Kind: bulkhead.PermissionDenied, Code: bulkhead.CodeTenantNotFound,
		Message: bulkhead.CodeTenantNotFound.Message()}
)

// retryableError is a failure before the request was handed over to a worker. Another attempt, on
// this or another node, may succeed.
type retryableError struct {
	cause      error
	retryAfter time.Duration // minimum delay before the next attempt
}

func (e *retryableError) Error() string { return e.cause.Error() }

func (e *retryableError) Unwrap() error { return e.cause }

// acquiredWorker is either a handle to a local worker or a stream to a remote one.
type acquiredWorker struct {
	handle WorkerHandle
	stream *stream
}

// Acquire implements gateway.Workers. A worker on another node reports epoch 0 and can
// be dialed once.
func (r *Router) Acquire(ctx context.Context, req gateway.AcquireRequest) (gateway.Worker, error) {
	f, err := r.acquire(ctx, req, false)
	if err != nil {
		return nil, err
	}
	if f.handle != nil {
		return f.handle, nil
	}
	return &remoteWorker{stream: f.stream}, nil
}

// acquire finds and reserves the tenant's worker, on this or another node. If query is set, it is for the
// worker's socket for admin queries instead of inference requests. While the tenant is moving between nodes,
// acquire retries until it succeeds, the request is rejected or the deadline passes.
func (r *Router) acquire(ctx context.Context, req gateway.AcquireRequest, query bool) (acquiredWorker, error) {
	route := r.cfg.Table.Tenant(req.Tenant)
	if route == nil {
		return acquiredWorker{}, errTenantNotFound
	}
	now := time.Now()
	l := workerLookup{
		router: r, req: req, isAdminQuery: query, route: route,
		deadline: now.Add(r.cfg.MoveTimeout), maxDeadline: now.Add(r.cfg.AcquireTimeout),
	}
	defer l.stopWaiting()
	for {
		placement := route.Placement()
		f, err := l.tryAcquire(ctx, &placement)
		if err == nil {
			return f, nil
		}
		retryErr, ok := errors.AsType[*retryableError](err)
		if !ok {
			return acquiredWorker{}, err
		}
		if err := l.wait(ctx, &placement, retryErr); err != nil {
			return acquiredWorker{}, err
		}
	}
}

// workerLookup is the state of one request's search for its worker. It is not safe for concurrent use.
type workerLookup struct {
	router       *Router
	req          gateway.AcquireRequest
	isAdminQuery bool
	route        *keytable.TenantRoute

	deadline    time.Time     // when to give up; extended while the tenant's node is starting the worker
	maxDeadline time.Time     // limit for extensions of deadline
	backoff     time.Duration // current backoff between attempts
	waitCounts  *waitCounts   // the tenant's counters while this request is waiting; otherwise nil
}

// tryAcquire makes one attempt to acquire the worker, on the node to which the cluster state assigns
// the tenant.
func (l *workerLookup) tryAcquire(ctx context.Context, placement *keytable.Placement) (acquiredWorker, error) {
	r := l.router
	if isSuspended(l.route, placement, l.isAdminQuery) {
		return acquiredWorker{}, errTenantSuspended
	}
	switch placement.Assigned {
	case "":
		return acquiredWorker{}, &retryableError{cause: errors.New("no node is assigned")}
	case r.cfg.Node:
		began := time.Now()
		handle, err := r.acquireLocal(ctx, l.route, l.maxDeadline)
		if err == nil {
			r.metrics.localRequests.Inc()
		}
		l.extendDeadline(l.deadline.Add(time.Since(began))) // The time spent starting the worker does not count.
		return acquiredWorker{handle: handle}, err
	}
	s, err := r.openRemoteWorkerStream(ctx, l, placement.Assigned)
	if err == nil {
		r.metrics.outboundRequests.Inc()
	}
	return acquiredWorker{stream: s}, err
}

// isSuspended reports whether a request must be rejected because its tenant is suspended, deleted or being
// erased. Admin queries (query is true) are still allowed during an erasure, because they export the tenant's
// data.
func isSuspended(route *keytable.TenantRoute, placement *keytable.Placement, query bool) bool {
	if placement.Suspended {
		return true
	}
	return !query && route.Suspended()
}

// extendDeadline moves the deadline to t, but not beyond Config.AcquireTimeout from the start.
func (l *workerLookup) extendDeadline(t time.Time) {
	l.deadline = t
	if t.After(l.maxDeadline) {
		l.deadline = l.maxDeadline
	}
}

// acquireLocal acquires the tenant's worker on this node. It gives up when the tenant is
// assigned to another node, or at the deadline unless that is zero.
func (r *Router) acquireLocal(ctx context.Context, route *keytable.TenantRoute, deadline time.Time) (WorkerHandle, error) {
	if !r.cfg.HoldsLease() {
		return nil, &retryableError{cause: fmt.Errorf("node %s does not hold its lease", r.cfg.Node)}
	}
	localCtx := &localAcquireContext{Context: ctx, deadline: deadline, route: route, node: r.cfg.Node}
	defer localCtx.close()
	handle, err := r.cfg.Workers.Acquire(localCtx, route.ID)
	switch {
	case err == nil && (route.Placement().Assigned != r.cfg.Node || !r.cfg.HoldsLease()):
		handle.Release()
		return nil, &retryableError{cause: fmt.Errorf("tenant has left node %s", r.cfg.Node)}
	case err == nil:
		return handle, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case localCtx.Err() != nil:
		return nil, &retryableError{cause: err}
	}
	return nil, markRetryable(err)
}

// contextWhileTenantIsOnNode returns a context that ends with ctx, or when the tenant is no longer
// assigned to node.
func contextWhileTenantIsOnNode(ctx context.Context, route *keytable.TenantRoute, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() { // The goroutine exits when the caller cancels ctx.
		for placement := route.Placement(); placement.Assigned == node; placement = route.Placement() {
			select {
			case <-placement.Changed:
			case <-ctx.Done():
				return
			}
		}
		cancel()
	}()
	return ctx, cancel
}

// markRetryable wraps err in a *retryableError if it means that the tenant is moving or its worker
// is restarting. It returns other errors unchanged.
func markRetryable(err error) error {
	e, ok := errors.AsType[*bulkhead.Error](err)
	if !ok {
		return err
	}
	if e.Kind != bulkhead.Unavailable && e.Kind != bulkhead.Conflict {
		return err
	}
	switch e.Code {
	case bulkhead.CodeTenantMoving, bulkhead.CodeTenantMoved, bulkhead.CodeMoved, bulkhead.CodeNotAssigned,
		bulkhead.CodeNoLease, bulkhead.CodeLeaseLost, bulkhead.CodeNodeUnreachable,
		bulkhead.CodeShuttingDown, bulkhead.CodeStaleEpoch:
		return &retryableError{cause: err}
	case bulkhead.CodeWorkerRestarting:
		return &retryableError{cause: err, retryAfter: e.RetryAfter}
	}
	return err
}
