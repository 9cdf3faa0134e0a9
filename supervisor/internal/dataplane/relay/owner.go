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
	handshakeTimeout = 5 * time.Second // time limit for reading a connectRequest and for writing a connectResponse
	workerExitGrace  = time.Second     // time within which the supervisor notices that a worker has died
)

var errWorkerUnavailable = bulkhead.CodeWorkerUnavailable.Err().WithRetryAfter(time.Second)

// ServeTenant serves a stream from another node's router. It connects the stream to the
// tenant's worker, and copies bytes in both directions until one side ends. Then it
// closes the stream.
func (r *Router) ServeTenant(ctx context.Context, peer string, conn net.Conn) {
	defer closeNow(conn)
	conn.SetReadDeadline(time.Now().Add(handshakeTimeout))
	var req connectRequest
	if err := transport.ReadMessage(conn, maxHandshakeMessageBytes, &req); err != nil {
		r.cfg.Log.Warn("failed to read a relayed request", zap.String("peer", peer), zap.Error(err))
		return
	}
	conn.SetReadDeadline(time.Time{})

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := &inboundStream{router: r, conn: conn, req: req, cancel: cancel, workerConns: make(chan net.Conn, 1)}
	defer context.AfterFunc(ctx, func() { closeNow(conn) })()
	var up sync.WaitGroup
	up.Go(func() { h.copyToWorker(ctx) })
	if err := h.run(ctx); err != nil && ctx.Err() == nil {
		r.cfg.Log.Debug("relayed request failed", zap.String("peer", peer), zap.String("tenant", string(req.Tenant)),
			zap.String("request", string(req.Request)), zap.Error(err))
	}
	up.Wait()
}

// inboundStream is a stream over which another node (the ingress node) relays a client's request to a worker
// on this node.
type inboundStream struct {
	router      *Router
	conn        net.Conn
	req         connectRequest
	cancel      context.CancelFunc
	workerConns chan net.Conn // passes the worker connection to copyToWorker; closed if there is none

	mu                sync.Mutex // serializes the writing of connectResponse messages
	finalResponseSent bool       // the last connectResponse, which is not a keepalive, has been sent
}

// run acquires the worker, sends the final connectResponse, and copies bytes from the worker to the
// node that relayed the request (the ingress node).
func (s *inboundStream) run(ctx context.Context) error {
	keepalive := s.startKeepalive()
	worker, done, epoch, err := s.openWorker(ctx)
	keepalive.Stop()
	if err != nil {
		close(s.workerConns)
		defer s.cancel()
		return errors.Join(err, s.respond(errorResponse(err)))
	}
	defer done()
	defer worker.Close()
	defer context.AfterFunc(ctx, func() { worker.Close() })()

	r := s.router
	r.metrics.inboundRequests.Inc()
	r.metrics.inboundStreams.Add(1)
	defer r.metrics.inboundStreams.Add(-1)
	if err := s.respond(&connectResponse{State: stateConnectedToWorker, Epoch: epoch}); err != nil {
		close(s.workerConns)
		s.cancel()
		return err
	}
	s.workerConns <- worker
	writeFailed, err := splice(&r.buffers, s.conn, worker)
	if writeFailed {
		s.cancel() // The ingress node is no longer reading.
		return err
	}
	// The worker has finished. Close only the sending side: the ingress node may still be sending
	// the body and would otherwise block. It closes the stream after it has read the response.
	return s.conn.(interface{ CloseWrite() error }).CloseWrite()
}

// copyToWorker copies bytes from the ingress node to the worker. When the ingress node closes its
// side, the request is canceled.
func (s *inboundStream) copyToWorker(ctx context.Context) {
	defer s.cancel()
	r := s.router
	var worker net.Conn
	in := funcWriter{func(p []byte) (int, error) {
		if worker == nil {
			select {
			case worker = <-s.workerConns:
			case <-ctx.Done():
			}
			if worker == nil {
				return 0, errNoWorker
			}
		}
		// A write error means that the worker has responded early or has exited. run reports that to
		// the ingress node, so the rest of the body is discarded here.
		_, _ = worker.Write(p)
		return len(p), nil
	}}
	splice(&r.buffers, in, s.conn) // The request ends however the copy does.
}

var errNoWorker = errors.New("request data arrived although no worker was acquired")

// funcWriter implements io.Writer with a function.
type funcWriter struct {
	write func([]byte) (int, error)
}

func (s funcWriter) Write(p []byte) (int, error) { return s.write(p) }

