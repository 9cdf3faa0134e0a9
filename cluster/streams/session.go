package streams

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
	"go.uber.org/zap"
)

const (
	livenessCheckInterval = 500 * time.Millisecond
	pingAfterIdle         = 1500 * time.Millisecond // time without received data after which the peer is pinged
	// closeAfterIdle is the time without received data after which the session is closed. It is chosen so
	// that a dead peer is detected within 5 s, including the delay until the next check.
	closeAfterIdle = 4 * time.Second

	prefaceTimeout = 5 * time.Second // time for a peer to name the service of a new stream
	maxStreams     = 4096            // maximum number of streams that one session serves at a time
)

// session is one multiplexed connection with a peer. The side that dialed opens streams, and the
// other side serves them.
type session struct {
	m           *Mux
	peer        string
	conn        *sessionConn
	mux         *yamux.Session
	streamSlots chan struct{} // semaphore that limits the served streams to maxStreams
}

func (m *Mux) newSession(conn net.Conn, dialed bool) (*session, error) {
	s := &session{m: m, peer: conn.RemoteAddr().String(), conn: newSessionConn(conn), streamSlots: make(chan struct{}, maxStreams)}
	start := yamux.Server
	if dialed {
		start = yamux.Client
	}
	var err error
	if s.mux, err = start(s.conn, muxConfig(m.log)); err != nil {
		return nil, fmt.Errorf("start session: %w", err)
	}
	return s, nil
}

func (s *session) isBroken() bool { return s.mux.IsClosed() }

// serveStreams serves the streams of an accepted session until it breaks, then waits for the
// handlers. The context of the handlers ends with the session.
func (s *session) serveStreams() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(s.monitorLiveness)
	for {
		c, err := s.mux.AcceptStream()
		if err != nil {
			s.m.log.Info("session ended", zap.String("peer", s.peer), zap.Error(err))
			break
		}
		running.Go(func() { s.serveStream(ctx, &stream{s: s, mux: c}) })
	}
	_ = s.mux.Close()
	cancel()
	running.Wait()
}

// monitorLiveness closes the session if the peer stays silent, and returns when the session has
// ended. It pings a peer that has been silent for a while. Any received data counts as
// a sign of life, so a slow but busy connection is not closed.
func (s *session) monitorLiveness() {
	var running sync.WaitGroup
	defer running.Wait()
	tick := time.NewTicker(livenessCheckInterval)
	defer tick.Stop()
	var pinging atomic.Bool
	for {
		select {
		case <-s.mux.CloseChan():
			return
		case <-tick.C:
		}
		silence := s.conn.idleTime()
		if silence >= closeAfterIdle {
			s.m.log.Warn("peer stopped responding", zap.String("peer", s.peer), zap.Duration("for", silence))
			_ = s.mux.Close()
			return
		}
		if silence >= pingAfterIdle && pinging.CompareAndSwap(false, true) {
			running.Go(func() {
				defer pinging.Store(false)
				_, _ = s.mux.Ping()
			})
		}
	}
}

// openStream opens a stream and sends the name of the service.
func (s *session) openStream(service string) (net.Conn, error) {
	m, err := s.mux.OpenStream()
	if err != nil {
		return nil, fmt.Errorf("open a stream: %w", err)
	}
	c := &stream{s: s, mux: m, statusPending: true}
	if _, err := c.Write(encodePreface(service)); err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("open a stream: %w", err)
	}
	return c, nil
}

// serveStream reads the name of the service and calls its handler.
func (s *session) serveStream(ctx context.Context, c *stream) {
	defer func() { _ = c.Close() }()
	select {
	case s.streamSlots <- struct{}{}:
		defer func() { <-s.streamSlots }()
	default:
		_, _ = c.Write([]byte{streamBusy})
		return
	}
	_ = c.SetReadDeadline(time.Now().Add(prefaceTimeout))
	service, err := readPreface(c)
	if err != nil {
		s.m.log.Debug("stream without a service", zap.String("peer", s.peer), zap.Error(err))
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	h := s.m.handler(service)
	if h == nil {
		_, _ = c.Write([]byte{streamUnknownService})
		return
	}
	if _, err := c.Write([]byte{streamAccepted}); err == nil {
		h(ctx, s.peer, c)
	}
}
