package daemon

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/adapters"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/sandbox"
	"github.com/bulkhead-ai/bulkhead/worker/internal/serve"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"

	"go.uber.org/zap"
)

// Defaults for the fields of control.Tuning.
const (
	defaultMemory          = 192 << 20
	defaultMaxBody         = 32 << 20
	defaultQueueTimeout    = 30 * time.Second
	defaultKeepAlive       = 15 * time.Second
	defaultReceiptInterval = time.Second
)

// workerMemoryToBodyBudgetRatio sets the fraction of the worker's memory that request and response bodies may use. The
// fraction is small because each body is held both as received and as sent upstream, garbage doubles that
// again, and one request may exceed the budget.
const workerMemoryToBodyBudgetRatio = 12

// shutdownReceiptTimeout limits how long a shutdown waits for canceled requests to write their receipts.
const shutdownReceiptTimeout = 5 * time.Second

// service holds the servers, connections and background tasks that run between Serve and the drain.
type service struct {
	worker            *worker
	providerCaller    *call.Caller
	runningRequests   requestCounter
	requestServer     *http.Server
	queryHTTPServer   *http.Server
	broker            *control.Broker
	upstreamConnPool  *upstream.Pool
	adapters          *adapters.Registry
	sliceBillingTasks sync.WaitGroup // goroutines started by chargeSliceUsage
	stop              chan struct{}  // closed to stop sendReceipts and sendStatus
	stopped           chan struct{}  // closed when sendReceipts has returned
}

// sockets holds the listeners and the broker connection that the worker inherits from the process that started it.
type sockets struct {
	requests, queries net.Listener
	broker            *control.BrokerConn
}

// inheritedSockets opens the sockets that the process inherited as file descriptors.
func inheritedSockets() (s sockets, err error) {
	if s.requests, err = inheritedListener(control.FDRequests, "requests"); err != nil {
		return s, err
	}
	if s.queries, err = inheritedListener(control.FDQueries, "queries"); err != nil {
		return s, err
	}
	if s.broker, err = control.FileBrokerConn(os.NewFile(control.FDBroker, "broker")); err != nil {
		return s, fmt.Errorf("open broker socket: %w", err)
	}
	return s, nil
}

// newService sets up the request pipeline, and starts the HTTP servers and the background tasks.
func newService(w *worker) (*service, error) {
	socks, err := w.openSockets()
	if err != nil {
		return nil, err
	}
	s := &service{worker: w, broker: control.NewBroker(socks.broker), stop: make(chan struct{}), stopped: make(chan struct{})}
	s.upstreamConnPool = upstream.New(s.broker, w.lease, certPool(w.startMessage.CABundle))
	s.adapters = adapters.New(adapters.Config{
		Broker: s.broker, TempDir: filepath.Join(sandbox.DataPath(w.startMessage.Sandbox, sandbox.Worker), "tmp"),
		SocketDir: pluginSocketDir(w.startMessage.Sandbox), Log: w.log,
	})
	tuning := w.startMessage.Tuning
	s.providerCaller = call.New(call.Config{
		Tenant:         w.startMessage.Tenant,
		TenantConfig:   &w.startMessage.TenantConfig,
		Accountant:     w.accountant,
		Adapters:       s.adapters,
		Upstreams:      s.upstreamConnPool,
		ResponseIDs:    w.responseIDCodec,
		MaxBodyBytes:   cmp.Or(tuning.MaxBodyBytes, defaultMaxBody),
		MaxMemoryBytes: cmp.Or(tuning.MemoryBytes, defaultMemory) / workerMemoryToBodyBudgetRatio,
		QueueTimeout:   cmp.Or(tuning.QueueTimeout, defaultQueueTimeout),
		KeepAlive:      cmp.Or(tuning.KeepAlive, defaultKeepAlive),
		ReportMetrics:  tuning.ReportMetrics,
		Log:            w.log,
	})

	errorLog := zap.NewStdLog(w.log.Named("http"))
	s.requestServer = &http.Server{
		Handler:        s.runningRequests.wrap(serve.New(s.providerCaller, w.log)),
		ErrorLog:       errorLog,
		MaxHeaderBytes: 64 << 10,
	}
	queries := newQueryHandler(w.accountant, w.log)
	if tuning.AcceptSimulatedHistory {
		queries.HandleFunc("POST /history", s.serveSimulatedHistory)
	}
	s.queryHTTPServer = &http.Server{Handler: queries, ErrorLog: errorLog, ReadHeaderTimeout: 5 * time.Second}
	s.startServer(s.requestServer, socks.requests)
	s.startServer(s.queryHTTPServer, socks.queries)
	w.background.Go(func() { s.sendReceipts(cmp.Or(tuning.ReceiptInterval, defaultReceiptInterval)) })
	w.background.Go(s.sendStatus)
	return s, nil
}

