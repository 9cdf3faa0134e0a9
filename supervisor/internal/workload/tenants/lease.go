package tenants

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
)

// WorkerHandle gives access to a tenant's worker and keeps it from hibernating. It belongs to
// one process. When that has ended, the lease can only be released.
type WorkerHandle struct {
	tenant   *tenant
	run      *run
	released atomic.Bool
}

// Dial connects to the worker's request socket.
func (l *WorkerHandle) Dial(ctx context.Context) (net.Conn, error) {
	return l.dial(ctx, l.run.process.info().requests)
}

// DialQuery connects to the worker's query socket, which serves the logbook. Clients
// that send requests to models must never reach it.
func (l *WorkerHandle) DialQuery(ctx context.Context) (net.Conn, error) {
	return l.dial(ctx, l.run.process.info().queries)
}

func (l *WorkerHandle) dial(ctx context.Context, path string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("connect to the worker of %s: %w", l.tenant.id, err)
	}
	return conn, nil
}

// Done returns a channel that is closed when the worker's process has ended.
func (l *WorkerHandle) Done() <-chan struct{} { return l.run.process.done() }

// Epoch returns the epoch of the worker's process. No two processes of a tenant have
// the same, so it tells their pooled connections apart.
func (l *WorkerHandle) Epoch() bulkhead.Epoch { return l.run.process.info().epoch }

// Release ends the lease. Calling it again does nothing.
func (l *WorkerHandle) Release() {
	if !l.released.Swap(true) {
		l.tenant.release(l.run)
	}
}
