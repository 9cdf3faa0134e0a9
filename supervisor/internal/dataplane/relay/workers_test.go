package relay

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
)

// fakeWorkers implements Workers. Like tenants.Manager, it starts a worker on the first request.
type fakeWorkers struct {
	node        *node
	openHandles atomic.Int64 // number of unreleased handles

	mu             sync.Mutex
	startGate      chan struct{} // if not nil, Acquire blocks until it is closed
	runningWorkers map[bulkhead.TenantID]*fakeWorker
	handlers       map[bulkhead.TenantID]http.HandlerFunc
	configApplied  map[bulkhead.TenantID]chan struct{} // WaitConfig blocks until the tenant's channel is closed
	acquireErr     error                               // if not nil, Acquire returns this error
}

type fakeWorker struct {
	epoch                           bulkhead.Epoch
	path                            string
	requestServer, adminQueryServer *http.Server
	running                         sync.WaitGroup
}

type fakeHandle struct {
	*fakeWorker
	owner *fakeWorkers
	once  sync.Once
}

func (l *fakeHandle) Epoch() bulkhead.Epoch { return l.epoch }

func (l *fakeHandle) Dial(ctx context.Context) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", l.path+".r")
}

func (l *fakeHandle) DialQuery(ctx context.Context) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", l.path+".q")
}

func (l *fakeHandle) Release() {
	l.once.Do(func() { l.owner.openHandles.Add(-1) })
}

func (w *fakeWorkers) Acquire(ctx context.Context, id bulkhead.TenantID) (WorkerHandle, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.acquireErr != nil {
		return nil, w.acquireErr
	}
	if gate := w.startGate; gate != nil {
		w.mu.Unlock()
		select {
		case <-gate:
		case <-ctx.Done():
		}
		w.mu.Lock()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	p := w.runningWorkers[id]
	if p == nil {
		var err error
		if p, err = w.start(id); err != nil {
			return nil, err
		}
	}
	w.openHandles.Add(1)
	return &fakeHandle{fakeWorker: p, owner: w}, nil
}

// start starts a worker. w.mu is held.
func (w *fakeWorkers) start(id bulkhead.TenantID) (*fakeWorker, error) {
	epoch, err := w.node.c.registerNewWorker(id, w.node.id)
	if err != nil {
		return nil, err
	}
	p := &fakeWorker{epoch: epoch, path: filepath.Join(w.node.c.tb.TempDir(), "w")}
	h := w.handlers[id]
	if h == nil {
		h = w.echo
	}
	p.requestServer, p.adminQueryServer = &http.Server{Handler: h}, &http.Server{Handler: http.HandlerFunc(w.serveLogs)}
	for s, path := range map[*http.Server]string{p.requestServer: p.path + ".r", p.adminQueryServer: p.path + ".q"} {
		l, err := net.Listen("unix", path)
		if err != nil {
			return nil, err
		}
		p.running.Go(func() { s.Serve(l) })
	}
	w.runningWorkers[id] = p
	return p, nil
}

// echo responds with the node's ID, the request URI and the request body.
func (w *fakeWorkers) echo(out http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	fmt.Fprintf(out, "%s %s\n%s", w.node.id, r.RequestURI, body)
}

func (w *fakeWorkers) serveLogs(out http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(out, "log of %s at %s", r.URL.Query().Get("tenant"), w.node.id)
}

// kill stops a tenant's worker abruptly, like SIGKILL.
func (w *fakeWorkers) kill(id bulkhead.TenantID) {
	w.mu.Lock()
	p := w.runningWorkers[id]
	delete(w.runningWorkers, id)
	w.mu.Unlock()
	if p != nil {
		p.requestServer.Close()
		p.adminQueryServer.Close()
		p.running.Wait()
	}
}

func (w *fakeWorkers) close() {
	for _, id := range []bulkhead.TenantID{"acme", "globex"} {
		w.kill(id)
	}
}

func (w *fakeWorkers) setHandler(id bulkhead.TenantID, h http.HandlerFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.handlers[id] = h
}

// blockStarts makes Acquire block until the returned function is called.
func (w *fakeWorkers) blockStarts() (open func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	gate := make(chan struct{})
	w.startGate = gate
	return sync.OnceFunc(func() { close(gate) })
}

func (w *fakeWorkers) WaitConfig(ctx context.Context, id bulkhead.TenantID, _ uint64) error {
	w.mu.Lock()
	wait := w.configApplied[id]
	w.mu.Unlock()
	if wait == nil {
		return nil
	}
	select {
	case <-wait:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