// openWorker admits the request, acquires the worker and connects to it. The caller must call done
// to release the worker and the request's share of the in-flight limit.
func (s *inboundStream) openWorker(ctx context.Context) (conn net.Conn, done func(), epoch bulkhead.Epoch, err error) {
	r := s.router
	route, err := s.route(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	release := func() {}
	if !s.req.Query {
		if release, err = r.cfg.AdmitRemote(s.req.Tenant); err != nil {
			return nil, nil, 0, err
		}
	}
	handle, conn, err := s.connect(ctx, route)
	if err != nil {
		release()
		return nil, nil, 0, err
	}
	return conn, func() { handle.Release(); release() }, handle.Epoch(), nil
}

// route returns the tenant's status and node assignment, once this node's key table is as new as that of the
// node that relayed the request. It fails if the tenant is not assigned to this node.
func (s *inboundStream) route(ctx context.Context) (*keytable.TenantRoute, error) {
	r := s.router
	if r.cfg.Table.Index() < s.req.Rev {
		wait, cancel := context.WithTimeout(ctx, r.cfg.MoveTimeout)
		defer cancel()
		if err := r.cfg.Table.Wait(wait, s.req.Rev); err != nil {
			return nil, &retryableError{cause: err}
		}
	}
	route := r.cfg.Table.Tenant(s.req.Tenant)
	if route == nil {
		return nil, errTenantNotFound
	}
	placement := route.Placement()
	if isSuspended(route, &placement, s.req.Query) {
		return nil, errTenantSuspended
	}
	if placement.Assigned != r.cfg.Node {
		return nil, &retryableError{cause: fmt.Errorf("tenant is assigned to %q", placement.Assigned)}
	}
	return route, nil
}

// connect acquires the worker and connects to it. It retries for workerExitGrace, since a
// worker that was just killed may still count as running.
func (s *inboundStream) connect(ctx context.Context, route *keytable.TenantRoute) (WorkerHandle, net.Conn, error) {
	for began := time.Now(); ; {
		handle, err := s.router.acquireLocal(ctx, route, time.Time{})
		if err != nil {
			return nil, nil, err
		}
		dial := handle.Dial
		if s.req.Query {
			dial = handle.DialQuery
		}
		conn, err := dial(ctx)
		if err == nil {
			return handle, conn, nil
		}
		handle.Release()
		if ctx.Err() != nil || time.Since(began) >= workerExitGrace {
			return nil, nil, errWorkerUnavailable.WithCause(err)
		}
		select {
		case <-time.After(workerExitGrace / 100):
		case <-ctx.Done():
		}
	}
}

// errorResponse returns the final response for a request that failed with err before it reached the worker.
func errorResponse(err error) *connectResponse {
	if m, ok := errors.AsType[*retryableError](err); ok {
		e := errTenantUnavailable
		if m.retryAfter > 0 { // The worker restarts after a backoff.
			e = bulkhead.CodeWorkerRestarting.Err().WithRetryAfter(m.retryAfter)
			return &connectResponse{State: stateRejected, Error: transport.ToWire(e)}
		}
		return &connectResponse{State: stateTenantMoving, Error: transport.ToWire(e)}
	}
	e, ok := errors.AsType[*bulkhead.Error](err)
	if !ok {
		e = errWorkerUnavailable
	}
	return &connectResponse{State: stateRejected, Error: transport.ToWire(e)}
}

// startKeepalive periodically sends stateWorkerStarting to the ingress node, until the returned timer is
// stopped or the final response has been sent.
func (s *inboundStream) startKeepalive() *time.Timer {
	var t *time.Timer
	s.mu.Lock()
	defer s.mu.Unlock()
	every := s.router.cfg.KeepaliveTimeout / 3
	t = time.AfterFunc(every, func() {
		if s.respond(&connectResponse{State: stateWorkerStarting}) == nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			if !s.finalResponseSent {
				t.Reset(every)
			}
		}
	})
	return t
}

// respond sends resp to the node that relayed the request. It does nothing once a response other than a keepalive
// has been sent.
func (s *inboundStream) respond(resp *connectResponse) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finalResponseSent {
		return nil
	}
	s.finalResponseSent = resp.State != stateWorkerStarting
	s.conn.SetWriteDeadline(time.Now().Add(handshakeTimeout))
	err := transport.WriteMessage(s.conn, maxHandshakeMessageBytes, resp)
	s.conn.SetWriteDeadline(time.Time{})
	return err
}

var _ gateway.Worker = (*remoteWorker)(nil)
