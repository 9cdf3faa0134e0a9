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

// Identity describes an authenticated credential: its tenant and the restrictions on its use.
type Identity struct {
	Tenant          bulkhead.TenantID
	Key             bulkhead.KeyID // ID of the API key or of the user
	Rev             uint64         // configuration revision that the worker must apply before it serves the request
	ExpiresAt       int64          // Unix milliseconds, 0 = never
	Revoked         bool
	KeySuspended    bool           // the key itself is suspended
	TenantSuspended bool           // the tenant is suspended or being erased
	Sources         []netip.Prefix // client addresses that may use the credential; empty = all
	User            *control.User  // the user if the credential is a token; nil for an API key
}

// Keys looks up API keys.
type Keys interface {
	// Lookup returns the identity of a key, or false if the key is unknown. hash is the
	// SHA-256 of the whole key. Lookup must not block or allocate, and must be safe for
	// concurrent use.
	Lookup(hash *[32]byte) (Identity, bool)
	// Ready reports whether this node's key table is up to date with the cluster. While it is
	// not, unknown keys, suspended keys and keys of suspended tenants get 503. Valid keys go on
	// to the worker, which checks them again. A revoked key is always rejected, because it never
	// becomes valid again.
	Ready() bool
}

// Tokens authenticates users by the tokens of an identity provider.
type Tokens interface {
	// Authenticate returns the identity of the user to whom token was issued, with Identity.User
	// set. The gateway has only checked that token has three base64url parts and at most 24 KiB.
	// If the user's tenant is unknown on this node, Authenticate returns an identity with
	// TenantSuspended set and no Rev instead of an error.
	//
	// A *bulkhead.Error is sent to the client unchanged and must be of kind
	// Unauthenticated, PermissionDenied or Unavailable; any other error becomes 503.
	// Authenticate may wait for the identity provider, and must be safe for concurrent use.
	Authenticate(ctx context.Context, token string) (Identity, error)
}

// AcquireRequest describes a request for which Workers.Acquire finds the worker.
type AcquireRequest struct {
	Tenant  bulkhead.TenantID
	Request bulkhead.RequestID
	Rev     uint64 // configuration revision (a Raft index) that the worker's node must have applied
	Bytes   int64  // size of the request data that is held in memory while the request waits for the worker
}

// Workers finds the worker of a tenant, on any node of the cluster.
type Workers interface {
	// Acquire returns the tenant's worker and keeps it from being stopped for idleness until Release. It
	// starts the worker if necessary, and blocks until the worker serves or ctx is done.
	//
	// A *bulkhead.Error is sent to the client unchanged. It must be of kind
	// Unavailable, PermissionDenied or, for a limit on the worker's node, RateLimited.
	// Any other error becomes 503 worker_unavailable. After an error, nothing of the
	// request was sent. Acquire must be safe for concurrent use.
	Acquire(ctx context.Context, call AcquireRequest) (Worker, error)
}

// Worker is a tenant's worker process that is in use by a request. It is not stopped for idleness before
// Release is called.
type Worker interface {
	// Epoch returns the worker's generation number, which grows with each start of the tenant's worker.
	// Connections are reused only within one epoch. 0 means a worker on another node. Then Dial returns the
	// one connection made for this request, which is never reused. If a write to that connection fails, it is
	// unknown which bytes arrived.
	Epoch() bulkhead.Epoch
	// Dial opens a connection to the worker's request socket. It must not be called
	// after Release, but the connection may stay open longer.
	Dial(ctx context.Context) (net.Conn, error)
	// Release ends the request's use of the worker, which may then be stopped when it is idle. It must be
	// called exactly once.
	Release()
}

// Config holds the settings of a Gateway.
type Config struct {
	Listener       net.Listener          // required; the gateway closes it
	TLS            *tls.Config           // certificates; nil = plain HTTP, on loopback only; New replaces NextProtos
	AllowPlain     bool                  // allow plain HTTP on other addresses too
	Keys           Keys                  // required
	Tokens         Tokens                // nil disables user sign-in; a token is then treated as an unknown key
	Workers        Workers               // required
	TenantLimits   TenantLimits          // limits of each tenant
	ListenerLimits ListenerLimits        // limits that apply before a client is authenticated
	Metrics        prometheus.Registerer // nil disables metrics
	Observer       Observer              // nil disables tracing and latency measurement
	Log            *zap.Logger           // nil disables logging; keys, bodies and queries are never logged

	// TrustedProxies lists the load balancers that may report the client's address.
	TrustedProxies []netip.Prefix
	// UseForwardedFor selects how trusted proxies report the client's address: in the X-Forwarded-For header
	// of each request if true, and with the PROXY protocol otherwise.
	UseForwardedFor bool
	// Available reports whether load balancers should send requests to this node. The default is
	// Keys.Ready.
	Available func() bool
	// Origins lists the web origins that may call the API from a browser, for example
	// "https://chat.example".
	Origins []string

	// OnAuthFailure, if set, is called with the client's address for every rejected credential.
	// It must not block and must be safe for concurrent use.
	OnAuthFailure func(netip.Addr)
}

