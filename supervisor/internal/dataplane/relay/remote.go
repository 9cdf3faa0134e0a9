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
	router *Router
	tenant bulkhead.TenantID
	epoch  bulkhead.Epoch
	once   sync.Once
	closed atomic.Bool
	fence  *time.Timer // cuts it; guarded by router.mu
}

// Close closes the stream in both directions. It may be called concurrently with Read
// and Write, which then return. The Close of the embedded Conn would only end the
// sending side.
func (s *stream) Close() error {
	var err error
	s.once.Do(func() {
		s.closed.Store(true)
		s.router.forget(s)
		err = closeNow(s.Conn)
	})
	return err
}

// Read implements net.Conn. A Read that Close interrupts returns net.ErrClosed, never a
// timeout: the gateway does not hand a request that timed out to the next worker.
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

// remote implements gateway.Worker for a worker on another node.
type remote struct {
	stream *stream
	taken  atomic.Bool
}

// Epoch implements gateway.Worker. It returns 0, since the connection is never reused.
func (w *remote) Epoch() bulkhead.Epoch { return 0 }

var errOneConnection = errors.New("the stream to another node's worker was used already")

// Dial implements gateway.Worker. It returns the stream at the first call and an error
// after that.
func (w *remote) Dial(context.Context) (net.Conn, error) {
	if w.taken.Swap(true) {
		return nil, errOneConnection
	}
	return w.stream, nil
}

// Release implements gateway.Worker. It closes the stream if Dial was not called.
func (w *remote) Release() {
	if !w.taken.Swap(true) {
		w.stream.Close()
	}
}

// open connects to the tenant's worker on the given node. If it fails, nothing of the
// request was sent.
func (r *Router) open(ctx context.Context, v *visit, node string) (*stream, error) {
	if r.cfg.Dialer == nil {
		return nil, errUnavailable.WithCause(errors.New("this node reaches no other"))
	}
	there, cancel := whileAssigned(ctx, v.route, node)
	defer cancel()
	patience := time.AfterFunc(time.Until(v.until), cancel)
	defer patience.Stop()
	conn, err := r.cfg.Dialer.Open(there, node, ServiceTenant)
	if err != nil {
		return nil, v.notHanded(ctx, fmt.Errorf("reach node %s: %w", node, err))
	}
	s := &stream{Conn: conn, router: r, tenant: v.call.Tenant}
	stop := context.AfterFunc(there, func() { s.Close() })
	err = r.converse(s, v, node, patience)
	if !stop() && err == nil {
		err = &moving{cause: fmt.Errorf("tenant has left node %s", node)}
	}
	if err != nil {
		s.Close()
		return nil, v.notHanded(ctx, err)
	}
	r.remember(s, v.route.Placement().Epoch)
	return s, nil
}

// notHanded returns the error for a failure before the request was handed over. It is a
// *moving if another attempt makes sense.
func (v *visit) notHanded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("ask for the worker of %s: %w", v.call.Tenant, ctx.Err())
	}
	if no, ok := errors.AsType[*refused](err); ok {
		return passing(no.err)
	}
	if _, ok := errors.AsType[*moving](err); ok {
		return err
	}
	return &moving{cause: err}
}

// refused is an error that the owner has sent.
type refused struct{ err *bulkhead.Error }

func (r *refused) Error() string { return r.err.Error() }

// converse sends the ask and reads answers until the final one.
func (r *Router) converse(s *stream, v *visit, node string, patience *time.Timer) error {
	s.SetDeadline(time.Now().Add(r.cfg.KeepaliveTimeout))
	err := transport.WriteMessage(s, maxFrame, &ask{Tenant: v.call.Tenant, Request: v.call.Request, Rev: max(v.call.Rev, v.route.Rev()), Query: v.query})
	for err == nil {
		var a answer
		if err = transport.ReadMessage(s, maxFrame, &a); err != nil {
			break
		}
		switch a.State {
		case stateWorking:
			v.extend(time.Now().Add(r.cfg.MoveTimeout))
			patience.Reset(time.Until(v.until))
			s.SetDeadline(time.Now().Add(r.cfg.KeepaliveTimeout))
			continue
		case stateHanded:
			s.SetDeadline(time.Time{})
			s.epoch = a.Epoch
			return nil
		case stateRefused:
			return &refused{err: refusal(a.Error, node)}
		case stateMoving:
			return &moving{cause: fmt.Errorf("node %s: %w", node, refusal(a.Error, node))}
		}
		err = fmt.Errorf("unknown answer %.32q", a.State)
	}
	return fmt.Errorf("ask node %s: %w", node, err)
}

// remember stores a handed-over stream, so that Run can close it. epoch is the tenant's
// current epoch.
func (r *Router) remember(s *stream, epoch bulkhead.Epoch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fenceLocked(s, epoch)
	of := r.streams[s.tenant]
	if of == nil {
		of = map[*stream]struct{}{}
		r.streams[s.tenant] = of
	}
	of[s] = struct{}{}
}

func (r *Router) forget(s *stream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.fence != nil {
		s.fence.Stop()
	}
	of := r.streams[s.tenant]
	delete(of, s)
	if len(of) == 0 {
		delete(r.streams, s.tenant)
	}
}
