package gateway

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// maxIdleLinks is the maximum number of idle connections to one worker.
const maxIdleLinks = 64

// link is a connection to a worker. Only one request at a time uses it.
type link struct {
	net.Conn
	epoch  bulkhead.Epoch
	reused bool
	idleAt time.Time
	open   *atomic.Int64
	once   sync.Once
}

// Close closes the connection. It is safe for concurrent use; calls after the first do
// nothing.
func (l *link) Close() error {
	var err error
	l.once.Do(func() {
		l.open.Add(-1)
		err = l.Conn.Close()
	})
	return err
}

// linkPool holds a tenant's idle connections to one epoch of the tenant's worker,
// ordered by last use. It is safe for concurrent use.
type linkPool struct {
	links *atomic.Int64 // open connections of all tenants, for the metrics

	mu     sync.Mutex
	epoch  bulkhead.Epoch
	idle   []*link
	closed bool
}

// get returns an idle connection to the worker of that epoch, or nil. The first call
// for a newer epoch closes the connections of the older epoch. For epoch 0, a worker on
// another node, get always returns nil: only sending a request would show whether an
// old connection still works.
func (p *linkPool) get(epoch bulkhead.Epoch) *link {
	if epoch == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enterLocked(epoch)
	if n := len(p.idle); n > 0 && p.epoch == epoch {
		l := p.idle[n-1]
		p.idle[n-1] = nil
		p.idle = p.idle[:n-1]
		l.reused = true
		return l
	}
	return nil
}

// put returns l to the pool, or closes l if the pool is full, closed or of another
// epoch. No response may be outstanding on l.
func (p *linkPool) put(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || l.epoch == 0 || l.epoch != p.epoch || len(p.idle) >= maxIdleLinks {
		l.Close()
		return
	}
	l.idleAt = time.Now()
	p.idle = append(p.idle, l)
}

func (p *linkPool) enterLocked(epoch bulkhead.Epoch) {
	if epoch <= p.epoch {
		return
	}
	p.dropLocked(len(p.idle))
	p.epoch = epoch
}

// sweep closes the connections that have been idle since a time up to before; the zero
// time closes all.
func (p *linkPool) sweep(before time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.idle)
	if !before.IsZero() {
		if i := slices.IndexFunc(p.idle, func(l *link) bool { return l.idleAt.After(before) }); i >= 0 {
			n = i
		}
	}
	p.dropLocked(n)
}

// dropLocked closes the n connections that have been idle longest.
func (p *linkPool) dropLocked(n int) {
	for _, l := range p.idle[:n] {
		l.Close()
	}
	p.idle = slices.Delete(p.idle, 0, n)
}

// close closes all idle connections. A later put closes its connection at once.
func (p *linkPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.dropLocked(len(p.idle))
}