// startServer runs srv on l in the background.
func (s *service) startServer(srv *http.Server, l net.Listener) {
	s.worker.background.Go(func() {
		if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.worker.log.Error("HTTP server stopped", zap.Error(err))
		}
	})
}

func (s *service) setTenantConfig(cfg *control.TenantConfig) {
	s.providerCaller.SetTenantConfig(cfg)
	s.adapters.Retain(cfg.Providers)
}

// close refuses new requests, lets running ones finish until ctx ends, cancels the rest, and sends the
// remaining receipts.
func (s *service) close(ctx context.Context) {
	s.providerCaller.Drain()
	if err := s.requestServer.Shutdown(ctx); err != nil {
		s.requestServer.Close()
		s.providerCaller.CancelAll()
		s.runningRequests.wait(shutdownReceiptTimeout)
	}
	s.queryHTTPServer.Close()
	s.sliceBillingTasks.Wait() // the receipts for GPU slice usage must be in the final batches
	close(s.stop)
	<-s.stopped
	s.adapters.Close()
	s.upstreamConnPool.Close()
	s.broker.Close()
}

// chargeSliceUsage records the usage in the background, and replies to the supervisor once it is durable.
func (s *service) chargeSliceUsage(usage control.SliceUsage) {
	s.sliceBillingTasks.Go(func() {
		result := control.SliceUsageResult{ID: usage.ID}
		if err := s.providerCaller.ChargeSliceTime(context.Background(), usage); err != nil {
			result.Error = err.Error()
		}
		_ = s.worker.control.Send(control.TypeSliceUsageResult, result) // fails only if the supervisor has exited
	})
}

// sendReceipts sends a signed batch of receipts when one is due, and at least once per interval. It waits for the
// supervisor's Ack before it sends the next batch. At shutdown, it sends all remaining batches without waiting,
// because the tenant's next worker process resends any that are lost. It also tells the supervisor when receipts need
// to be archived.
func (s *service) sendReceipts(interval time.Duration) {
	defer close(s.stopped)
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-s.stop:
			for s.sendReceiptBatch(true) {
			}
			return
		case <-tick.C:
		case <-s.worker.accountant.BatchDue():
		case <-s.worker.accountant.ArchiveDue():
			_ = s.worker.control.Send(control.TypeArchiveDue, control.ArchiveDue{}) // fails only if the supervisor has exited
			continue
		}
		s.sendReceiptBatch(false)
	}
}

// sendReceiptBatch sends the next batch of receipts, if there is one, and reports whether it did. If pipelined is set,
// it does so even if the previous batch has not been acknowledged.
func (s *service) sendReceiptBatch(pipelined bool) bool {
	raw, err := s.worker.accountant.NextBatch(s.worker.signingKey, pipelined)
	if err != nil {
		s.worker.log.Error("sign receipt batch", zap.Error(err))
		return false
	}
	if raw == nil {
		return false
	}
	if err := s.worker.control.Send(control.TypeReceipts, raw); err != nil {
		s.worker.log.Warn("send receipts", zap.Error(err))
		return false
	}
	return true
}

// statusInterval is the shortest time between two status messages.
const statusInterval = time.Second

// sendStatus sends the worker's status and telemetry to the supervisor whenever the status changes, but at
// most once per statusInterval.
func (s *service) sendStatus() {
	defer s.sendTelemetry()
	for {
		select {
		case <-s.stop:
			return
		case <-s.providerCaller.StatusChanged():
		}
		if err := s.worker.control.Send(control.TypeStatus, s.providerCaller.Status()); err != nil {
			return // the supervisor has exited
		}
		s.sendTelemetry()
		select {
		case <-s.stop:
			return
		case <-time.After(statusInterval):
		}
	}
}

// sendTelemetry sends the traces and metric samples collected since the previous call, if there are any.
func (s *service) sendTelemetry() {
	if r := s.providerCaller.TakeReport(); len(r.Traces)+len(r.Samples) > 0 {
		_ = s.worker.control.Send(control.TypeReport, r) // fails only if the supervisor has exited
	}
}

// inheritedListener returns the listener that the process inherited as fd. name is used in errors.
func inheritedListener(fd uintptr, name string) (net.Listener, error) {
	f := os.NewFile(fd, name)
	defer f.Close()
	l, err := net.FileListener(f)
	if err != nil {
		return nil, fmt.Errorf("open %s socket: %w", name, err)
	}
	return l, nil
}

// certPool returns a pool of the certificates in pem, or nil if pem is empty.
func certPool(pem []byte) *x509.CertPool {
	if len(pem) == 0 {
		return nil
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return pool
}

// pluginSocketDir returns the directory in which a plugin creates its socket, as seen from the plugin's
// sandbox.
func pluginSocketDir(s control.Sandbox) string {
	return sandbox.DataPath(control.Sandbox{Namespaces: s.Namespaces}, sandbox.Plugin)
}
