package transport

import (
	"container/list"
	"net"
	"sync"
)

const (
	maxPendingConns   = 256 // maximum connections that are accepted but not yet admitted
	maxPendingPerHost = 32  // maximum pending connections from one IP address
)

// pendingConns holds the connections whose peers are not authenticated yet. If there are too many,
// it closes the oldest. A member authenticates within milliseconds, so the oldest connection
// rarely belongs to a member.
type pendingConns struct {
	mu          sync.Mutex
	conns       list.List      // of *pendingConn, oldest first
	countByHost map[string]int // number of connections by remote host
}

type pendingConn struct {
	net.Conn
	remoteHost string
}

func (p *pendingConns) add(c net.Conn) *list.Element {
	pc := &pendingConn{c, remoteHost(c)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.countByHost == nil {
		p.countByHost = map[string]int{}
	}
	if p.countByHost[pc.remoteHost] >= maxPendingPerHost {
		p.evict(func(old *pendingConn) bool { return old.remoteHost == pc.remoteHost })
	} else if p.conns.Len() >= maxPendingConns {
		p.evict(func(*pendingConn) bool { return true })
	}
	p.countByHost[pc.remoteHost]++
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
	p.countByHost[pc.remoteHost]--
	if p.countByHost[pc.remoteHost] == 0 {
		delete(p.countByHost, pc.remoteHost)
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
