// Package call makes metered calls to providers. It is the worker's request path,
// independent of HTTP towards the client; package serve adds that.
//
// A request passes these steps in order: head -> policy -> tags -> scan -> scopes and
// policies -> idempotency key -> route -> translate -> books.Admit (queue, limits,
// durable intent) -> upstream -> meter -> books.Settle (durable receipt) -> last byte.
//
// The package guarantees:
//
//   - nothing is sent to a provider before the request's intent is durable, and the
//     bytes that complete a response are not sent before its receipt is durable;
//   - every request that reaches the worker ends in exactly one receipt with Final set,
//     whatever the client, the provider or the adapter does;
//   - the provider gets the body as the client sent it, except for what its adapter, the
//     route and the limits change;
//   - once a key is revoked by a policy in force, or has expired, its running requests
//     end with an error; their usage is recorded;
//   - an error has the format of the client's API, and its text comes from the
//     gateway's code, never from a provider.
//
// The package does not find out who sent a request: the gateway has done so. It only
// checks again that the key is valid.
package call

import (
	"context"
	"crypto/sha256"
	"errors"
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
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// Adapters finds the adapter of a provider: code linked into the worker, or a plugin
// process that is started on first use.
type Adapters interface {
	// Adapter returns the adapter of p. The error is of kind Upstream if a plugin
	// cannot be started.
	Adapter(ctx context.Context, p *control.Provider) (provider.Adapter, error)
}

// Config holds the settings and dependencies of a Caller; every field is required.
type Config struct {
	Tenant         bulkhead.TenantID
	TenantConfig   *control.TenantConfig
	Accountant     *accounting.Accountant
	Adapters       Adapters
	Upstreams      *upstream.Pool
	ResponseIDs    *ResponseIDCodec
	MaxBodyBytes   int64         // largest request body in bytes
	MaxMemoryBytes int64         // bytes that all bodies and answers may hold together; one request at a time may exceed it. Answers kept for retries may take as much again
	QueueTimeout   time.Duration // longest wait for limits and concurrency
	KeepAlive      time.Duration // interval of keep-alive comments on a silent event stream
	ReportMetrics  bool          // measure requests for Caller.TakeReport
	Log            *zap.Logger
}

// Caller makes the tenant's metered calls. Its methods are safe for concurrent use.
type Caller struct {
	cfg      Config
	current  *policy.Store
	running  *running
	learned  *learned
	health   *health
	work     work
	reporter reporter
	memory   memory
	recorded atomic.Int64 // see recorder
	near     atomic.Int64 // used percent of the last request's nearest limit
	draining atomic.Bool

	documented map[string]bool // fields of requests, see there; read-only
}

// New returns a Caller that is ready for requests.
func New(cfg Config) *Caller {
	return &Caller{
		cfg: cfg, current: policy.NewStore(cfg.TenantConfig), running: newRunning(), learned: newLearned(), health: newHealth(),
		work: work{models: map[string]*worked{}}, memory: memory{limit: cfg.MaxMemoryBytes}, documented: documentedFields(),
	}
}

// SetTenantConfig applies a newer policy to all requests that start later. Running requests
// continue under the old policy, unless their key is no longer valid: those requests
// end with the code key_revoked.
func (c *Caller) SetTenantConfig(p *control.TenantConfig) {
	c.current.Set(p)
	c.running.judge(c.current.View())
	names := make(map[string]bool, len(p.Providers))
	for _, pr := range p.Providers {
		names[pr.Name] = true
	}
	c.cfg.Upstreams.Retain(names)
	c.health.keep(p)
}

// Status returns what the Caller has measured.
func (c *Caller) Status() control.Status {
	s := control.Status{Targets: c.health.status()}
	if all := c.cfg.Accountant.ListLimits(limits.Scope{}); len(all) > 0 {
		s.MostUtilized = &all[0]
	}
	return s
}

// StatusChanged returns a channel that has a value if Status has changed since the last
// value was taken.
func (c *Caller) StatusChanged() <-chan struct{} { return c.health.changed }

// Drain makes the Caller refuse new requests with a retryable error. Running requests
// continue.
func (c *Caller) Drain() { c.draining.Store(true) }

// errClientGone is returned when the client has disconnected.
var errClientGone = errors.New("client went away")

// Request is a request to a provider, with its sender and its tags.
type Request struct {
	Meta           control.RequestMeta  // from the gateway: who sent the request
	Endpoint       bulkhead.Endpoint    // a metered endpoint
	User           string               // tag; empty = the person in Head, if any
	Feature        string               // tag
	TraceParent    string               // value of traceparent; see W3C Trace Context
	TraceState     string               // value of tracestate
	GatewayTrace   control.TraceContext // of the gateway's span; zero = the request is not traced
	RetryCount     int                  // number of the client's retry, as the client says; 0 = its first try
	IdempotencyKey string               // idempotency key: of requests with the same one only the first is charged; empty = none
	Header         map[string]string    // see provider.ClientHeaders
	Method         string               // of HTTP
	PathID         string               // in the path: of a stored response, or the model that an Azure client names; empty = none
	Query          string               // encoded; read for stored responses only
	ContentType    string               // media type of Body
	Body           io.Reader            // JSON or a multipart form; read only after the key is checked
	ContentLength  int64                // of Body in bytes; negative = unknown
}

// ResponseWriter receives the response to a Request. Do never calls it concurrently.
type ResponseWriter interface {
	// WriteHeader is called once, before the first Write, with the HTTP status and headers of
	// the response.
	WriteHeader(status int, header http.Header)
	// Write sends a plain response, whole or in large parts, or whole events of a stream.
	// An error means that the client has disconnected.
	Write(b []byte) (int, error)
}

// Do makes one metered call and sends the response, or an error in the format of the
// client's API, to out. It returns false if the response is incomplete and out has got
// no error that says so. ctx must end when the client disconnects; this cancels the
// call.
func (c *Caller) Do(ctx context.Context, r Request, out ResponseWriter) (whole bool) {
	q := c.request(ctx, r, out)
	if q.step("prepare", nil); c.cfg.ReportMetrics {
		defer q.report()
	}
	defer q.memory.keep(0)
	defer q.survive(&whole)
	if err := q.serve(); err != nil {
		q.refuse(err)
	}
	if q.key != nil {
		near := c.cfg.Accountant.LimitSummary(limits.Scope{Project: q.key.Project, Env: q.key.Env, Account: q.key.Account, Key: q.key.ID}).MostUtilized
		if percent := int64(100 * near.Utilization()); c.near.Swap(percent) != percent {
			c.health.news()
		}
	}
	return !q.broken
}

// Model is a model as clients name it.
type Model struct {
	Name          string
	ContextWindow int64 // tokens that each of its targets takes; 0 = unknown
}

// Models returns the models that the sender of r may call, sorted by name. It costs nothing,
// so it is not metered and leaves no receipt.
func (c *Caller) Models(ctx context.Context, r Request) ([]Model, error) {
	q := c.request(ctx, r, nil)
	if err := q.identify(); err != nil {
		return nil, err
	}
	if err := q.view.CheckSender(q.key, q.in.Feature, q.in.User); err != nil {
		return nil, err
	}
	var out []Model
	for _, name := range q.view.Models(q.key) {
		m := Model{Name: name}
		for i, t := range q.view.Config.Routes[name].Targets {
			if i == 0 || t.Context < m.ContextWindow {
				m.ContextWindow = t.Context
			}
		}
		out = append(out, m)
	}
	return out, nil
}

func (c *Caller) request(ctx context.Context, r Request, out ResponseWriter) *request {
	start := time.Now()
	if r.User == "" && r.Meta.User != nil {
		r.User = r.Meta.User.Owner // only services need the tag, to name the user for whom they send the request
	}
	q := &request{
		h: c, memory: share{of: &c.memory}, ctx: ctx, in: r, out: out, header: http.Header{}, start: start, head: r.Meta, endpoint: r.Endpoint, steps: make([]step, 0, 7),
		line: receipt.Receipt{
			Tenant: c.cfg.Tenant, Request: r.Meta.Request, StartedAt: start.UnixMilli(), Endpoint: string(r.Endpoint),
			User: r.User, Feature: r.Feature, Salt: receipt.NewSalt(),
		},
	}
	q.header["X-Bulkhead-Receipt"] = []string{string(c.cfg.Tenant) + "/" + string(r.Meta.Request)}
	q.hashed = &hashed{ResponseWriter: out, sum: sha256.New()}
	q.out = q.hashed
	q.responses = r.Endpoint.CoveredBy([]string{string(bulkhead.Responses)})
	q.details.Retry = r.RetryCount
	q.details.Trace = control.ParseTraceContext(r.TraceParent).Trace
	if r.Meta.Client.IsValid() {
		q.details.Client = r.Meta.Client.String()
	}
	if spec := bulkhead.FindEndpoint(string(r.Endpoint)); spec != nil {
		q.shape, q.spec = spec.Format, spec
	}
	return q
}
