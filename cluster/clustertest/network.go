package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Network connects nodes in memory. As with TCP, data on a cut link is delivered once the link heals.
type Network struct {
	mu        sync.Mutex
	changed   chan struct{} // closed and replaced on every change of the fields below
	cutLinks  map[link]bool
	delay     time.Duration // one-way latency
	listeners map[string]*listener
}

type link struct{ from, to string }

// NewNetwork returns a network without nodes and with the given one-way latency.
func NewNetwork(delay time.Duration) *Network {
	return &Network{changed: make(chan struct{}), cutLinks: map[link]bool{}, delay: delay, listeners: map[string]*listener{}}
}

// Cut blocks the traffic from one node to another. The opposite direction is unaffected.
func (n *Network) Cut(from, to string) { n.update(func() { n.cutLinks[link{from, to}] = true }) }

// Heal restores all links.
func (n *Network) Heal() { n.update(func() { clear(n.cutLinks) }) }

// HealNode restores all links to and from one node.
func (n *Network) HealNode(id string) {
	n.update(func() {
		for l := range n.cutLinks {
			if l.from == id || l.to == id {
				delete(n.cutLinks, l)
			}
		}
	})
}

// SetDelay sets the one-way latency.
func (n *Network) SetDelay(d time.Duration) { n.update(func() { n.delay = d }) }

func (n *Network) update(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	close(n.changed)
	n.changed = make(chan struct{})
}

// linkUp reports whether the link is not cut. The channel is closed when that may have changed.
func (n *Network) linkUp(from, to string) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.cutLinks[link{from, to}], n.changed
}

func (n *Network) latency() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.delay
}

// deliver waits for as long as a message takes to get from one node to another.
func (n *Network) deliver(ctx context.Context, from, to string) error {
	timer := time.NewTimer(n.latency())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		ok, changed := n.linkUp(from, to)
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Listen makes a node reachable until the listener is closed. The listener implements cluster.Stream.
func (n *Network) Listen(id string) *listener {
	l := &listener{net: n, id: id, accepted: make(chan net.Conn, 64), closed: make(chan struct{})}
	n.update(func() { n.listeners[id] = l })
	return l
}

// listenerOf returns the node's listener, or nil if the node is down.
func (n *Network) listenerOf(id string) *listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.listeners[id]
}

type listener struct {
	net      *Network
	id       string
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.net.update(func() {
			if l.net.listeners[l.id] == l {
				delete(l.net.listeners, l.id)
			}
		})
		for {
			select {
			case c := <-l.accepted:
				c.Close()
			default:
				return
			}
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return addr(l.id) }

// DialNode connects to another node. The handshake must complete a round trip within the timeout.
func (l *listener) DialNode(id string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := l.net.deliver(ctx, l.id, id); err != nil {
		return nil, fmt.Errorf("dial %s: %w", id, os.ErrDeadlineExceeded)
	}
	peer := l.net.listenerOf(id)
	if err := l.net.deliver(ctx, id, l.id); err != nil {
		return nil, fmt.Errorf("dial %s: %w", id, os.ErrDeadlineExceeded)
	}
	if peer == nil {
		return nil, fmt.Errorf("dial %s: %w", id, syscall.ECONNREFUSED)
	}
	here, there := newConnPair(l.net, l.id, id)
	select {
	case peer.accepted <- there:
		return here, nil
	case <-peer.closed:
		return nil, fmt.Errorf("dial %s: %w", id, syscall.ECONNREFUSED)
	case <-ctx.Done():
		return nil, fmt.Errorf("dial %s: %w", id, errors.Join(os.ErrDeadlineExceeded, here.Close()))
	}
}

type addr string

func (addr) Network() string  { return "memory" }
func (a addr) String() string { return string(a) }
