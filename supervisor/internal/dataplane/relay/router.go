package relay

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
)

// The names under which a Router registers its stream handler and its RPC method for other nodes.
const (
	ServiceTenant = "tenant"        // service that connects to a tenant's worker
	MethodApplied = "relay/applied" // RPC that waits until a configuration change is in effect on the called node
)

// Dialer opens streams to other nodes; see cluster/streams.
type Dialer interface {
	// Open returns a stream to the node's handler of the service. If it fails, nothing
	// was sent.
	Open(ctx context.Context, node, service string) (net.Conn, error)
}

// Caller calls other nodes; see cluster/transport.
type Caller interface {
	Call(ctx context.Context, node, method string, in, out any) error
}

// Streams registers handlers for streams from other nodes; see cluster/streams.
type Streams interface {
	HandleStream(service string, handle func(ctx context.Context, peer string, c net.Conn))
}

// Calls registers handlers for calls from other nodes; see cluster/transport.
type Calls interface {
	HandleCall(method string, handle func(ctx context.Context, peer string, in json.RawMessage) (any, error))
}

// WorkerHandle keeps a worker of this node running; see tenants.WorkerHandle.
type WorkerHandle interface {
	gateway.Worker
	DialQuery(ctx context.Context) (net.Conn, error)
}

// Workers starts and holds the workers of this node; Local implements it.
type Workers interface {
	Acquire(ctx context.Context, tenant bulkhead.TenantID) (WorkerHandle, error)
	// WaitConfig returns once no worker of the tenant uses a configuration older than rev.
	WaitConfig(ctx context.Context, tenant bulkhead.TenantID, rev uint64) error
}

// Config configures a Router. Durations and counts that are zero get their default.
type Config struct {
	Node    string          // id of this node
	Table   *keytable.Table // required
	Workers Workers         // required

	Dialer Dialer // required to reach workers on other nodes
	Caller Caller // required by WaitApplied
	// HoldsLease reports whether this node holds its lease, the time-limited right to serve tenants. If
	// HoldsLease is nil, the node is assumed to hold it.
	HoldsLease func() bool
	// AdmitRemote counts a request from another node against the tenant's limit on this node; see
	// gateway.Gateway.AdmitRemote. If it is nil, such requests are not limited.
	AdmitRemote func(tenant bulkhead.TenantID) (release func(), err error)
	// Members returns the IDs of the cluster's nodes. It is required by WaitApplied.
	Members func() []string
	// WaitLeaseExpired blocks until the lease of node, its time-limited right to serve tenants, has certainly
	// expired. It keeps blocking while the node renews the lease, and returns an error when ctx ends. It is
	// required by WaitApplied.
	WaitLeaseExpired func(ctx context.Context, node string) error

	MoveTimeout    time.Duration // maximum wait while the tenant moves to another node; default 6 s
	AcquireTimeout time.Duration // maximum total wait, including the worker's startup; default 2 * MoveTimeout
	// KeepaliveTimeout is the maximum time between the messages of a remote node that is starting a worker.
	// The default is 3 s.
	KeepaliveTimeout time.Duration
	// FenceGrace is the time that bytes in transit get before a stream to a replaced worker is closed. The
	// default is 2 s.
	FenceGrace         time.Duration
	MaxWaitingRequests int   // maximum number of waiting requests per tenant; default 256
	MaxWaitingBytes    int64 // maximum size of waiting requests per tenant; default 8 MiB

	Metrics prometheus.Registerer // nil disables metrics
	Log     *zap.Logger           // nil disables logging; keys and bodies are never logged
}

func (c Config) withDefaults() Config {
	orDuration := func(v *time.Duration, d time.Duration) {
		if *v <= 0 {
			*v = d
		}
	}
	orDuration(&c.MoveTimeout, 6*time.Second)
	orDuration(&c.AcquireTimeout, 2*c.MoveTimeout)
	orDuration(&c.KeepaliveTimeout, 3*time.Second)
	orDuration(&c.FenceGrace, 2*time.Second)
	if c.MaxWaitingRequests <= 0 {
		c.MaxWaitingRequests = 256
	}
	if c.MaxWaitingBytes <= 0 {
		c.MaxWaitingBytes = 8 << 20
	}
	if c.HoldsLease == nil {
		c.HoldsLease = func() bool { return true }
	}
	if c.AdmitRemote == nil {
		c.AdmitRemote = func(bulkhead.TenantID) (func(), error) { return func() {}, nil }
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	return c
}

// Router connects requests to their tenant's worker, on whichever node it runs, and
// serves other nodes' routers. It implements gateway.Workers. Its methods may be called
// concurrently.
type Router struct {
	cfg         Config
	metrics     *metrics
	buffers     bufferPool
	waitLimiter waitLimiter

	mu      sync.Mutex
	streams map[bulkhead.TenantID]map[*stream]struct{} // open streams to remote workers, by tenant
}

var _ gateway.Workers = (*Router)(nil)

// New returns a Router. The caller must call Register, so that other nodes can reach it, and Run.
func New(cfg Config) (*Router, error) {
	if cfg.Table == nil || cfg.Workers == nil {
		return nil, errors.New("relay: table and workers are required")
	}
	r := &Router{cfg: cfg.withDefaults(), metrics: newMetrics(cfg.Metrics), streams: map[bulkhead.TenantID]map[*stream]struct{}{}}
	r.waitLimiter.maxRequests, r.waitLimiter.maxBytes = r.cfg.MaxWaitingRequests, r.cfg.MaxWaitingBytes
	return r, nil
}

// Register registers the handlers for other nodes.
func (r *Router) Register(s Streams, c Calls) {
	s.HandleStream(ServiceTenant, r.ServeTenant)
	c.HandleCall(MethodApplied, r.ServeApplied)
}
