package egress

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Config holds the node's egress settings, which apply to each tenant separately. A zero field
// takes its default.
type Config struct {
	Allow       []netip.Prefix // ranges that are allowed even if they are private, reserved or for metadata
	DenyOwnHost bool           // deny this host's own addresses, except to providers with allow_private
	DialTimeout time.Duration  // time limit for name resolution and connecting together; default 10 s
	MaxOpen     int            // maximum open connections, including dials in progress; default 256
	DialRate    float64        // sustained dials per second; default 50
	DialBurst   int            // dials that are allowed in a burst; default 100
	Resolver    *net.Resolver  // nil uses the host's resolver
	Source      netip.Addr     // source address of connections; zero lets the host choose

	Proxies map[string]Proxy          // proxies by the name used in Target.Proxy
	Proxy   string                    // proxy for targets that name none; empty connects directly
	Bypass  func(address string) bool // reports whether host:port skips the default Proxy; may be nil

	// Hosted connects to the server of one of the tenant's hosted models, and starts it if needed.
	// Its errors are *bulkhead.Error values that clients may see. It is nil if the node hosts no
	// models.
	Hosted func(ctx context.Context, model string) (*os.File, error)
}

// Limits on the concurrent broker requests of one worker. Requests for hosted models have a
// separate limit, so that a model's slow start does not block other providers.
const (
	maxConcurrentRequests            = 128
	maxConcurrentHostedModelRequests = 1024
)

func (c Config) withDefaults() Config {
	if c.DialTimeout <= 0 {
		c.DialTimeout = 10 * time.Second
	}
	if c.MaxOpen <= 0 {
		c.MaxOpen = 256
	}
	if c.DialRate <= 0 {
		c.DialRate = 50
	}
	if c.DialBurst <= 0 {
		c.DialBurst = 100
	}
	return c
}

// Stats holds the counters of a tenant's broker since the supervisor started.
type Stats struct {
	Dials    uint64 // number of connections passed to a worker
	Denied   uint64 // number of requests for a denied address or an unknown provider
	Busy     uint64 // number of requests rejected by a rate or concurrency limit
	Failed   uint64 // number of requests that failed for any other reason
	Revoked  uint64 // number of connections shut down while the worker had them
	Open     int    // number of connections that a worker holds now
	Requests uint64 // total number of the workers' requests for connections and plugins
}

// Tenant is the egress broker of one tenant: it opens outbound connections for the tenant's sandboxed worker.
// It outlives the tenant's workers, so that a worker cannot reset its limits by crashing. It is safe for
// concurrent use.
type Tenant struct {
	cfg         Config
	dialLimiter *rate.Limiter

	mu           sync.Mutex
	targets      map[string]Target
	openConns    map[*revocableConn]struct{}
	pendingDials int // dials in progress, which count toward MaxOpen

	requestCount, connsPassedToWorker, deniedRequests, throttledRequests, failedRequests, revokedConns atomic.Uint64
}

// NewTenant returns a broker that allows no connections until SetTargets is called.
func NewTenant(cfg Config) *Tenant {
	cfg = cfg.withDefaults()
	return &Tenant{
		cfg:         cfg,
		dialLimiter: rate.NewLimiter(rate.Limit(cfg.DialRate), cfg.DialBurst),
		openConns:   make(map[*revocableConn]struct{}),
	}
}

// SetTargets replaces the allowed targets, keyed by provider name. It shuts down every connection
// whose provider has been removed or has a different target now.
func (t *Tenant) SetTargets(targets map[string]Target) {
	t.mu.Lock()
	t.targets = maps.Clone(targets)
	var conns []*revocableConn
	for lent := range t.openConns {
		if t.targets[lent.provider] != lent.target {
			conns = append(conns, lent)
			delete(t.openConns, lent)
		}
	}
	t.mu.Unlock()
	t.revoke(conns)
}

// Stats returns the current counters.
func (t *Tenant) Stats() Stats {
	t.mu.Lock()
	open := len(t.openConns)
	t.mu.Unlock()
	return Stats{
		Dials: t.connsPassedToWorker.Load(), Denied: t.deniedRequests.Load(), Busy: t.throttledRequests.Load(),
		Failed:  t.failedRequests.Load(),
		Revoked: t.revokedConns.Load(), Open: open, Requests: t.requestCount.Load(),
	}
}

// Target returns the current target of a provider.
func (t *Tenant) Target(provider string) (Target, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	target, ok := t.targets[provider]
	return target, ok
}

// reserveConn reserves capacity for one connection, and reports whether the limits allow it. The caller
// must end a reservation with a successful registerConn or with cancelReservation.
func (t *Tenant) reserveConn() bool {
	if !t.dialLimiter.Allow() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.openConns)+t.pendingDials >= t.cfg.MaxOpen {
		t.reapClosedLocked()
	}
	if len(t.openConns)+t.pendingDials >= t.cfg.MaxOpen {
		return false
	}
	t.pendingDials++
	return true
}

func (t *Tenant) cancelReservation() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pendingDials--
}

// registerConn turns a reservation into an open connection. It returns false if the provider's target
// has changed in the meantime. Both counts change under one lock, so the connection is never
// counted twice when the worker immediately requests the next one.
func (t *Tenant) registerConn(lent *revocableConn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.targets[lent.provider] != lent.target {
		return false
	}
	t.openConns[lent] = struct{}{}
	t.pendingDials--
	return true
}

// reapClosedConns releases the connections that have been closed.
func (t *Tenant) reapClosedConns() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reapClosedLocked()
}

func (t *Tenant) reapClosedLocked() {
	for lent := range t.openConns {
		if lent.closeIfEnded() {
			delete(t.openConns, lent)
		}
	}
}

// revokeAll shuts down all connections after their worker has exited.
func (t *Tenant) revokeAll() {
	t.mu.Lock()
	all := make([]*revocableConn, 0, len(t.openConns))
	for lent := range t.openConns {
		all = append(all, lent)
	}
	clear(t.openConns)
	t.mu.Unlock()
	t.revoke(all)
}

func (t *Tenant) revoke(conns []*revocableConn) {
	for _, lent := range conns {
		lent.revoke()
	}
	t.revokedConns.Add(uint64(len(conns)))
}
