package gateway

import (
	"net/netip"
	"sync"
	"time"
)

// maxTrackedAddrs is the maximum number of addresses that ipLimiter tracks.
const maxTrackedAddrs = 1 << 16

// ipLimiter limits unauthenticated connections and invalid credentials per source address, and
// the total number of connections. It is safe for concurrent use.
type ipLimiter struct {
	limits ListenerLimits

	mu         sync.Mutex
	sources    map[netip.Addr]*sourceCounters
	totalConns int // open client connections of all addresses
}

// sourceCounters holds the counters of one address. Its fields are protected by ipLimiter.mu.
type sourceCounters struct {
	openConns              int       // open connections
	unauthenticatedConns   int       // connections without an authenticated request
	authFailures           int       // invalid credentials in the current minute
	authFailureWindowStart time.Time // start of the minute that authFailures counts
}

func newIPLimiter(d ListenerLimits) *ipLimiter {
	return &ipLimiter{limits: d, sources: map[netip.Addr]*sourceCounters{}}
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
func (l *ipLimiter) addConn(a netip.Addr, shared bool) *sourceCounters {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.countersForAddrLocked(sourceAddr(a))
	overAddressLimit := !shared && s.unauthenticatedConns >= l.limits.PerIP
	if l.totalConns >= l.limits.Connections || overAddressLimit {
		return nil
	}
	l.totalConns++
	s.openConns++
	s.unauthenticatedConns++
	return s
}

// markAuthenticated records that a connection from the address of s has carried its first authenticated
// request. From then on it counts against a tenant's limit instead of the address's.
func (l *ipLimiter) markAuthenticated(s *sourceCounters) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.unauthenticatedConns--
}

// removeConn removes a closed connection from the counters. authenticated reports whether the
// connection carried an authenticated request.
func (l *ipLimiter) removeConn(s *sourceCounters, authenticated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.totalConns--
	s.openConns--
	if !authenticated {
		s.unauthenticatedConns--
	}
}

// recordFailure counts an invalid credential from a. It reports whether a has exceeded
// ListenerLimits.FailuresPerMin in the current minute.
func (l *ipLimiter) recordFailure(a netip.Addr, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.countersForAddrLocked(sourceAddr(a))
	if now.Sub(s.authFailureWindowStart) >= time.Minute {
		s.authFailureWindowStart, s.authFailures = now, 0
	}
	s.authFailures++
	return s.authFailures > l.limits.FailuresPerMin
}

// countersForAddrLocked returns the entry of an address and creates it if necessary. When the
// table is full, new addresses share one entry and so reach their limits sooner.
func (l *ipLimiter) countersForAddrLocked(a netip.Addr) *sourceCounters {
	s := l.sources[a]
	if s == nil && len(l.sources) >= maxTrackedAddrs {
		a = netip.Addr{}
		s = l.sources[a]
	}
	if s == nil {
		s = &sourceCounters{}
		l.sources[a] = s
	}
	return s
}

// sweep removes the addresses that have no open connection and no recent failure.
func (l *ipLimiter) sweep(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for a, s := range l.sources {
		if s.openConns == 0 && now.Sub(s.authFailureWindowStart) >= time.Minute {
			delete(l.sources, a)
		}
	}
}
