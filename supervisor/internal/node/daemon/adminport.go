package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"
)

// effects implements admin.DataPlane. It waits for workers only: the look-up table is
// updated before a command returns (cluster.Config.OnApply).
type effects struct{ manager *tenants.Manager }

func (e effects) Await(ctx context.Context, tenant bulkhead.TenantID, rev uint64) error {
	return e.manager.WaitConfig(ctx, tenant, rev)
}

// newAdmin returns the server of the admin port. It serves the admin API, the console,
// metrics and health checks.
func (n *Node) newAdmin() (*http.Server, error) {
	token, err := admin.OpenToken(n.tokenFile())
	if err != nil {
		return nil, err
	}
	api, err := admin.New(admin.Config{
		Token: token, Node: n.cfg.NodeID, Version: n.version, Plugins: n.stocks.plugins, Weights: n.stocks.weights,
		Cluster: n.cluster, Effects: effects{n.manager}, Vault: n.box, Workers: n.router, Usage: freshUsage{n}, Flush: freshUsage{n}.flush, Statements: n.archive, Receipts: n.prover, Watch: n.watch,
		Fleet: n.fleet(), Everywhere: n.everywhere(), Snapshots: &backups{n}, Rekey: n.rekey, Log: n.log.Named("admin"),
		People: n.adminPeople(), SignIn: signIn(n.cfg.Access), TokenReadsContent: n.cfg.Access.TokenReadsContent(),
		Trail: n.trail.recorder, Audit: n.trail.store, Refused: n.refused("admin"), Metrics: n.metrics,
		Erasures: n.ending.exporter, Shares: n.shares.ring, Resting: n.resting, Failing: n.failing, Models: hosting{n}, TryPlugin: n.spawner.CheckPlugin,
		Worker: n.workerOf, ConsoleLink: n.sessions.NewLink,
	})
	if err != nil {
		return nil, err
	}
	pages, err := n.newConsole(api)
	if err != nil {
		return nil, err
	}
	metrics := promhttp.HandlerFor(n.observer, promhttp.HandlerOpts{EnableOpenMetrics: true})
	if file := n.cfg.Telemetry.TokenFile; file != "" {
		scraper, err := admin.OpenToken(file)
		if err != nil {
			return nil, fmt.Errorf("open telemetry.token_file: %w", err)
		}
		metrics = scraper.Protect(metrics)
	}
	mux := http.NewServeMux()
	mux.Handle("/console/", pages)
	mux.Handle("GET /{$}", http.RedirectHandler("/console/", http.StatusSeeOther))
	mux.Handle("/", api)
	mux.Handle("GET /metrics", metrics)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := n.available(); err != nil {
			http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	return &http.Server{
		Handler: mux, TLSConfig: n.tls.config(), ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute,
		MaxHeaderBytes: 32 << 10, ErrorLog: zap.NewStdLog(n.log.Named("admin")),
	}, nil
}

// tokenFile returns the path of the file with the admin token.
func (n *Node) tokenFile() string {
	if f := n.cfg.Admin.TokenFile; f != "" {
		return f
	}
	return filepath.Join(n.cfg.DataDir, "admin.token")
}

func serveAdmin(s *http.Server, l net.Listener) error {
	var err error
	if s.TLSConfig != nil {
		err = s.ServeTLS(l, "", "")
	} else {
		err = s.Serve(l)
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve the admin port: %w", err)
}

// tenantMetrics exports metrics of every tenant's worker. It has one set of series per
// tenant that was used since the node started.
type tenantMetrics struct {
	manager interface{ Statuses() []tenants.Status }
	loads   func() []gpuslice.Load
	crowded func() []bulkhead.TenantID // see state.View.Crowded
}

// resting returns the targets that rest on this node; see wire.NodeStatus.
func (n *Node) resting() (names []string) {
	for _, s := range n.manager.Statuses() {
		for _, target := range s.TargetsInCooldown() {
			names = append(names, string(s.Tenant)+"/"+target)
		}
	}
	return names
}

// failing returns the tenants whose workers do not start on this node.
func (n *Node) failing() (list []wire.Unassigned) {
	for _, s := range n.manager.Statuses() {
		if why := s.FailureReason(); why != "" {
			list = append(list, wire.Unassigned{Tenant: s.Tenant, Reason: "its worker does not start: " + why})
		}
	}
	view := n.view()
	for _, id := range view.Tenants() {
		t, _ := view.Tenant(id)
		if why, damaged := n.damaged.Load(t.LogID()); damaged {
			list = append(list, wire.Unassigned{Tenant: id, Reason: "log_damaged: " + why.(error).Error()})
		}
	}
	return list
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("bulkhead_"+name, help, labels, nil)
}

// Describe implements prometheus.Collector: the set of series is not fixed.
func (*tenantMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *tenantMetrics) Collect(out chan<- prometheus.Metric) {
	for _, l := range m.loads() {
		gauge := func(name, help string, v float64) {
			if v >= 0 { // else the hardware does not tell
				out <- prometheus.MustNewConstMetric(describe(name, help, "tenant", "claim"), prometheus.GaugeValue, v, l.Tenant, l.Claim)
			}
		}
		gauge("slice_gpu_memory_bytes", "GPU memory that the claim's model server uses.", float64(l.MemoryBytes))
		gauge("slice_gpu_busy_ratio", "Share of the time in which the claim's GPU slice computes.", l.Busy)
	}
	for _, t := range m.crowded() {
		out <- prometheus.MustNewConstMetric(describe("usage_crowded", "1 if the tenant's usage has more names today than the bill can tell apart.", "tenant"),
			prometheus.GaugeValue, 1, string(t))
	}
	for _, s := range m.manager.Statuses() {
		t := string(s.Tenant)
		gauge := func(name, help string, v float64) {
			out <- prometheus.MustNewConstMetric(describe(name, help, "tenant"), prometheus.GaugeValue, v, t)
		}
		counter := func(name, help string, v uint64) {
			out <- prometheus.MustNewConstMetric(describe(name, help, "tenant"), prometheus.CounterValue, float64(v), t)
		}
		out <- prometheus.MustNewConstMetric(describe("worker_state", "1 for the state the tenant's worker is in.", "tenant", "state"),
			prometheus.GaugeValue, 1, t, string(s.State))
		gauge("worker_leases", "Requests that hold the tenant's worker awake.", float64(s.Leases))
		gauge("limit_used_ratio", "Used and reserved part of the limit of which the tenant has the least left, 0 to 1.", s.LimitUsedRatio)
		gauge("egress_open", "Upstream connections that the worker holds.", float64(s.Egress.Open))
		counter("worker_starts_total", "Starts of the tenant's worker.", s.Counts.Starts)
		counter("worker_start_failures_total", "Starts that never served.", s.Counts.StartFailures)
		counter("worker_crashes_total", "Workers that ended unasked.", s.Counts.Crashes)
		counter("egress_dials_total", "Upstream connections handed to the worker.", s.Egress.Dials)
		counter("egress_denied_total", "Dials refused by allow-list or address.", s.Egress.Denied)
		for profile, held := range s.Held {
			out <- prometheus.MustNewConstMetric(describe("slice_held_seconds_total", "Time for which the tenant held slices, as far as it is on the bill; its rate is how many it holds.",
				"tenant", "profile"), prometheus.CounterValue, held.Seconds(), t, profile)
		}
		for _, p := range s.Targets {
			out <- prometheus.MustNewConstMetric(describe("provider_target_state", "1 for the state of a model of a provider: serving, resting after failures, or probing.",
				"tenant", "provider", "model", "state"), prometheus.GaugeValue, 1, t, p.Provider, p.Model, string(p.State))
			out <- prometheus.MustNewConstMetric(describe("provider_target_failures_total", "Failed attempts at a model of a provider since the tenant's worker started.",
				"tenant", "provider", "model"), prometheus.CounterValue, float64(p.Failures), t, p.Provider, p.Model)
			out <- prometheus.MustNewConstMetric(describe("provider_target_overruns_total", "Answers charged with more than was reserved for a limit, since the tenant's worker started.",
				"tenant", "provider", "model"), prometheus.CounterValue, float64(p.Overruns), t, p.Provider, p.Model)
		}
	}
}
