package relay

import (
	"context"
	"net"
	"net/http"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
)

// Query returns an HTTP client for admin queries, such as reading the request log, to the tenant's worker on
// whichever node it runs, and a function that releases the worker. The host name in requests does not matter.
// Query starts the worker if needed, and waits while the tenant moves between nodes.
func (r *Router) Query(ctx context.Context, tenant bulkhead.TenantID) (*http.Client, func(), error) {
	f, err := r.acquire(ctx, gateway.AcquireRequest{Tenant: tenant}, true)
	if err != nil {
		return nil, nil, err
	}
	q := &adminQueryDialer{router: r, tenant: tenant, initialWorker: f}
	client := &http.Client{Transport: &http.Transport{DialContext: q.dial, DisableKeepAlives: true}}
	return client, q.release, nil
}

// adminQueryDialer opens connections to the socket on which one tenant's worker serves admin queries.
type adminQueryDialer struct {
	router *Router
	tenant bulkhead.TenantID

	mu sync.Mutex
	// The worker that Query acquired; its stream field becomes nil once dial has returned that stream.
	initialWorker acquiredWorker
}

func (d *adminQueryDialer) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	d.mu.Lock()
	handle, s := d.initialWorker.handle, d.initialWorker.stream
	d.initialWorker.stream = nil
	d.mu.Unlock()
	if handle != nil {
		return handle.DialQuery(ctx)
	}
	if s != nil {
		return s, nil
	}
	f, err := d.router.acquire(ctx, gateway.AcquireRequest{Tenant: d.tenant}, true)
	if err != nil {
		return nil, err
	}
	if f.stream != nil {
		return f.stream, nil
	}
	defer f.handle.Release() // The connection stays usable for as long as the worker runs.
	return f.handle.DialQuery(ctx)
}

// release releases the worker. Open connections stay until their requests end.
func (d *adminQueryDialer) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.initialWorker.handle != nil {
		d.initialWorker.handle.Release()
	}
	if d.initialWorker.stream != nil {
		d.initialWorker.stream.Close()
	}
	d.initialWorker = acquiredWorker{}
}
