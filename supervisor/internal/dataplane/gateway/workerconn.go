package gateway

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// maxIdleWorkerConns is the maximum number of idle connections to one worker.
const maxIdleWorkerConns = 64

// workerConn is a connection to a worker. Only one request at a time uses it.
type workerConn struct {
	net.Conn
	epoch     bulkhead.Epoch
	reused    bool          // the connection came from the pool, so it may be stale
	idleSince time.Time     // when the connection was returned to the pool
	openConns *atomic.Int64 // gauge of open worker connections, decremented by Close
	once      sync.Once
}

// Close closes the connection. It is safe for concurrent use; calls after the first do
// nothing.
func (l *workerConn) Close() error {
	var err error
	l.once.Do(func() {
		l.openConns.Add(-1)
		err = l.Conn.Close()
	})
	return err
}

// workerConnPool holds the idle connections to a tenant's current worker process, ordered by last use. The
// process is identified by its epoch, a number that grows with each start. The pool is safe for concurrent
// use.
type workerConnPool struct {
	openConns *atomic.Int64 // open connections of all tenants, for the metrics

	mu     sync.Mutex
	epoch  bulkhead.Epoch
	idle   []*workerConn
	closed bool
}

// get returns an idle connection to the worker process with the given generation number (epoch), or nil. The
// first call for a newer epoch closes the connections of the older epoch. For epoch 0, a worker on another
// node, get always returns nil: only sending a request would show whether an old connection still works.
func (p *workerConnPool) get(epoch bulkhead.Epoch) *workerConn {
	if epoch == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.advanceEpochLocked(epoch)
	if n := len(p.idle); n > 0 && p.epoch == epoch {
		l := p.idle[n-1]
		p.idle[n-1] = nil
		p.idle = p.idle[:n-1]
		l.reused = true
		return l
	}
	return nil
}

// put returns l to the pool, or closes l if the pool is full or closed, or if l leads to a different worker
// process than the pool's connections. No response may be outstanding on l.
func (p *workerConnPool) put(l *workerConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || l.epoch == 0 || l.epoch != p.epoch || len(p.idle) >= maxIdleWorkerConns {
		l.Close()
		return
	}
	l.idleSince = time.Now()
	p.idle = append(p.idle, l)
}

// advanceEpochLocked switches the pool to a newer worker process, identified by epoch, and closes the
// connections to the previous one.
func (p *workerConnPool) advanceEpochLocked(epoch bulkhead.Epoch) {
	if epoch <= p.epoch {
		return
	}
	p.closeOldestLocked(len(p.idle))
	p.epoch = epoch
}

// closeIdle closes the connections that became idle no later than before. The zero time closes
// all idle connections.
func (p *workerConnPool) closeIdle(before time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.idle)
	if !before.IsZero() {
		if i := slices.IndexFunc(p.idle, func(l *workerConn) bool { return l.idleSince.After(before) }); i >= 0 {
			n = i
		}
	}
	p.closeOldestLocked(n)
}

// closeOldestLocked closes the n connections that have been idle longest.
func (p *workerConnPool) closeOldestLocked(n int) {
	for _, l := range p.idle[:n] {
		l.Close()
	}
	p.idle = slices.Delete(p.idle, 0, n)
}

// close closes all idle connections. A later put closes its connection at once.
func (p *workerConnPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.closeOldestLocked(len(p.idle))
}
