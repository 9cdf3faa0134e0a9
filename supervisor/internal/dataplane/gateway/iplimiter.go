package gateway

import (
	"net/netip"
	"sync"
	"time"
)

// maxSources is the maximum number of addresses that ipLimiter tracks.
const maxSources = 1 << 16

// ipLimiter limits unauthenticated connections and invalid credentials per source address, and
// the total number of connections. It is safe for concurrent use.
type ipLimiter struct {
	limits ListenerLimits

	mu      sync.Mutex
	sources map[netip.Addr]*source
	total   int // open client connections of all addresses
}

// source holds the counters of one address. Its fields are protected by ipLimiter.mu.
type source struct {
	open            int       // open connections
	unauthenticated int       // connections without an authenticated request
	failures        int       // invalid credentials in the current minute
	since           time.Time // start of the minute that failures counts
}

func newIPLimiter(d ListenerLimits) *ipLimiter {
	return &ipLimiter{limits: d, sources: map[netip.Addr]*source{}}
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

// addConn counts a new connection from a and returns the address's counters, or nil if a
// listener limit is reached. The per-address limit does not apply to a shared connection, which
// a proxy uses for many clients.
func (l *ipLimiter) addConn(a netip.Addr, shared bool) *source {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sourceLocked(sourceAddr(a))
	overAddressLimit := !shared && s.unauthenticated >= l.limits.PerIP
	if l.total >= l.limits.Connections || overAddressLimit {
		return nil
	}
	l.total++
	s.open++
	s.unauthenticated++
	return s
}

// markAuthenticated records that a connection of s has its first authenticated request. From then
// on the connection counts for a tenant.
func (l *ipLimiter) markAuthenticated(s *source) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.unauthenticated--
}

// removeConn removes a closed connection from the counters. authenticated reports whether the
// connection carried an authenticated request.
func (l *ipLimiter) removeConn(s *source, authenticated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	s.open--
	if !authenticated {
		s.unauthenticated--
	}
}

// recordFailure counts an invalid credential from a. It reports whether a has exceeded
// ListenerLimits.FailuresPerMin in the current minute.
func (l *ipLimiter) recordFailure(a netip.Addr, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sourceLocked(sourceAddr(a))
	if now.Sub(s.since) >= time.Minute {
		s.since, s.failures = now, 0
	}
	s.failures++
	return s.failures > l.limits.FailuresPerMin
}

// sourceLocked returns the entry of an address and creates it if necessary. When the
// table is full, new addresses share one entry and so reach their limits sooner.
func (l *ipLimiter) sourceLocked(a netip.Addr) *source {
	s := l.sources[a]
	if s == nil && len(l.sources) >= maxSources {
		a = netip.Addr{}
		s = l.sources[a]
	}
	if s == nil {
		s = &source{}
		l.sources[a] = s
	}
	return s
}

// sweep removes the addresses that have no open connection and no recent failure.
func (l *ipLimiter) sweep(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for a, s := range l.sources {
		if s.open == 0 && now.Sub(s.since) >= time.Minute {
			delete(l.sources, a)
		}
	}
}
