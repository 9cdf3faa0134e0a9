package gateway

import (
	"net/netip"
	"sync"
	"time"
)

// maxSources is the maximum number of addresses that guard tracks.
const maxSources = 1 << 16

// guard counts connections without an authenticated request, and wrong credentials, per
// source address. Requests with a valid key are not counted. It is safe for concurrent
// use.
type guard struct {
	door ListenerLimits

	mu      sync.Mutex
	sources map[netip.Addr]*source
	total   int // open client connections of all addresses
}

// source holds the counts of one address. guard.mu guards its fields.
type source struct {
	open     int // open connections
	waiting  int // connections without an authenticated request
	failures int
	since    time.Time // start of the minute that failures counts
}

func newGuard(d ListenerLimits) *guard {
	return &guard{door: d, sources: map[netip.Addr]*source{}}
}

// sourceAddr returns the address under which a is counted: an IPv4 address itself, an
// IPv6 address as its /64 prefix, because a host can use every address of its /64.
func sourceAddr(a netip.Addr) netip.Addr {
	a = a.Unmap().WithZone("")
	if !a.Is6() {
		return a
	}
	p, _ := a.Prefix(64) // cannot fail: 64 fits
	return p.Addr()
}

// enter counts a new connection from a and returns the address's source. It returns nil
// if a limit of Door is reached; that of an address does not hold for shared connections.
func (g *guard) enter(a netip.Addr, shared bool) *source {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sourceLocked(sourceAddr(a))
	if g.total >= g.door.Connections || !shared && s.waiting >= g.door.PerIP {
		return nil
	}
	g.total++
	s.open++
	s.waiting++
	return s
}

// known records that a connection of s has its first authenticated request. From then
// on the connection counts for a tenant.
func (g *guard) known(s *source) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s.waiting--
}

// leave removes a closed connection from the counts. known says whether the connection
// had an authenticated request.
func (g *guard) leave(s *source, known bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.total--
	s.open--
	if !known {
		s.waiting--
	}
}

// failed counts a wrong credential for a. It reports whether a has exceeded
// Door.FailuresPerMin in the current minute.
func (g *guard) failed(a netip.Addr, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sourceLocked(sourceAddr(a))
	if now.Sub(s.since) >= time.Minute {
		s.since, s.failures = now, 0
	}
	s.failures++
	return s.failures > g.door.FailuresPerMin
}

// sourceLocked returns the entry of an address and creates it if necessary. When the
// table is full, new addresses share one entry and so reach their limits sooner.
func (g *guard) sourceLocked(a netip.Addr) *source {
	s := g.sources[a]
	if s == nil && len(g.sources) >= maxSources {
		a = netip.Addr{}
		s = g.sources[a]
	}
	if s == nil {
		s = &source{}
		g.sources[a] = s
	}
	return s
}

// sweep removes the addresses that have no open connection and no recent failure.
func (g *guard) sweep(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for a, s := range g.sources {
		if s.open == 0 && now.Sub(s.since) >= time.Minute {
			delete(g.sources, a)
		}
	}
}
