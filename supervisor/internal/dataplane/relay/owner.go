package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
)

const (
	askTimeout  = 5 * time.Second // for an edge to send its ask, or to take an answer
	deathNotice = time.Second     // for the life cycle to notice that a worker which takes no connection has died
)

var errWorker = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerUnavailable, RetryAfter: time.Second,
	Message: "The tenant's worker is not available at the moment."}

// ServeTenant serves a stream from another node's router. It connects the stream to the
// tenant's worker, and copies bytes in both directions until one side ends. Then it
// closes the stream.
func (r *Router) ServeTenant(ctx context.Context, peer string, conn net.Conn) {
	defer closeNow(conn)
	conn.SetReadDeadline(time.Now().Add(askTimeout))
	var a ask
	if err := transport.ReadMessage(conn, maxFrame, &a); err != nil {
		r.cfg.Log.Warn("stream of another node", zap.String("peer", peer), zap.Error(err))
		return
	}
	conn.SetReadDeadline(time.Time{})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := &hosted{router: r, conn: conn, ask: a, cancel: cancel, worker: make(chan net.Conn, 1)}
	defer context.AfterFunc(ctx, func() { closeNow(conn) })()
	var up sync.WaitGroup
	up.Go(func() { h.copyUp(ctx) })
	if err := h.run(ctx); err != nil && ctx.Err() == nil {
		r.cfg.Log.Debug("request of another node", zap.String("peer", peer), zap.String("tenant", string(a.Tenant)),
			zap.String("request", string(a.Request)), zap.Error(err))
	}
	up.Wait()
}

// hosted is a stream from another node, served by the tenant's owner.
type hosted struct {
	router *Router
	conn   net.Conn
	ask    ask
	cancel context.CancelFunc
	worker chan net.Conn // what copyUp writes to; closed when there is none

	mu   sync.Mutex // one answer at a time, and none after the last
	last bool
}

// run acquires the worker, sends the answer, and copies bytes from the worker to the
// edge.
func (h *hosted) run(ctx context.Context) error {
	beat := h.startBeat()
	worker, done, epoch, err := h.reach(ctx)
	beat.Stop()
	if err != nil {
		close(h.worker)
		defer h.cancel()
		return errors.Join(err, h.say(refusalOf(err)))
	}
	defer done()
	defer worker.Close()
	defer context.AfterFunc(ctx, func() { worker.Close() })()
	r := h.router
	r.metrics.served.Inc()
	r.metrics.hosting.Add(1)
	defer r.metrics.hosting.Add(-1)
	if err := h.say(&answer{State: stateHanded, Epoch: epoch}); err != nil {
		close(h.worker)
		h.cancel()
		return err
	}
	h.worker <- worker
	toEdge, err := copyBounded(&r.buffers, h.conn, worker)
	if toEdge {
		h.cancel() // the edge takes nothing any more
		return err
	}
	// The worker has said all it will say. What the edge still sends is taken, or
	// it would wait for room; it ends the stream when it has read the answer.
	return h.conn.(interface{ CloseWrite() error }).CloseWrite()
}

// copyUp copies bytes from the edge to the worker. When the edge closes its side, the
// request is cancelled.
func (h *hosted) copyUp(ctx context.Context) {
	defer h.cancel()
	r := h.router
	var worker net.Conn
	in := sink{func(p []byte) (int, error) {
		if worker == nil {
			select {
			case worker = <-h.worker:
			case <-ctx.Done():
			}
			if worker == nil {
				return 0, errNoWorker
			}
		}
		if _, err := worker.Write(p); err != nil {
			// It has answered early or has ended; copyDown tells the edge.
			return len(p), nil
		}
		return len(p), nil
	}}
	copyBounded(&r.buffers, in, h.conn) // either error ends the request
}

var errNoWorker = errors.New("the edge sent bytes that nobody was handed")

// sink implements io.Writer with a function.
type sink struct {
	write func([]byte) (int, error)
}

func (s sink) Write(p []byte) (int, error) { return s.write(p) }

