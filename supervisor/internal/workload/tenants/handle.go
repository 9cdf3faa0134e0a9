package tenants

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// WorkerHandle gives access to a tenant's worker and keeps it from hibernating. It refers to one
// process. After that process has exited, the handle can only be released.
type WorkerHandle struct {
	lifecycle *lifecycle
	instance  *workerInstance
	released  atomic.Bool
}

// Dial connects to the worker's request socket.
func (h *WorkerHandle) Dial(ctx context.Context) (net.Conn, error) {
	return h.dial(ctx, h.instance.process.info().requestSocket)
}

// DialQuery connects to the worker's query socket, which serves the request log. Clients of the
// inference API must never reach that socket.
func (h *WorkerHandle) DialQuery(ctx context.Context) (net.Conn, error) {
	return h.dial(ctx, h.instance.process.info().querySocket)
}

func (h *WorkerHandle) dial(ctx context.Context, path string) (net.Conn, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("connect to the worker of %s: %w", h.lifecycle.id, err)
	}
	return conn, nil
}

// Done returns a channel that is closed when the worker's process has exited.
func (h *WorkerHandle) Done() <-chan struct{} { return h.instance.process.done() }

// Epoch returns the epoch of the worker's process, a number that increases with every start of the tenant's
// worker. It is unique among a tenant's processes, so it can be the key of pooled connections.
func (h *WorkerHandle) Epoch() bulkhead.Epoch { return h.instance.process.info().epoch }

// Release gives up the handle. It is idempotent.
func (h *WorkerHandle) Release() {
	if !h.released.Swap(true) {
		h.lifecycle.release(h.instance)
	}
}

// acquire waits until the worker is serving and returns a handle. It fails if the request is refused
// or ctx ends.
func (l *lifecycle) acquire(ctx context.Context) (*WorkerHandle, error) {
	handle, changed, err := l.tryAcquire()
	if handle != nil || err != nil {
		return handle, err
	}

	if !l.addWaitingRequests(1) {
		return nil, errTooManyWaitingRequests
	}
	defer l.addWaitingRequests(-1)
	for handle == nil && err == nil {
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for the worker of %s: %w", l.id, ctx.Err())
		}
		handle, changed, err = l.tryAcquire()
	}
	return handle, err
}

// tryAcquire returns a handle if the worker is serving, or an error if the request is refused.
// Otherwise it starts a process if necessary, and returns a channel that is closed when the caller
// should try again.
func (l *lifecycle) tryAcquire() (*WorkerHandle, <-chan struct{}, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.refusalReasonLocked(); err != nil {
		return nil, nil, err
	}

	switch l.state {
	case Serving:
		l.instance.openHandles++
		return &WorkerHandle{lifecycle: l, instance: l.instance}, nil, nil
	case Hibernating, Crashed:
		l.startLocked()
	case BackingOff:
		if !l.queueRequestsDuringBackoff {
			return nil, nil, l.backoffErrorLocked()
		}
	}
	return nil, l.changed, nil
}

// refusalReasonLocked returns the reason why no process of the tenant may serve on this node, or nil.
func (l *lifecycle) refusalReasonLocked() error {
	switch {
	case l.shuttingDown:
		return errShuttingDown
	case l.tenantBeingErased:
		return errTenantErased
	case l.suspended:
		return errSuspended
	case l.assignedElsewhere:
		return errTenantMoved
	case l.leaseLost:
		return errNoLease
	case time.Now().Before(l.refuseForMigrationUntil):
		return errTenantMoving
	}
	return nil
}

// addWaitingRequests adds delta to the number of waiting requests. It returns false, and changes nothing, if
// that would exceed Config.MaxWaiting.
func (l *lifecycle) addWaitingRequests(delta int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waitingRequests+delta > l.host.config().MaxWaiting {
		return false
	}
	l.waitingRequests += delta
	return true
}

// release records that one handle of inst was released.
func (l *lifecycle) release(inst *workerInstance) {
	l.mu.Lock()
	defer l.mu.Unlock()
	inst.openHandles--
	if inst.openHandles > 0 {
		return
	}
	inst.idleSince = time.Now()
	if l.instance == inst {
		l.notifyIdleLocked()
	}
}

// notifyIdleLocked wakes stopForMigration if it is waiting for the running requests to finish.
func (l *lifecycle) notifyIdleLocked() {
	if l.becameIdle != nil {
		close(l.becameIdle)
		l.becameIdle = nil
	}
}
