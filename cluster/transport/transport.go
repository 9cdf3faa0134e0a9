package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/zap"
)

// Transport manages all connections between this node and the other nodes. It is safe for
// concurrent use.
type Transport struct {
	cfg                  Config
	callHandlers         http.ServeMux   // handlers of calls from other nodes
	client               *http.Transport // sends calls to other nodes
	unauthenticatedConns unauthenticatedConns
	joinSlots            chan struct{} // one slot for each join that is being served

	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu           sync.Mutex
	joinHandler  JoinHandler
	conns        []*conn          // open connections, oldest first
	ports        map[string]*Port // by protocol: the port that accepts its connections
	portsChanged chan struct{}    // closed when ports changes
}

// New returns a Transport. It can dial at once, but accepts connections only during
// Run.
func New(cfg Config) (*Transport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("create transport: %w", err)
	}
	t := &Transport{
		cfg:          cfg,
		joinSlots:    make(chan struct{}, maxConcurrentJoins),
		ports:        map[string]*Port{},
		portsChanged: make(chan struct{}),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.client = t.newClient()
	t.callHandlers.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		e := bulkhead.NewError(bulkhead.CodeMethodUnknown, "A node of the cluster does not offer this call.")
		writeError(w, e.WithCause(errors.New(r.URL.Path)))
	})
	return t, nil
}

// Run accepts connections until ctx ends or Close is called, then closes the Transport.
// It returns an error only if the listener failed. Call it only once.
func (t *Transport) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, t.close)
	defer stop()
	calls := t.port(protoCalls)
	t.spawn(func() { t.serveCalls(calls) })
	err := t.acceptLoop()
	return errors.Join(err, t.Close())
}

func (t *Transport) acceptLoop() error {
	if t.cfg.Listener == nil {
		<-t.ctx.Done()
		return nil
	}

	delay := time.Duration(0)
	for {
		conn, err := t.cfg.Listener.Accept()
		switch {
		case err == nil:
			delay = 0
			enableKeepAlive(conn)
			if !t.spawn(func() { t.serveConn(conn) }) {
				_ = conn.Close()
			}
		case t.ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept from nodes: %w", err)
		default: // Errors such as too many open files are usually temporary.
			delay = min(max(2*delay, 5*time.Millisecond), time.Second)
			t.cfg.Log.Warn("failed to accept a connection on the cluster port", zap.Error(err))
			t.sleep(delay)
		}
	}
}

// serveConn completes the handshake of an accepted connection and passes the connection on.
func (t *Transport) serveConn(raw net.Conn) {
	entry := t.unauthenticatedConns.add(raw)
	// After this call, the connection no longer counts as unauthenticated and is not closed to make room for
	// others.
	clearPending := func() { t.unauthenticatedConns.remove(entry) }
	defer clearPending()
	if t.ctx.Err() != nil {
		_ = raw.Close()
		return
	}
	_ = raw.SetDeadline(time.Now().Add(handshakeTimeout))
	tc := tls.Server(raw, &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: t.serverConfig})
	if err := tc.HandshakeContext(context.Background()); err != nil {
		_ = raw.Close()
		t.cfg.Log.Debug("handshake failed", zap.Stringer("from", raw.RemoteAddr()), zap.Error(err))
		return
	}
	state := tc.ConnectionState()
	if state.NegotiatedProtocol == protoJoin {
		t.serveJoin(tc, clearPending)
		return
	}
	node, err := t.identifyPeer(state, x509.ExtKeyUsageClientAuth)
	if err != nil {
		_ = raw.Close()
		return
	}
	c := &conn{Conn: tc, raw: raw, t: t, peer: node, proto: state.NegotiatedProtocol, inbound: true}
	if err := t.admit(c, clearPending); err != nil {
		_ = c.Close()
		t.cfg.Log.Debug("connection refused", zap.String("peer", node), zap.Error(err))
	}
}

func (t *Transport) identifyPeer(s tls.ConnectionState, usage x509.ExtKeyUsage) (string, error) {
	return ca.Verify(t.cfg.Roots(), t.cfg.ClusterID, s.PeerCertificates, t.cfg.Now(), usage)
}

// Close closes all connections and waits for all goroutines of the Transport, including
// running handlers.
func (t *Transport) Close() error {
	t.close()
	t.running.Wait()
	return nil
}

func (t *Transport) close() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	if t.cfg.Listener != nil {
		_ = t.cfg.Listener.Close()
	}
	t.unauthenticatedConns.closeAll()
	t.disconnect(func(string) bool { return true })
	t.client.CloseIdleConnections()
}

// startTask registers a task that Close waits for; the task must call t.running.Done. It returns
// false if the Transport is closed.
func (t *Transport) startTask() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Add(1)
	return true
}

// spawn runs f in a goroutine that Close waits for. It returns false if the Transport
// is closed.
func (t *Transport) spawn(f func()) bool {
	if !t.startTask() {
		return false
	}
	go func() {
		defer t.running.Done()
		f()
	}()
	return true
}

func (t *Transport) sleep(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.ctx.Done():
	}
}
