package transport

import (
	"container/list"
	"net"
	"sync"
)

const (
	maxPending        = 256 // maximum connections that are accepted but not yet admitted
	maxPendingPerHost = 32  // maximum pending connections from one IP address
)

// pendingConns holds the connections whose peers are not authenticated yet. If there are too many,
// it closes the oldest. A member authenticates within milliseconds, so the oldest connection
// rarely belongs to a member.
type pendingConns struct {
	mu      sync.Mutex
	conns   list.List      // of *pendingConn, oldest first
	sources map[string]int // number of connections by remote host
}

type pendingConn struct {
	net.Conn
	source string
}

func (p *pendingConns) add(c net.Conn) *list.Element {
	pc := &pendingConn{c, remoteHost(c)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sources == nil {
		p.sources = map[string]int{}
	}
	if p.sources[pc.source] >= maxPendingPerHost {
		p.evict(func(old *pendingConn) bool { return old.source == pc.source })
	} else if p.conns.Len() >= maxPending {
		p.evict(func(*pendingConn) bool { return true })
	}
	p.sources[pc.source]++
	return p.conns.PushBack(pc)
}

// evict closes and removes the oldest connection that matches.
func (p *pendingConns) evict(match func(*pendingConn) bool) {
	for e := p.conns.Front(); e != nil; e = e.Next() {
		if pc := e.Value.(*pendingConn); match(pc) {
			_ = pc.Close()
			p.removeLocked(e)
			return
		}
	}
}

// removeLocked removes an entry if it is still in the list. p.mu must be held.
func (p *pendingConns) removeLocked(e *list.Element) {
	pc := e.Value.(*pendingConn)
	before := p.conns.Len()
	p.conns.Remove(e)
	if p.conns.Len() == before {
		return
	}
	p.sources[pc.source]--
	if p.sources[pc.source] == 0 {
		delete(p.sources, pc.source)
	}
}

func (p *pendingConns) remove(e *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(e)
}

func (p *pendingConns) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for e := p.conns.Front(); e != nil; e = e.Next() {
		_ = e.Value.(*pendingConn).Close()
	}
}

func remoteHost(c net.Conn) string {
	addr := c.RemoteAddr()
	if addr == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(addr.String())
	if err != nil {
		return addr.String()
	}
	return host
}