// Gateway is the HTTP server for clients. Create it with New, start it with Run and drain it
// with Shutdown. Its methods are safe for concurrent use.
type Gateway struct {
	cfg              Config
	tls              *tls.Config
	ipLimiter        *ipLimiter
	metrics          *metrics
	buffers          bufferPool
	tenants          sync.Map // bulkhead.TenantID -> *tenant
	tenantContention tenantContentionTracker

	http1Queue, http2Queue   *connQueue // accepted HTTP/1 and HTTP/2 connections
	http1Server, http2Server *http.Server
	handshakes               sync.WaitGroup
	closing                  chan struct{}
	closeOnce                sync.Once
}

// connKey is the context key of a request's connection: *strictConn or *countedConn.
type connKey struct{}

// New checks cfg and returns a Gateway that owns cfg.Listener. Run starts serving; if
// Run is never called, Close closes the listener.
func New(cfg Config) (*Gateway, error) {
	if cfg.Listener == nil || cfg.Keys == nil || cfg.Workers == nil {
		return nil, errors.New("gateway: listener, keys and workers are required")
	}
	if err := checkPlainHTTP(&cfg); err != nil {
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
	g := &Gateway{cfg: cfg, ipLimiter: newIPLimiter(cfg.ListenerLimits), metrics: newMetrics(cfg.Metrics), closing: make(chan struct{})}
	if cfg.TLS != nil {
		g.tls = tlsConfig(cfg.TLS)
	}
	addr := cfg.Listener.Addr()
	g.http1Queue, g.http2Queue = newConnQueue(addr), newConnQueue(addr)
	g.http1Server = g.newServer(func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c.(*strictConn))
	})
	g.http2Server = g.newServer(func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c.(*tls.Conn).NetConn().(*countedConn))
	})
	g.configureHTTP2()
	return g, nil
}

func (g *Gateway) newServer(connContext func(context.Context, net.Conn) context.Context) *http.Server {
	return &http.Server{
		Handler:           g,
		ReadHeaderTimeout: g.cfg.ListenerLimits.HeaderTimeout,
		IdleTimeout:       g.cfg.ListenerLimits.IdleTimeout,
		MaxHeaderBytes:    2 * maxHeaderBytes, // strictConn enforces a lower limit, with a JSON error.
		ErrorLog:          zap.NewStdLog(g.cfg.Log.Named("http")),
		ConnContext:       connContext,

		DisableGeneralOptionsHandler: true,
	}
}

func (g *Gateway) configureHTTP2() {
	g.http1Server.Protocols, g.http2Server.Protocols = new(http.Protocols), new(http.Protocols)
	g.http1Server.Protocols.SetHTTP1(true)
	g.http2Server.Protocols.SetHTTP2(true)
	g.http2Server.MaxHeaderBytes = 4 * maxHeaderBytes // validateHTTP2Request enforces a lower limit, with a JSON error.
	g.http2Server.HTTP2 = &http.HTTP2Config{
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
	wg.Go(func() { g.http1Server.Serve(g.http1Queue) })
	wg.Go(func() { g.http2Server.Serve(g.http2Queue) })
	wg.Go(g.runCleanup)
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
	wg.Go(func() { err1 = g.http1Server.Shutdown(ctx) })
	wg.Go(func() { err2 = g.http2Server.Shutdown(ctx) })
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
	err := errors.Join(g.http1Server.Close(), g.http2Server.Close())
	g.http1Queue.Close() // the servers close the queues only if Run was called
	g.http2Queue.Close()
	g.tenants.Range(func(_, t any) bool { t.(*tenant).workerConns.close(); return true })
	return err
}

func (g *Gateway) stopAccepting() {
	g.closeOnce.Do(func() {
		close(g.closing)
		g.cfg.Listener.Close()
	})
}

// Disconnect closes the idle connections to the tenant's worker. It is called when the worker's process has
// ended, so that no dead connection stays open until the next worker starts.
func (g *Gateway) Disconnect(id bulkhead.TenantID) {
	if t, ok := g.tenants.Load(id); ok {
		t.(*tenant).workerConns.closeIdle(time.Time{})
	}
}

// workerConnIdleTimeout is how long an unused connection to a worker is kept.
const workerConnIdleTimeout = time.Minute

// runCleanup periodically forgets unused client addresses and closes idle connections to
// workers. It returns when the gateway closes.
func (g *Gateway) runCleanup() {
	tick := time.NewTicker(10 * time.Second)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			g.ipLimiter.sweep(now)
			g.tenants.Range(func(_, t any) bool {
				t.(*tenant).workerConns.closeIdle(now.Add(-workerConnIdleTimeout))
				return true
			})
		case <-g.closing:
			return
		}
	}
}
