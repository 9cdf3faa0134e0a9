package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Identity says to which tenant a credential belongs and how it may be used.
type Identity struct {
	Tenant          bulkhead.TenantID
	Key             bulkhead.KeyID // id of the key, or of the person
	Rev             uint64         // revision of the policy that the worker must have applied before it decides
	ExpiresAt       int64          // Unix milliseconds, 0 = never
	Revoked         bool
	KeySuspended    bool           // the key itself is suspended
	TenantSuspended bool           // the tenant is suspended or being erased
	Sources         []netip.Prefix // client addresses that may use the credential; empty = all
	User            *control.User  // the person, if the credential is a token; nil = a key
}

// Keys looks up API keys.
type Keys interface {
	// Lookup returns the grant of a key, or false if the key is unknown. hash is the
	// SHA-256 of the whole key. Lookup must not block or allocate, and must be safe for
	// concurrent use.
	Lookup(hash *[32]byte) (Identity, bool)
	// Ready reports whether this node's table of keys is as new as the cluster's. While
	// it is false, a key that Lookup does not find gets 503, and so does a suspended
	// key or one of a suspended tenant. Other valid keys go on to the worker, which checks them again.
	// A revoked key is refused in any case, because it never becomes valid again.
	Ready() bool
}

// Tokens identifies persons by the tokens of an identity provider.
type Tokens interface {
	// Authenticate returns the grant of the person whom token names. The gateway has only
	// checked that token has three base64url parts and at most 24 KiB. Person must set
	// Grant.User. If this node does not know the tenant, Person returns a suspended
	// grant without Rev instead of an error.
	//
	// A *bulkhead.Error is sent to the client unchanged and must be of kind
	// Unauthenticated, PermissionDenied or Unavailable; any other error becomes 503.
	// Person may wait for the identity provider, and must be safe for concurrent use.
	Authenticate(ctx context.Context, token string) (Identity, error)
}

// AcquireRequest describes a request for which Workers.Acquire finds the worker.
type AcquireRequest struct {
	Tenant  bulkhead.TenantID
	Request bulkhead.RequestID
	Rev     uint64 // Grant.Rev: the node that runs the worker must have at least this revision
	Bytes   int64  // bytes held in memory while the request waits for the worker
}

// Workers finds the worker of a tenant, on any node of the cluster.
type Workers interface {
	// Acquire returns the tenant's worker and keeps it from hibernating until Release.
	// It starts or wakes the worker if necessary, and blocks until the worker serves or
	// ctx is done.
	//
	// A *bulkhead.Error is sent to the client unchanged. It must be of kind
	// Unavailable, PermissionDenied or, for a cap of the worker's node, RateLimited.
	// Any other error becomes 503 worker_unavailable. After an error, nothing of the
	// request was sent. Acquire must be safe for concurrent use.
	Acquire(ctx context.Context, call AcquireRequest) (Worker, error)
}

// Worker is an acquired worker process, which does not hibernate before Release.
type Worker interface {
	// Epoch returns the worker's epoch; connections are reused only within one epoch. 0
	// means a worker on another node. Then Dial returns the one connection made for
	// this request, which is never reused. If a write to that connection fails, it is
	// unknown which bytes arrived.
	Epoch() bulkhead.Epoch
	// Dial opens a connection to the worker's request socket. It must not be called
	// after Release, but the connection may stay open longer.
	Dial(ctx context.Context) (net.Conn, error)
	// Release allows the worker to hibernate again. It must be called exactly once.
	Release()
}

// Config holds the settings of a Gateway.
type Config struct {
	Listener        net.Listener          // required; the gateway closes it
	TLS             *tls.Config           // certificates; nil = plain HTTP, on loopback only; New replaces NextProtos
	AllowPlain      bool                  // allow plain HTTP on other addresses too
	Keys            Keys                  // required
	Tokens          Tokens                // nil = persons cannot sign in; a token is treated as an unknown key
	Workers         Workers               // required
	TrustedProxies  []netip.Prefix        // that may say who the client is; nil = none
	UseForwardedFor bool                  // they say so in the header X-Forwarded-For of each request, else by the PROXY protocol
	Available       func() bool           // whether balancers should send requests here; nil = Keys.Ready
	Origins         []string              // of web pages that may call the API, as browsers send them: https://chat.example; nil = none
	TenantLimits    TenantLimits          // limits of each tenant
	ListenerLimits  ListenerLimits        // limits of clients before their tenant is known
	Metrics         prometheus.Registerer // nil = none
	Observer        Observer              // nil = none
	Log             *zap.Logger           // nil = none; the log never holds a key, a body or a query

	// OnAuthFailure is called with the client's address for every refused credential. It must
	// not block and must be safe for concurrent use. nil = not called.
	OnAuthFailure func(netip.Addr)
}

// Gateway serves the requests of clients. New makes a Gateway, Run serves, Shutdown
// drains. Its methods are safe for concurrent use.
type Gateway struct {
	cfg        Config
	tls        *tls.Config
	guard      *guard
	metrics    *metrics
	buffers    buffers
	tenants    sync.Map // bulkhead.TenantID -> *tenant
	contention contention

	h1, h2           *connQueue
	server1, server2 *http.Server
	handshakes       sync.WaitGroup
	closing          chan struct{}
	closeOnce        sync.Once
}

// connKey is the context key of a request's connection: *inspector or *countedConn.
type connKey struct{}

