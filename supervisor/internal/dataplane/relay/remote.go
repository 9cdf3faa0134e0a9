package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
)

// stream is a connection to a worker on another node, for one request.
type stream struct {
	net.Conn
	router          *Router
	tenant          bulkhead.TenantID
	epoch           bulkhead.Epoch
	once            sync.Once
	closed          atomic.Bool
	staleCloseTimer *time.Timer // closes the stream after its worker has been replaced; protected by router.mu
}

// Close closes the stream in both directions. It may be called concurrently with Read
// and Write, which then return. The Close of the embedded Conn would only end the
// sending side.
func (s *stream) Close() error {
	var err error
	s.once.Do(func() {
		s.closed.Store(true)
		s.router.untrackStream(s)
		err = closeNow(s.Conn)
	})
	return err
}

// Read implements net.Conn. A Read that Close interrupts returns net.ErrClosed, never a
// timeout, because the gateway does not resend a request that timed out.
func (s *stream) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if err != nil && s.closed.Load() {
		err = net.ErrClosed
	}
	return n, err
}

// closeNow closes a stream and unblocks its readers and writers.
func closeNow(c net.Conn) error {
	c.SetDeadline(time.Unix(1, 0))
	if err := c.Close(); err != nil {
		return fmt.Errorf("close stream: %w", err)
	}
	return nil
}

// remoteWorker implements gateway.Worker for a worker on another node.
type remoteWorker struct {
	stream      *stream
	streamTaken atomic.Bool
}

// Epoch implements gateway.Worker. It returns 0, since the connection is never reused.
func (w *remoteWorker) Epoch() bulkhead.Epoch { return 0 }

var errStreamUsed = errors.New("the stream to the remote worker has already been used")

// Dial implements gateway.Worker. It returns the stream at the first call and an error
// after that.
func (w *remoteWorker) Dial(context.Context) (net.Conn, error) {
	if w.streamTaken.Swap(true) {
		return nil, errStreamUsed
	}
	return w.stream, nil
}

// Release implements gateway.Worker. It closes the stream if Dial was not called.
func (w *remoteWorker) Release() {
	if !w.streamTaken.Swap(true) {
		w.stream.Close()
	}
}

// openRemoteWorkerStream connects to the tenant's worker on the given node. If it fails, nothing of the
// request was sent.
func (r *Router) openRemoteWorkerStream(ctx context.Context, l *workerLookup, node string) (*stream, error) {
	if r.cfg.Dialer == nil {
		return nil, errTenantUnavailable.WithCause(errors.New("no dialer for other nodes is configured"))
	}
	remoteCtx, cancel := contextWhileTenantIsOnNode(ctx, l.route, node)
	defer cancel()
	timeout := time.AfterFunc(time.Until(l.deadline), cancel)
	defer timeout.Stop()
	conn, err := r.cfg.Dialer.Open(remoteCtx, node, ServiceTenant)
	if err != nil {
		return nil, l.classifyError(ctx, fmt.Errorf("reach node %s: %w", node, err))
	}
	s := &stream{Conn: conn, router: r, tenant: l.req.Tenant}
	stop := context.AfterFunc(remoteCtx, func() { s.Close() })
	err = r.handshake(s, l, node, timeout)
	// After this node has closed the stream, a rejection may be only the other node's reaction to that.
	_, rejected := errors.AsType[*remoteRejectionError](err)
	abandoned := !stop()
	responded := err == nil || rejected
	if abandoned && responded {
		err = &retryableError{cause: fmt.Errorf("tenant has left node %s, or its worker did not start in time", node)}
	}
	if err != nil {
		s.Close()
		return nil, l.classifyError(ctx, err)
	}
	r.trackStream(s, l.route.Placement().Epoch)
	return s, nil
}

// classifyError returns the error for a failure before the request reached the worker. It is a *retryableError
// if another attempt could succeed.
func (l *workerLookup) classifyError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("acquire the worker of %s: %w", l.req.Tenant, ctx.Err())
	}
	if rejected, ok := errors.AsType[*remoteRejectionError](err); ok {
		return markRetryable(rejected.err)
	}
	if _, ok := errors.AsType[*retryableError](err); ok {
		return err
	}
	return &retryableError{cause: err}
}

// remoteRejectionError is an error with which the node that runs the tenant's worker has rejected a request.
type remoteRejectionError struct{ err *bulkhead.Error }

func (r *remoteRejectionError) Error() string { return r.err.Error() }

// handshake sends the connectRequest and reads responses until the final one. Each keepalive
// extends the lookup's deadline and resets timeout to it.
func (r *Router) handshake(s *stream, l *workerLookup, node string, timeout *time.Timer) error {
	s.SetDeadline(time.Now().Add(r.cfg.KeepaliveTimeout))
	req := connectRequest{Tenant: l.req.Tenant, Request: l.req.Request, Rev: max(l.req.Rev, l.route.Rev()), Query: l.isAdminQuery}
	err := transport.WriteMessage(s, maxHandshakeMessageBytes, &req)
	for err == nil {
		var resp connectResponse
		if err = transport.ReadMessage(s, maxHandshakeMessageBytes, &resp); err != nil {
			break
		}
		switch resp.State {
		case stateWorkerStarting:
			l.extendDeadline(time.Now().Add(r.cfg.MoveTimeout))
			timeout.Reset(time.Until(l.deadline))
			s.SetDeadline(time.Now().Add(r.cfg.KeepaliveTimeout))
			continue
		case stateConnectedToWorker:
			s.SetDeadline(time.Time{})
			s.epoch = resp.Epoch
			return nil
		case stateRejected:
			return &remoteRejectionError{err: clientError(resp.Error, node)}
		case stateTenantMoving:
			return &retryableError{cause: fmt.Errorf("node %s: %w", node, clientError(resp.Error, node))}
		}
		err = fmt.Errorf("unknown response state %.32q", resp.State)
	}
	return fmt.Errorf("handshake with node %s: %w", node, err)
}

// trackStream registers a stream that is connected to a remote worker, so that Run can close it when the
// worker is replaced. epoch is the generation number of the tenant's current worker.
func (r *Router) trackStream(s *stream, epoch bulkhead.Epoch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scheduleCloseIfStaleLocked(s, epoch)
	streams := r.streams[s.tenant]
	if streams == nil {
		streams = map[*stream]struct{}{}
		r.streams[s.tenant] = streams
	}
	streams[s] = struct{}{}
}

func (r *Router) untrackStream(s *stream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.staleCloseTimer != nil {
		s.staleCloseTimer.Stop()
	}
	streams := r.streams[s.tenant]
	delete(streams, s)
	if len(streams) == 0 {
		delete(r.streams, s.tenant)
	}
}
