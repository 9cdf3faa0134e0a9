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

// Errors for clients.
var (
	errUnavailable = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeTenantUnavailable, RetryAfter: time.Second,
		Message: "The tenant is moving to another node or starting. Try again."}
	errSuspended = bulkhead.NewError(bulkhead.CodeTenantSuspended, "The tenant is suspended.")
	errGone      = &bulkhead.Error{Kind: bulkhead.PermissionDenied, Code: bulkhead.CodeTenantNotFound, Message: "The tenant does not exist."}
)

// moving is an error before a request was handed over, after which another attempt may
// succeed on this or another node.
type moving struct {
	cause error
	after time.Duration // minimum time before the next attempt; 0 = none
}

func (m *moving) Error() string { return m.cause.Error() }

func (m *moving) Unwrap() error { return m.cause }

// found is an acquired worker: on this node (lease) or on another one (stream).
type found struct {
	lease  WorkerHandle
	stream *stream
}

// Acquire implements gateway.Workers. A worker on another node reports epoch 0 and can
// be dialed once.
func (r *Router) Acquire(ctx context.Context, call gateway.AcquireRequest) (gateway.Worker, error) {
	f, err := r.find(ctx, call, false)
	if err != nil {
		return nil, err
	}
	if f.lease != nil {
		return f.lease, nil
	}
	return &remote{stream: f.stream}, nil
}

// find acquires the tenant's worker. It retries while the tenant moves, until the
// worker is found, the request is refused or Config.MoveTimeout is over.
func (r *Router) find(ctx context.Context, call gateway.AcquireRequest, query bool) (found, error) {
	route := r.cfg.Table.Tenant(call.Tenant)
	if route == nil {
		return found{}, errGone
	}
	now := time.Now()
	v := visit{router: r, call: call, query: query, route: route, until: now.Add(r.cfg.MoveTimeout), last: now.Add(r.cfg.AcquireTimeout)}
	defer v.leaveRoom()
	for {
		place := route.Placement()
		f, err := v.try(ctx, &place)
		if err == nil {
			return f, nil
		}
		m, ok := errors.AsType[*moving](err)
		if !ok {
			return found{}, err
		}
		if err := v.wait(ctx, &place, m); err != nil {
			return found{}, err
		}
	}
}

// visit is the search for the worker of one request. Only one goroutine may use it.
type visit struct {
	router *Router
	call   gateway.AcquireRequest
	query  bool
	route  *keytable.TenantRoute

	until time.Time // when to give up, without a new sign of life of an owner
	last  time.Time // when to give up whatever an owner says
	pause time.Duration
	room  *waitingRoom // it waits in
}

// try makes one attempt to acquire the worker, on the node to which the state assigns
// the tenant.
func (v *visit) try(ctx context.Context, place *keytable.Placement) (found, error) {
	r := v.router
	if place.Suspended || !v.query && v.route.Suspended() {
		return found{}, errSuspended
	}
	switch place.Assigned {
	case "":
		return found{}, &moving{cause: errors.New("no node is assigned")}
	case r.cfg.Node:
		began := time.Now()
		lease, err := r.acquireHere(ctx, v.route, v.last)
		if err == nil {
			r.metrics.local.Inc()
		}
		v.extend(v.until.Add(time.Since(began))) // time that this node spent on starting the worker does not count
		return found{lease: lease}, err
	}
	s, err := r.open(ctx, v, place.Assigned)
	if err == nil {
		r.metrics.remote.Inc()
	}
	return found{stream: s}, err
}

// extend lets the request wait until t, but not longer than Config.AcquireTimeout in all.
func (v *visit) extend(t time.Time) {
	v.until = t
	if t.After(v.last) {
		v.until = v.last
	}
}

// acquireHere acquires the tenant's worker on this node. It gives up when the tenant is
// assigned to another node, or at the deadline unless that is zero.
func (r *Router) acquireHere(ctx context.Context, route *keytable.TenantRoute, deadline time.Time) (WorkerHandle, error) {
	if !r.cfg.HoldsLease() {
		return nil, &moving{cause: fmt.Errorf("node %s does not hold its lease", r.cfg.Node)}
	}
	here := &localContext{Context: ctx, deadline: deadline, route: route, node: r.cfg.Node}
	defer here.close()
	lease, err := r.cfg.Workers.Acquire(here, route.ID)
	switch {
	case err == nil && (route.Placement().Assigned != r.cfg.Node || !r.cfg.HoldsLease()):
		lease.Release()
		return nil, &moving{cause: fmt.Errorf("tenant has left node %s", r.cfg.Node)}
	case err == nil:
		return lease, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case here.Err() != nil:
		return nil, &moving{cause: err}
	}
	return nil, passing(err)
}

// whileAssigned returns a context that ends with ctx, or when the tenant is no longer
// assigned to node.
func whileAssigned(ctx context.Context, route *keytable.TenantRoute, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() { // ends with ctx, which its owner cancels
		for place := route.Placement(); place.Assigned == node; place = route.Placement() {
			select {
			case <-place.Changed:
			case <-ctx.Done():
				return
			}
		}
		cancel()
	}()
	return ctx, cancel
}

// passing turns temporary errors, of a tenant that moves or a worker that restarts,
// into a *moving. It returns other errors unchanged.
func passing(err error) error {
	e, ok := errors.AsType[*bulkhead.Error](err)
	if !ok || e.Kind != bulkhead.Unavailable && e.Kind != bulkhead.Conflict {
		return err
	}
	switch e.Code {
	case bulkhead.CodeTenantMoving, bulkhead.CodeTenantMoved, bulkhead.CodeMoved, bulkhead.CodeNotAssigned, bulkhead.CodeNoLease, bulkhead.CodeLeaseLost, bulkhead.CodeNodeUnreachable,
		bulkhead.CodeShuttingDown, bulkhead.CodeStaleEpoch:
		return &moving{cause: err}
	case bulkhead.CodeWorkerRestarting:
		return &moving{cause: err, after: e.RetryAfter}
	}
	return err
}
