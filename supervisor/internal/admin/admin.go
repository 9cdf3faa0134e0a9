package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.uber.org/zap"
)

// Cluster is the replicated state. Methods may be called concurrently.
type Cluster interface {
	// ProposeID applies a command once per id and answers the state machine's
	// result; see cluster.Node.
	ProposeID(ctx context.Context, id string, cmd command.Command) (any, error)
	// State returns the applied state.
	State() *state.State
	// Healthy returns why this node cannot serve, nil if it can.
	Healthy() error
}

// DataPlane tells when the data plane of this node acts on a change of the state.
type DataPlane interface {
	// Await returns nil once the look-up table mirrors the state and no worker of the
	// tenant enforces a policy older than rev (see state.Tenant.Rev). If it returns an
	// error, a worker may still enforce an older policy. It returns when ctx ends at the
	// latest.
	Await(ctx context.Context, tenant bulkhead.TenantID, rev uint64) error
}

// Vault holds the key pair to which providers' credentials are sealed.
type Vault interface {
	PublicKey() []byte
	// Open decrypts sealed. It fails unless context is the one used for sealing.
	Open(context string, sealed []byte) ([]byte, error)
}

// Workers connects to the query sockets of the tenants' workers.
type Workers interface {
	// Query returns an HTTP client whose requests reach the tenant's worker, whatever
	// host name they use, and a function that releases the worker. It starts the worker
	// if needed.
	Query(ctx context.Context, tenant bulkhead.TenantID) (*http.Client, func(), error)
}

// Usage reports sums from the ledger.
type Usage interface {
	Report(q ledger.Query) ([]ledger.Row, error)
	Explain(q ledger.Query) ([]ledger.CostDriver, error)
}

// Config configures an API. The fields before Log are required.
type Config struct {
	Token   Token
	Node    string // node id
	Version string
	Plugins BlobStore // binaries of adapters, without owners
	Weights BlobStore // files of language models; owners are folders as package weights names them
	Cluster Cluster
	Effects DataPlane
	Vault   Vault
	Workers Workers
	Usage   Usage
	Flush   func() // returns when the ledger has the requests that were answered; nil = it always has
	// Statements has the closed months.
	Statements Statements
	Receipts   *proof.Prover
	Watch      Alerter
	Trail      AuditRecorder
	// TryPlugin returns an error if a plugin with this name and digest cannot run on this node.
	TryPlugin func(name, digest string, binary *os.File) error
	Log       *zap.Logger
	// Audit is this node's copy of the audit trail. nil = it keeps none.
	Audit AuditStore
	// People identifies people by their tokens. nil = only the admin token is accepted.
	People Authenticator
	// TokenReadsContent lets callers with the admin token read tenants' logs without a
	// grant. Set it only while no identity provider is configured: tenants have no
	// owners then who could create a grant.
	TokenReadsContent bool
	// SignIn tells the command line how people sign in.
	SignIn wire.SignIn
	// Refused is called with the client's address for every request without a valid
	// credential. It must not block. nil = it is not called.
	Refused func(addr netip.Addr)
	// Metrics registers the API's counters. nil = they are not registered.
	Metrics prometheus.Registerer
	// Erasures exports tenants and verifies certificates. nil = this node does neither.
	Erasures Exporter
	// Fleet administers the cluster. nil = this node is not a member of a cluster.
	Fleet Membership
	// Resting returns the targets that rest on this node; see wire.NodeStatus. Only a node
	// without a Fleet needs it.
	Resting func() []string
	// Failing returns the tenants whose workers do not start, likewise.
	Failing func() []wire.Unassigned
	// Worker describes a tenant's worker without starting it. nil = this node runs none.
	Worker func(ctx context.Context, tenant bulkhead.TenantID) (wire.Worker, error)
	// ConsoleLink returns a link whose session acts with the bearer token of the person who.
	// nil = this node has no console.
	ConsoleLink func(who, bearer string) wire.ConsoleLink
	// Models tells how hosted models are. nil = this node hosts none.
	Models Models
	// Everywhere waits for the other nodes. nil = there are none.
	Everywhere Propagation
	// Snapshots saves and restores backups of the state. nil = this node does neither.
	Snapshots Snapshots
	// Rekey seals every secret of the state with the first key of the nodes' key files. nil =
	// this node does not.
	Rekey func(ctx context.Context) (wire.Rekeyed, error)
	// Shares saves and restores key shares. nil = this node keeps none.
	Shares KeyShares
}

// API serves the admin routes. Its methods may be called concurrently.
type API struct {
	cfg   Config
	mux   *http.ServeMux
	huma  huma.API
	rules map[string]access.Rule // by operation id
	open  map[string]bool        // patterns ("METHOD PATH") of the routes that need no credential
	lost  prometheus.Counter     // outcomes that were not recorded
	// unruled lists the operations without a rule in package access; New fails if there
	// are any.
	unruled []string
}

