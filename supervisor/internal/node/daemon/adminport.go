package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"
)

// openAdminPort listens on the admin port. Run starts the server for it.
func (n *Node) openAdminPort() error {
	var err error
	n.adminListener, err = listen("admin.listen", n.cfg.Admin.Listen)
	if err != nil {
		return err
	}
	n.onClose(func() { n.adminListener.Close() })
	return nil
}

// AdminAddr returns the address of the admin port.
func (n *Node) AdminAddr() net.Addr { return n.adminListener.Addr() }

// AdminToken returns the node's admin token, and creates it if there is none.
func (n *Node) AdminToken() (string, error) {
	return ReadAdminToken(member.AdminTokenFile(n.cfg))
}

// ReadAdminToken returns the admin token in a file. It creates the file if that is missing.
func ReadAdminToken(path string) (string, error) {
	if _, err := authz.OpenToken(path); err != nil {
		return "", err
	}
	return wire.ReadToken(path)
}

// newAdminServer returns the server of the admin port, for the admin API, the console, metrics and
// health checks.
func (n *Node) newAdminServer() (*http.Server, error) {
	api, err := n.newAdminAPI()
	if err != nil {
		return nil, err
	}
	consoleHandler, err := n.newConsole(api)
	if err != nil {
		return nil, err
	}
	metrics := promhttp.HandlerFor(n.telemetry, promhttp.HandlerOpts{EnableOpenMetrics: true})
	if file := n.cfg.Telemetry.TokenFile; file != "" {
		token, err := authz.OpenToken(file)
		if err != nil {
			return nil, fmt.Errorf("open telemetry.token_file: %w", err)
		}
		metrics = token.Protect(metrics)
	}

	mux := http.NewServeMux()
	mux.Handle("/", api)
	mux.Handle("/console/", consoleHandler)
	mux.Handle("GET /{$}", http.RedirectHandler("/console/", http.StatusSeeOther))
	mux.Handle("GET /metrics", metrics)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", n.handleReadyz)
	return &http.Server{
		Handler:           mux,
		TLSConfig:         n.certs.serverConfig(),
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    32 << 10,
		ErrorLog:          zap.NewStdLog(n.log.Named("admin")),
	}, nil
}

// newAdminAPI returns the handler of the admin API.
func (n *Node) newAdminAPI() (http.Handler, error) {
	token, err := authz.OpenToken(member.AdminTokenFile(n.cfg))
	if err != nil {
		return nil, err
	}
	return admin.New(admin.Config{
		Node:       n.cfg.NodeID,
		Version:    n.version,
		Log:        n.log.Named("admin"),
		AuditStore: n.audit.store,

		InferenceAddr: n.DataAddr().String(),

		Auth: authz.Config{
			Token:             token,
			TokenReadsContent: n.cfg.Access.TokenReadsContent(),
			Users:             n.adminAuthenticator(),
			Recorder:          n.audit.recorder,
			OnAuthFailure:     n.authFailureCounter("admin"),
			TrustedProxies:    n.cfg.Balancer.Addresses,
			Metrics:           n.metrics,
		},
		Sessions: admin.SessionConfig{
			SignIn:         signInOptions(n.cfg.Access),
			NewConsoleLink: n.sessions.NewLink,
		},
		State: admin.StateConfig{
			Cluster:     n.cluster,
			DataPlane:   localDataPlane{n.tenants},
			Propagation: n.router,
			Vault:       n.secretBox,
		},
		Cluster: admin.ClusterConfig{
			Membership: n.newClusterAdmin(),
			Snapshots:  snapshotAdmin{n},
			Shares:     n.keyShares.ring,
			Rekey:      n.rekey,
		},
		Workloads: admin.WorkloadConfig{
			Workers:      n.router,
			Models:       hostedModels{n},
			Exporter:     n.erasure.exporter,
			WorkerStatus: n.workerStatus,
		},
		Billing: admin.BillingConfig{
			Usage:       flushingLedger{n},
			Statements:  n.usageArchive,
			Receipts:    n.receiptProver,
			Alerter:     n.alerts,
			FlushLedger: func() { n.flushUsage(nil) },
		},
		Uploads: admin.UploadConfig{
			Plugins:     n.blobs.plugins,
			Weights:     n.blobs.weights,
			CheckPlugin: n.spawner.CheckPlugin,
		},
	})
}

// handleReadyz responds with 503 and the reason if the node is not ready.
func (n *Node) handleReadyz(w http.ResponseWriter, _ *http.Request) {
	if err := n.checkReady(); err != nil {
		http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}

// serveAdmin runs server on listener. It returns nil when the server is closed.
func serveAdmin(server *http.Server, listener net.Listener) error {
	var err error
	if server.TLSConfig != nil {
		err = server.ServeTLS(listener, "", "")
	} else {
		err = server.Serve(listener)
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve the admin port: %w", err)
}

// localDataPlane implements admin.DataPlane. It waits only for workers to apply a change, because the table of API
// keys is updated before a command returns; see cluster.Config.OnApply.
type localDataPlane struct{ tenants *tenants.Manager }

// Await implements admin.DataPlane.
func (d localDataPlane) Await(ctx context.Context, tenant bulkhead.TenantID, rev uint64) error {
	return d.tenants.WaitConfig(ctx, tenant, rev)
}