// reach acquires the worker and connects to it. done releases the worker and ends the
// counting of the request.
func (h *hosted) reach(ctx context.Context) (conn net.Conn, done func(), epoch bulkhead.Epoch, err error) {
	r := h.router
	route, err := h.route(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	leave := func() {}
	if !h.ask.Query {
		if leave, err = r.cfg.AdmitRemote(h.ask.Tenant); err != nil {
			return nil, nil, 0, err
		}
	}
	lease, conn, err := h.connect(ctx, route)
	if err != nil {
		leave()
		return nil, nil, 0, err
	}
	return conn, func() { lease.Release(); leave() }, lease.Epoch(), nil
}

// route returns the tenant's entry in the look-up table, once that is as new as the
// edge's. It fails if the tenant is not assigned to this node.
func (h *hosted) route(ctx context.Context) (*keytable.TenantRoute, error) {
	r := h.router
	if r.cfg.Table.Index() < h.ask.Rev {
		wait, cancel := context.WithTimeout(ctx, r.cfg.MoveTimeout)
		defer cancel()
		if err := r.cfg.Table.Wait(wait, h.ask.Rev); err != nil {
			return nil, &moving{cause: err}
		}
	}
	route := r.cfg.Table.Tenant(h.ask.Tenant)
	if route == nil {
		return nil, errGone
	}
	place := route.Placement()
	if place.Suspended || !h.ask.Query && route.Suspended() {
		return nil, errSuspended
	}
	if place.Assigned != r.cfg.Node {
		return nil, &moving{cause: fmt.Errorf("tenant is assigned to %q", place.Assigned)}
	}
	return route, nil
}

// connect acquires the worker and connects to it. It retries for deathNotice, since a
// worker that was just killed may still count as running.
func (h *hosted) connect(ctx context.Context, route *keytable.TenantRoute) (WorkerHandle, net.Conn, error) {
	for began := time.Now(); ; {
		lease, err := h.router.acquireHere(ctx, route, time.Time{})
		if err != nil {
			return nil, nil, err
		}
		dial := lease.Dial
		if h.ask.Query {
			dial = lease.DialQuery
		}
		conn, err := dial(ctx)
		if err == nil {
			return lease, conn, nil
		}
		lease.Release()
		if ctx.Err() != nil || time.Since(began) >= deathNotice {
			return nil, nil, errWorker.WithCause(err)
		}
		select {
		case <-time.After(deathNotice / 100):
		case <-ctx.Done():
		}
	}
}

// refusalOf returns the answer for a request that was not handed over because of err.
func refusalOf(err error) *answer {
	if m, ok := errors.AsType[*moving](err); ok {
		e := errUnavailable
		if m.after > 0 { // the worker restarts after a pause
			e = &bulkhead.Error{Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerRestarting, Message: e.Message, RetryAfter: m.after}
			return &answer{State: stateRefused, Error: transport.ToWire(e)}
		}
		return &answer{State: stateMoving, Error: transport.ToWire(e)}
	}
	e, ok := errors.AsType[*bulkhead.Error](err)
	if !ok {
		e = errWorker
	}
	return &answer{State: stateRefused, Error: transport.ToWire(e)}
}

// startBeat keeps sending stateWorking to the edge while the worker starts. Stopping
// the returned timer ends it.
func (h *hosted) startBeat() *time.Timer {
	var t *time.Timer
	h.mu.Lock()
	defer h.mu.Unlock()
	every := h.router.cfg.KeepaliveTimeout / 3
	t = time.AfterFunc(every, func() {
		if h.say(&answer{State: stateWorking}) == nil {
			h.mu.Lock()
			defer h.mu.Unlock()
			if !h.last {
				t.Reset(every)
			}
		}
	})
	return t
}

// say sends an answer to the edge. After a final answer it sends nothing.
func (h *hosted) say(a *answer) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.last {
		return nil
	}
	h.last = a.State != stateWorking
	h.conn.SetWriteDeadline(time.Now().Add(askTimeout))
	err := transport.WriteMessage(h.conn, maxFrame, a)
	h.conn.SetWriteDeadline(time.Time{})
	return err
}

var _ gateway.Worker = (*remote)(nil)