var _ http.Handler = (*API)(nil)

// New returns an API with all routes registered. It fails if a required field of cfg is
// missing or an operation has no rule in package access.
func New(cfg Config) (*API, error) {
	if cfg.Token.empty() {
		return nil, errors.New("admin: no token")
	}
	if cfg.Cluster == nil || cfg.Effects == nil || cfg.Vault == nil || cfg.Workers == nil || cfg.Usage == nil || cfg.Statements == nil || cfg.Receipts == nil || cfg.Watch == nil || cfg.Trail == nil || cfg.Plugins == nil || cfg.Weights == nil {
		return nil, errors.New("admin: cluster, effects, vault, workers, usage, trail, plugins and weights are required")
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	if cfg.Everywhere == nil {
		cfg.Everywhere = alone{}
	}
	a := &API{cfg: cfg, mux: http.NewServeMux(), rules: map[string]access.Rule{}, open: map[string]bool{}}
	for _, r := range access.Table() {
		a.rules[r.Action] = r
	}
	a.lost = promauto.With(cfg.Metrics).NewCounter(prometheus.CounterOpts{
		Name: "bulkhead_admin_outcomes_unrecorded_total", Help: "Changes that were made and whose outcome is missing in the audit trail.",
	})
	doc := huma.DefaultConfig("Bulkhead admin API", cfg.Version)
	doc.DocsPath, doc.SchemasPath, doc.CreateHooks = "", "", nil
	doc.Components.Schemas.RegisterTypeAlias(reflect.TypeFor[manifest.Object](), manifest.JSONForm())
	doc.RejectUnknownQueryParameters = true
	doc.Transformers = append(doc.Transformers, withoutValues)
	doc.Components.SecuritySchemes = map[string]*huma.SecurityScheme{"token": {Type: "http", Scheme: "bearer"}}
	doc.Security = []map[string][]string{{"token": {}}}
	a.huma = humago.New(a.mux, doc)
	a.routes()
	if len(a.unruled) > 0 {
		return nil, fmt.Errorf("admin: nothing says who may do %s (see package access)", strings.Join(a.unruled, ", "))
	}
	return a, nil
}

func (a *API) routes() {
	a.objectRoutes()
	a.keyRoutes()
	a.tenantRoutes()
	a.pluginRoutes()
	a.weightRoutes()
	a.reportRoutes()
	a.clusterRoutes()
	a.sliceRoutes()
	a.statementRoutes()
	a.receiptRoutes()
	a.alertRoutes()
	a.snapshotRoutes()
	a.erasureRoutes()
	a.shareRoutes()
	a.accessRoutes()
	a.grantRoutes()
	a.auditRoutes()
	a.modelRoutes()
	a.overviewRoutes()
}

// OpenAPI returns the OpenAPI 3.1 document as JSON.
func (a *API) OpenAPI() ([]byte, error) {
	doc, err := a.huma.OpenAPI().MarshalJSON()
	if err != nil {
		return nil, fmt.Errorf("encode OpenAPI document: %w", err)
	}
	return doc, nil
}

// ServeHTTP authenticates the request, then routes it. The OpenAPI document needs no
// credential: it is the same for every installation.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'") // names and labels are other people's text
	if r.URL.Path == "/openapi.json" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		a.mux.ServeHTTP(w, r)
		return
	}
	_, pattern := a.mux.Handler(r)
	by := access.Principal{Method: access.Anonymous}
	if !a.open[pattern] {
		var ok bool
		if by, ok = a.identify(w, r); !ok {
			return
		}
	}
	if pattern == "" || !strings.HasPrefix(r.URL.Path, "/admin/v1/") {
		a.unrouted(w, r)
		return
	}
	if r, ok := a.enter(w, r, by); ok {
		a.mux.ServeHTTP(w, r)
	}
}

// unrouted answers 404 or 405 in the API's own error form.
func (a *API) unrouted(w http.ResponseWriter, r *http.Request) {
	probe := &headProbe{header: http.Header{}}
	if strings.HasPrefix(r.URL.Path, "/admin/v1/") {
		h, _ := a.mux.Handler(r)
		h.ServeHTTP(probe, r)
	}
	if probe.status == http.StatusMethodNotAllowed {
		w.Header().Set("Allow", probe.header.Get("Allow"))
		writeProblem(w, http.StatusMethodNotAllowed, "want "+probe.header.Get("Allow"))
		return
	}
	writeProblem(w, http.StatusNotFound, "there is no such route")
}

// headProbe is a ResponseWriter that keeps the status and header and drops the body.
type headProbe struct {
	header http.Header
	status int
}

func (p *headProbe) Header() http.Header         { return p.header }
func (p *headProbe) Write(b []byte) (int, error) { return len(b), nil }
func (p *headProbe) WriteHeader(status int)      { p.status = status }
