package transport

import (
	"container/list"
	"net"
	"sync"
)

const (
	maxUnauthenticatedConns        = 256 // maximum connections that are accepted but not yet admitted
	maxUnauthenticatedConnsPerHost = 32  // maximum pending connections from one IP address
)

// unauthenticatedConns holds the connections whose peers are not authenticated yet. If there are too many,
// it closes the oldest. A member authenticates within milliseconds, so the oldest connection
// rarely belongs to a member.
type unauthenticatedConns struct {
	mu          sync.Mutex
	conns       list.List      // of *unauthenticatedConn, oldest first
	countByHost map[string]int // number of connections by remote host
}

type unauthenticatedConn struct {
	net.Conn
	remoteHost string
}

func (p *unauthenticatedConns) add(c net.Conn) *list.Element {
	pc := &unauthenticatedConn{c, remoteHost(c)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.countByHost == nil {
		p.countByHost = map[string]int{}
	}
	if p.countByHost[pc.remoteHost] >= maxUnauthenticatedConnsPerHost {
		p.evict(func(old *unauthenticatedConn) bool { return old.remoteHost == pc.remoteHost })
	} else if p.conns.Len() >= maxUnauthenticatedConns {
		p.evict(func(*unauthenticatedConn) bool { return true })
	}
	p.countByHost[pc.remoteHost]++
	return p.conns.PushBack(pc)
}

// evict closes and removes the oldest connection that matches.
func (p *unauthenticatedConns) evict(match func(*unauthenticatedConn) bool) {
	for e := p.conns.Front(); e != nil; e = e.Next() {
		if pc := e.Value.(*unauthenticatedConn); match(pc) {
			_ = pc.Close()
			p.removeLocked(e)
			return
		}
	}
}

// removeLocked removes an entry if it is still in the list. p.mu must be held.
func (p *unauthenticatedConns) removeLocked(e *list.Element) {
	pc := e.Value.(*unauthenticatedConn)
	before := p.conns.Len()
	p.conns.Remove(e)
	if p.conns.Len() == before {
		return
	}
	p.countByHost[pc.remoteHost]--
	if p.countByHost[pc.remoteHost] == 0 {
		delete(p.countByHost, pc.remoteHost)
	}
}

func (p *unauthenticatedConns) remove(e *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(e)
}

func (p *unauthenticatedConns) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for e := p.conns.Front(); e != nil; e = e.Next() {
		_ = e.Value.(*unauthenticatedConn).Close()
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