// New checks cfg and returns a Gateway that owns cfg.Listener. Run starts serving; if
// Run is never called, Close closes the listener.
func New(cfg Config) (*Gateway, error) {
	if cfg.Listener == nil || cfg.Keys == nil || cfg.Workers == nil {
		return nil, errors.New("gateway: listener, keys and workers are required")
	}
	if err := checkPlain(&cfg); err != nil {
		return nil, err
	}
	cfg.TenantLimits, cfg.ListenerLimits = cfg.TenantLimits.withDefaults(), cfg.ListenerLimits.withDefaults()
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	if cfg.Available == nil {
		cfg.Available = cfg.Keys.Ready
	}
	if cfg.OnAuthFailure == nil {
		cfg.OnAuthFailure = func(netip.Addr) {}
	}
	g := &Gateway{cfg: cfg, guard: newGuard(cfg.ListenerLimits), metrics: newMetrics(cfg.Metrics), closing: make(chan struct{})}
	if cfg.TLS != nil {
		g.tls = tlsConfig(cfg.TLS)
	}
	addr := cfg.Listener.Addr()
	g.h1, g.h2 = newConnQueue(addr), newConnQueue(addr)
	g.server1 = g.server(func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c.(*inspector))
	})
	g.server2 = g.server(func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c.(*tls.Conn).NetConn().(*countedConn))
	})
	g.configureHTTP2()
	return g, nil
}

func (g *Gateway) server(connContext func(context.Context, net.Conn) context.Context) *http.Server {
	return &http.Server{
		Handler:           g,
		ReadHeaderTimeout: g.cfg.ListenerLimits.HeaderTimeout,
		IdleTimeout:       g.cfg.ListenerLimits.IdleTimeout,
		MaxHeaderBytes:    2 * maxHead, // the inspector refuses shorter heads already, with a JSON error
		ErrorLog:          zap.NewStdLog(g.cfg.Log.Named("http")),
		ConnContext:       connContext,

		DisableGeneralOptionsHandler: true,
	}
}

func (g *Gateway) configureHTTP2() {
	g.server1.Protocols, g.server2.Protocols = new(http.Protocols), new(http.Protocols)
	g.server1.Protocols.SetHTTP1(true)
	g.server2.Protocols.SetHTTP2(true)
	g.server2.MaxHeaderBytes = 4 * maxHead // scanRequest refuses shorter heads already, with a JSON error
	g.server2.HTTP2 = &http.HTTP2Config{
		MaxConcurrentStreams:          g.cfg.ListenerLimits.Streams,
		MaxReceiveBufferPerConnection: 1 << 20,
		MaxReceiveBufferPerStream:     256 << 10,
		SendPingTimeout:               30 * time.Second,
		PingTimeout:                   15 * time.Second,
		WriteByteTimeout:              g.cfg.TenantLimits.WriteTimeout,
	}
}

// Addr returns the address of the listener.
func (g *Gateway) Addr() net.Addr { return g.cfg.Listener.Addr() }

// Run serves clients until Shutdown or Close is called; when ctx is done, Run calls
// Close. It returns nil unless the listener failed. When Run returns, its goroutines
// have ended, except requests for which a running Shutdown still waits.
func (g *Gateway) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { g.Close() })()
	var wg sync.WaitGroup
	var acceptErr error
	wg.Go(func() {
		if acceptErr = g.accept(); acceptErr != nil {
			g.Close()
		}
	})
	wg.Go(func() { g.server1.Serve(g.h1) })
	wg.Go(func() { g.server2.Serve(g.h2) })
	wg.Go(g.janitor)
	wg.Wait()
	g.handshakes.Wait()
	return acceptErr
}

// Shutdown stops accepting connections and waits until running requests have ended or
// ctx is done. Then it closes all remaining connections. It returns ctx's error if ctx
// ended first.
func (g *Gateway) Shutdown(ctx context.Context) error {
	g.stopAccepting()
	var err1, err2 error
	var wg sync.WaitGroup
	wg.Go(func() { err1 = g.server1.Shutdown(ctx) })
	wg.Go(func() { err2 = g.server2.Shutdown(ctx) })
	wg.Wait()
	g.Close()
	if err := errors.Join(err1, err2); err != nil {
		return fmt.Errorf("drain gateway: %w", err)
	}
	return nil
}

// Close closes the listener and all connections at once, also those with running
// requests.
func (g *Gateway) Close() error {
	g.stopAccepting()
	err := errors.Join(g.server1.Close(), g.server2.Close())
	g.h1.Close() // the servers close the queues only if Run was called
	g.h2.Close()
	g.tenants.Range(func(_, t any) bool { t.(*tenant).pool.close(); return true })
	return err
}

func (g *Gateway) stopAccepting() {
	g.closeOnce.Do(func() {
		close(g.closing)
		g.cfg.Listener.Close()
	})
}

// Disconnect closes the idle connections to the tenant's worker. It is called when the
// worker's process has ended, so that no connection stays open until the next epoch.
func (g *Gateway) Disconnect(id bulkhead.TenantID) {
	if t, ok := g.tenants.Load(id); ok {
		t.(*tenant).pool.sweep(time.Time{})
	}
}

// idleLink is how long an unused connection to a worker is kept.
const idleLink = time.Minute

// janitor periodically forgets unused client addresses and closes idle connections to
// workers. It returns when the gateway closes.
func (g *Gateway) janitor() {
	tick := time.NewTicker(10 * time.Second)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			g.guard.sweep(now)
			g.tenants.Range(func(_, t any) bool {
				t.(*tenant).pool.sweep(now.Add(-idleLink))
				return true
			})
		case <-g.closing:
			return
		}
	}
}
