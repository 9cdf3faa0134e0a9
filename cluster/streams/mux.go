package streams

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	dialTimeout = 5 * time.Second
	minBackoff  = 100 * time.Millisecond
	maxBackoff  = time.Second
)

// ErrBroken is the error of a stream whose connection broke. The peer may have sent
// more data than arrived.
var ErrBroken = errors.New("connection between the nodes broke")

// Port connects to the other nodes. Its connections have node ids as their addresses;
// see transport.Port.
type Port interface {
	net.Listener
	DialNode(id string, timeout time.Duration) (net.Conn, error)
}

// Handler serves one stream c from the node peer. The stream is closed when Handler
// returns. ctx ends when the connection to the peer does; Handler must return soon
// after, because Run waits for it. c has a CloseWrite method like *net.TCPConn.
type Handler = func(ctx context.Context, peer string, c net.Conn)

// Mux opens and serves the streams of one node. It is safe for concurrent use.
type Mux struct {
	port Port
	log  *zap.Logger

	mu               sync.Mutex
	handlers         map[string]Handler
	outboundSessions map[[2]string]*outboundSession // by node and service
}

// New returns a Mux that uses port. log may be nil.
func New(port Port, log *zap.Logger) *Mux {
	if log == nil {
		log = zap.NewNop()
	}
	return &Mux{port: port, log: log, handlers: map[string]Handler{}, outboundSessions: map[[2]string]*outboundSession{}}
}

// HandleStream sets the handler of a service. The name has 1 to 64 characters of a-z,
// 0-9, - and /. HandleStream panics if the name is invalid or already has a handler.
func (m *Mux) HandleStream(service string, f Handler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !validService(service) || m.handlers[service] != nil {
		panic(fmt.Sprintf("streams: bad service name %q, or it has a handler", service))
	}
	m.handlers[service] = f
}

func (m *Mux) handler(service string) Handler {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.handlers[service]
}

// Run serves the streams of other nodes until the port is closed, and then waits for the handlers.
// The port's connections must be closed too, or Run does not return.
func (m *Mux) Run() {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		conn, err := m.port.Accept()
		if err != nil {
			return
		}
		s, err := m.newSession(conn, false)
		if err != nil {
			m.log.Error("failed to start a stream session", zap.Error(err))
			_ = conn.Close()
			continue
		}
		running.Go(s.serveStreams)
	}
}

// outboundSession holds the session from this node to one service of another node, and its redial state.
type outboundSession struct {
	mu          sync.Mutex
	session     *session      // most recent session; nil before the first successful dial
	dialDone    chan struct{} // closed when the running dial ends; nil if no dial is running
	failedDials int           // failed dials since the last session
	retryAt     time.Time     // earliest time of the next dial
	err         error         // why the latest dial failed
}

// Open opens a stream to a service of a node. It fails after at most about 5 s, or at
// once if the node was unreachable a moment ago; nothing was sent then. If the node
// does not offer the service, the first Read returns the error.
func (m *Mux) Open(ctx context.Context, node, service string) (net.Conn, error) {
	m.mu.Lock()
	outbound := m.outboundSessions[[2]string{node, service}]
	if outbound == nil {
		outbound = &outboundSession{}
		m.outboundSessions[[2]string{node, service}] = outbound
	}
	m.mu.Unlock()
	for {
		s, dialing, err := m.sessionOrDial(outbound, node)
		if err != nil {
			return nil, err
		}
		if s != nil {
			c, err := s.openStream(service)
			if err == nil || !s.isBroken() || ctx.Err() != nil {
				return c, err
			}
			continue // The session had already broken; dial again.
		}
		select {
		case <-dialing:
		case <-ctx.Done():
			return nil, fmt.Errorf("reach node %s: %w", node, ctx.Err())
		}
	}
}

// sessionOrDial returns outbound's session if it is open. Otherwise it starts a dial if necessary and
// returns a channel that is closed when the dial ends, or the last error during the backoff.
func (m *Mux) sessionOrDial(outbound *outboundSession, node string) (*session, <-chan struct{}, error) {
	outbound.mu.Lock()
	defer outbound.mu.Unlock()
	switch {
	case outbound.session != nil && !outbound.session.isBroken():
		return outbound.session, nil, nil
	case outbound.dialDone == nil && time.Now().Before(outbound.retryAt):
		return nil, nil, outbound.err
	case outbound.dialDone == nil:
		outbound.dialDone = make(chan struct{})
		go m.dial(outbound, node)
	}
	return nil, outbound.dialDone, nil
}

// dial opens a session and watches it until it ends, or records the error.
func (m *Mux) dial(outbound *outboundSession, node string) {
	conn, err := m.port.DialNode(node, dialTimeout)
	var s *session
	if err == nil {
		s, err = m.newSession(conn, true)
	}
	outbound.mu.Lock()
	outbound.err = err
	if err == nil {
		outbound.session, outbound.failedDials = s, 0
	} else {
		delay := min(minBackoff<<min(outbound.failedDials, 8), maxBackoff)
		outbound.failedDials++
		outbound.retryAt = time.Now().Add(delay/2 + rand.N(delay/2+1))
	}
	close(outbound.dialDone)
	outbound.dialDone = nil
	outbound.mu.Unlock()
	if s != nil {
		s.monitorLiveness()
	}
}
