package call

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
	"github.com/bulkhead-ai/bulkhead/worker/internal/routing"
	"github.com/bulkhead-ai/bulkhead/worker/internal/tokens"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"

	"go.uber.org/zap"
)

// Adapters provides the adapter of a provider: either code that is linked into the worker, or a
// plugin process that is started on first use.
type Adapters interface {
	// Adapter returns the adapter of p. If a plugin cannot be started, the error is a
	// *bulkhead.Error of kind Upstream.
	Adapter(ctx context.Context, p *control.Provider) (provider.Adapter, error)
}

// Config holds the settings and dependencies of a Caller. Every field is required.
type Config struct {
	Tenant       bulkhead.TenantID
	TenantConfig *control.TenantConfig // the initial configuration; see Caller.SetTenantConfig
	Accountant   *accounting.Accountant
	Adapters     Adapters
	Upstreams    *upstream.Pool
	ResponseIDs  *ResponseIDCodec
	Log          *zap.Logger

	// MaxBodyBytes is the size of the largest request body that is accepted.
	MaxBodyBytes int64
	// MaxMemoryBytes limits the total size of all buffered requests and responses, although one
	// request at a time may exceed it. Responses recorded for replay may take the same amount again.
	MaxMemoryBytes int64
	// QueueTimeout is the longest time that a request waits for limits or for memory.
	QueueTimeout time.Duration
	// KeepAlive is the interval of keep-alive comments on an idle event stream.
	KeepAlive time.Duration
	// ReportMetrics enables the collection of per-request metrics and traces, which Caller.TakeReport returns.
	ReportMetrics bool
}

// Request is a client's request as the gateway forwarded it.
type Request struct {
	Meta     control.RequestMeta // identifies the request and its sender
	Endpoint bulkhead.Endpoint   // must be one of bulkhead.Endpoints
	Method   string              // HTTP method
	PathID   string              // ID in the URL path: a stored response, a model or an Azure deployment
	Query    string              // encoded URL query; used only for stored responses
	Header   map[string]string   // the headers that provider.ClientHeaders lists

	ContentType   string
	ContentLength int64     // size of Body in bytes; negative if unknown
	Body          io.Reader // JSON or a multipart form; read only after the key has been checked

	// User is the end user to whom usage is attributed: the x-bulkhead-user header, or else the signed-in user in
	// Meta.
	User           string
	Feature        string // the x-bulkhead-feature header, which attributes usage to a feature of the client
	IdempotencyKey string // only the first request with this key is charged; may be empty
	RetryCount     int    // number of earlier tries, as reported by the client's SDK

	TraceParent  string               // the client's W3C traceparent header
	TraceState   string               // the client's W3C tracestate header
	GatewayTrace control.TraceContext // the gateway's span; zero if the request is not traced
}

// ResponseWriter receives the response to a Request. Its methods are never called concurrently.
type ResponseWriter interface {
	// WriteHeader sends the HTTP status and headers. It is called once, before the first Write.
	WriteHeader(status int, header http.Header)
	// Write sends a whole unary response, a large part of it, or complete events of a stream. An
	// error means that the client has disconnected.
	Write(b []byte) (int, error)
}

// Caller serves the model requests of one tenant: it enforces limits, calls providers and records usage. It
// is safe for concurrent use.
type Caller struct {
	cfg      Config
	pipeline []stage

	policies               *policy.Store
	router                 *routing.Router
	tokenEstimator         *tokens.Estimator
	inflight               inflightRequests
	memory                 memoryPool
	responseRecorderBudget recorderMemoryBudget
	gpuUsage               gpuUsage
	reporter               telemetryReporter

	statusChanged chan struct{}
	// limitUtilizationPercent is the highest utilization, in percent, among the limits that
	// applied to the latest request.
	limitUtilizationPercent atomic.Int64
	draining                atomic.Bool
}

// New returns a Caller that is ready for requests.
func New(cfg Config) *Caller {
	c := &Caller{
		cfg:                    cfg,
		policies:               policy.NewStore(cfg.TenantConfig),
		tokenEstimator:         tokens.NewEstimator(),
		memory:                 memoryPool{limitBytes: cfg.MaxMemoryBytes},
		responseRecorderBudget: recorderMemoryBudget{limitBytes: cfg.MaxMemoryBytes},
		statusChanged:          make(chan struct{}, 1),
	}
	c.router = routing.NewRouter(c.notifyStatusChanged)
	c.pipeline = newPipeline()
	return c
}

// Do makes one metered call and writes the response, or an error in the format of the client's
// API, to w. ctx must end when the client disconnects, which cancels the call.
//
// Do returns false if the response is truncated and no error in it says so. The caller must then
// abort the connection.
func (c *Caller) Do(ctx context.Context, in Request, w ResponseWriter) (complete bool) {
	req := c.newRequest(ctx, in, w)
	defer req.finish()

	if err := req.run(c.pipeline); err != nil {
		req.refuse(err)
	}
	if req.key != nil {
		c.updateLimitUtilization(req.limitScope())
	}
	return !req.out.truncated
}

// updateLimitUtilization signals a status change if the most utilized limit of scope has moved by at
// least one percentage point.
func (c *Caller) updateLimitUtilization(scope limits.Scope) {
	mostUtilized := c.cfg.Accountant.LimitSummary(scope).MostUtilized
	percent := int64(100 * mostUtilized.Utilization())
	if c.limitUtilizationPercent.Swap(percent) != percent {
		c.notifyStatusChanged()
	}
}

// SetTenantConfig applies a newer configuration to all requests that start later. Running requests
// continue under the old configuration, with two exceptions: a request whose key is no longer valid
// ends with the code key_revoked, and a request to a deleted provider is interrupted, because the
// supervisor's egress broker shuts down its connection.
func (c *Caller) SetTenantConfig(config *control.TenantConfig) {
	c.policies.Set(config)
	c.inflight.revalidateAll(c.policies.View())

	providers := make(map[string]bool, len(config.Providers))
	for _, p := range config.Providers {
		providers[p.Name] = true
	}
	c.cfg.Upstreams.Retain(providers)
	c.router.SetTenantConfig(config)
}

// Status returns the circuit breaker states of the tenant's upstream models, and its most utilized limit.
func (c *Caller) Status() control.Status {
	status := control.Status{Targets: c.router.Status()}
	if all := c.cfg.Accountant.ListLimits(limits.Scope{}); len(all) > 0 {
		status.MostUtilized = &all[0]
	}
	return status
}

// StatusChanged returns a channel that receives a value when Status or TakeReport has new data.
// Changes are coalesced while a value is pending.
func (c *Caller) StatusChanged() <-chan struct{} { return c.statusChanged }

func (c *Caller) notifyStatusChanged() {
	select {
	case c.statusChanged <- struct{}{}:
	default:
	}
}

// Drain makes the Caller reject new requests with a retryable error. Running requests continue.
func (c *Caller) Drain() { c.draining.Store(true) }

// CancelAll ends all running requests as if their clients had disconnected. This includes requests
// with an idempotency key, which normally survive a disconnect.
func (c *Caller) CancelAll() { c.inflight.cancelAll(errDisconnected) }
