package admin

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"go.uber.org/zap"
)

// basePath is the prefix of the paths of all operations.
const basePath = "/admin/v1"

// API is the HTTP handler of the admin API. It is safe for concurrent use.
type API struct {
	mux   *http.ServeMux
	huma  huma.API
	guard *authz.Guard
}

var _ http.Handler = (*API)(nil)

// New returns an API with all operations registered. It fails if a required dependency is missing or
// an operation has no rule in package access.
func New(cfg Config) (*API, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("admin: %w", err)
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}

	common := &handlerBase{cluster: cfg.State.Cluster, dataPlane: cfg.State.DataPlane, propagation: cfg.State.Propagation, log: cfg.Log}
	guard, err := authz.NewGuard(cfg.Auth, authz.Node{
		ID:   cfg.Node,
		Log:  cfg.Log,
		View: common.stateSnapshot,
		NoLeaderMessage: func(ctx context.Context) string {
			status, err := cfg.Cluster.Membership.Status(ctx)
			if err != nil {
				return ""
			}
			return status.NoLeaderMessage()
		},
	})
	if err != nil {
		return nil, fmt.Errorf("admin: %w", err)
	}

	api := &API{mux: http.NewServeMux(), guard: guard}
	api.huma = humago.New(api.mux, humaConfig(cfg.Version))
	api.registerHandlers(&cfg, common)
	if err := guard.CheckRules(); err != nil {
		return nil, fmt.Errorf("admin: %w", err)
	}
	return api, nil
}

// registerHandlers builds each group of handlers from the dependencies that it uses, and registers
// its operations.
func (a *API) registerHandlers(cfg *Config, common *handlerBase) {
	membership := cfg.Cluster.Membership
	workers := cfg.Workloads.Workers
	usage := cfg.Billing.Usage

	groups := []interface{ register(*API) }{
		&sessionHandlers{signIn: cfg.Sessions.SignIn, newConsoleLink: cfg.Sessions.NewConsoleLink},
		&objectHandlers{handlerBase: common, vault: cfg.State.Vault},
		&keyHandlers{handlerBase: common, usage: usage},
		&unusedResourceHandlers{handlerBase: common},
		&grantHandlers{handlerBase: common},
		&tenantHandlers{handlerBase: common, membership: membership, workerStatus: cfg.Workloads.WorkerStatus},
		&erasureHandlers{handlerBase: common, exporter: cfg.Workloads.Exporter},
		&usageHandlers{handlerBase: common, usage: usage, workers: workers},
		&requestLogHandlers{handlerBase: common, workers: workers, flushLedger: cfg.Billing.FlushLedger},
		&billingHandlers{
			handlerBase:   common,
			usage:         usage,
			statements:    cfg.Billing.Statements,
			receiptProver: cfg.Billing.Receipts,
			workers:       workers,
		},
		&alertHandlers{handlerBase: common, alerter: cfg.Billing.Alerter},
		&auditHandlers{handlerBase: common, store: cfg.AuditStore},
		&clusterHandlers{
			handlerBase:   common,
			membership:    membership,
			nodeID:        cfg.Node,
			version:       cfg.Version,
			inferenceAddr: cfg.InferenceAddr,
		},
		&backupHandlers{
			handlerBase:      common,
			snapshots:        cfg.Cluster.Snapshots,
			tenantKeyShares:  cfg.Cluster.Shares,
			reencryptSecrets: cfg.Cluster.Rekey,
		},
		&pluginHandlers{handlerBase: common, store: cfg.Uploads.Plugins, checkPlugin: cfg.Uploads.CheckPlugin},
		&gpuSliceHandlers{handlerBase: common, membership: membership},
		&availableModelHandlers{handlerBase: common},
		&modelHandlers{handlerBase: common, models: cfg.Workloads.Models, weightStore: cfg.Uploads.Weights},
	}
	for _, group := range groups {
		group.register(a)
	}
}

// humaConfig returns the settings of the framework that decodes requests and generates the OpenAPI
// document.
func humaConfig(version string) huma.Config {
	cfg := huma.DefaultConfig("Bulkhead admin API", version)
	cfg.Info.Description = apiDescription
	cfg.Tags = openAPITags()
	cfg.DocsPath = ""
	cfg.SchemasPath = ""
	cfg.CreateHooks = nil // The default hook adds $schema links to responses.
	cfg.RejectUnknownQueryParameters = true
	cfg.Transformers = append(cfg.Transformers, problem.RedactValues)
	cfg.Components.Schemas.RegisterTypeAlias(reflect.TypeFor[manifest.Object](), reflect.TypeFor[manifestSchema]())
	documentErrorCode(cfg.Components.Schemas)
	cfg.Components.SecuritySchemes = map[string]*huma.SecurityScheme{"token": {Type: "http", Scheme: "bearer"}}
	cfg.Security = []map[string][]string{{"token": {}}}
	return cfg
}

// OpenAPI returns the OpenAPI 3.1 document as JSON.
func (a *API) OpenAPI() ([]byte, error) {
	doc, err := a.huma.OpenAPI().MarshalJSON()
	if err != nil {
		return nil, fmt.Errorf("encode OpenAPI document: %w", err)
	}
	return doc, nil
}

// ServeHTTP authenticates the request and then routes it. The OpenAPI document needs no credential,
// because it is the same for every installation.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'") // Responses contain user-supplied text.

	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	if isRead && r.URL.Path == "/openapi.json" {
		a.mux.ServeHTTP(w, r)
		return
	}

	handler, pattern := a.mux.Handler(r)
	r, ok := a.guard.Authenticate(w, r, pattern)
	if !ok {
		return
	}

	switch {
	case !strings.HasPrefix(r.URL.Path, basePath+"/"):
		problem.Write(w, http.StatusNotFound, noSuchRouteMessage)
	case pattern == "":
		writeUnmatchedRoute(w, r, handler)
	default:
		a.mux.ServeHTTP(w, r)
	}
}

// noSuchRouteMessage is the detail of the 404 response for a path that no operation has.
const noSuchRouteMessage = "the admin API has no operation with this path; see /openapi.json"

// writeUnmatchedRoute responds with 404 or 405 as a problem document. It runs fallback, the ServeMux's own
// plain-text error handler, to find out which of the two applies.
func writeUnmatchedRoute(w http.ResponseWriter, r *http.Request, fallback http.Handler) {
	recorder := &headerRecorder{header: http.Header{}}
	fallback.ServeHTTP(recorder, r)
	if recorder.status != http.StatusMethodNotAllowed {
		problem.Write(w, http.StatusNotFound, noSuchRouteMessage)
		return
	}

	allowed := recorder.header.Get("Allow")
	w.Header().Set("Allow", allowed)
	problem.Write(w, http.StatusMethodNotAllowed, "the allowed methods are "+allowed)
}

// headerRecorder is a ResponseWriter that keeps the status and headers and discards the body.
type headerRecorder struct {
	header http.Header
	status int
}

func (r *headerRecorder) Header() http.Header         { return r.header }
func (r *headerRecorder) Write(b []byte) (int, error) { return len(b), nil }
func (r *headerRecorder) WriteHeader(status int)      { r.status = status }
