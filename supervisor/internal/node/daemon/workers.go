package daemon

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// openSpawner starts the spawner. It fails if a required sandbox layer is missing.
func (n *Node) openSpawner() error {
	worker, err := workerBinary()
	if err != nil {
		return err
	}
	n.spawner, err = spawn.Start(spawn.Config{
		WorkerBinary: worker, ScratchDir: filepath.Join(n.cfg.DataDir, "spawn"), Log: n.log.Named("spawner"),
	})
	if err != nil {
		return err
	}
	n.onClose(func() { n.spawner.Close() })
	missing := map[string]string{}
	for _, l := range n.spawner.Layers() {
		if !l.On {
			missing[l.Name] = l.Detail
		}
	}
	var required []string
	for _, name := range n.cfg.Isolation.Required() {
		if why, off := missing[name]; off {
			required = append(required, fmt.Sprintf("%s (%s)", name, why))
		}
	}
	if len(required) > 0 {
		return fmt.Errorf("isolation: the configuration requires layers that this host does not give: %s; see `bulkhead doctor`, or set isolation.mode: best-effort", strings.Join(required, ", "))
	}
	return nil
}

// workerBinary returns the path of bulkhead-worker, which is next to this program.
func workerBinary() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find this program: %w", err)
	}
	return filepath.Join(filepath.Dir(self), "bulkhead-worker"), nil
}

func (n *Node) openTenants() error {
	n.ledger = ledger.NewLedger(n.cluster)
	n.ledger.OnCommit = n.observer.Booked
	box := n.spawner.Sandbox()
	box.Require = n.cfg.Isolation.Required()
	box.OpenFiles = int64(n.cfg.Worker.NoFile)
	roots := &systemRoots{}
	if roots.read() == nil {
		n.log.Warn("found no CA bundle: providers with https cannot be verified")
	}
	w, j := n.cfg.Worker, n.cfg.Journal
	cfg := tenants.Config{
		Node: n.cfg.NodeID, Dir: n.cfg.DataDir, SocketDir: n.runDir, Sandbox: box, CABundle: roots.read,
		MaxWaiting:  n.cfg.Gateway.InFlight, // more cannot come
		IdleTimeout: w.IdleTimeout, DrainTimeout: n.cfg.Gateway.DrainTimeout, Log: n.log.Named("tenants"),
		Egress: wayOut(&n.cfg.Egress), Report: n.observer.Report,
		Hosted: func(ctx context.Context, tenant bulkhead.TenantID, model string) (*os.File, error) {
			return n.models.Connect(ctx, tenant, model)
		},
		Archive: func(ctx context.Context, id bulkhead.TenantID, worker *http.Client) error {
			return n.prover.Archive(ctx, id, worker)
		},
		Tuning: control.Tuning{
			SegmentBytes: int64(j.Segment), MaxJournalBytes: int64(j.Quota), MinFreeBytes: int64(j.MinFree),
			MemoryBytes: int64(w.MemoryMax), MaxBodyBytes: int64(n.cfg.Gateway.MaxBody), QueueLen: w.QueueLen, QueueTimeout: w.QueueTimeout,
			KeepAlive: w.KeepAlive, ReceiptInterval: w.ReceiptInterval, LogLevel: n.cfg.Log.Level, ReportMetrics: true,
		},
	}
	if m := n.member; m != nil {
		cfg.Replication, cfg.Page = &copies{keeper: m.keeper, node: n.cluster}, m.page
	}
	var err error
	n.manager, err = tenants.New(cfg, n.cluster, n.shares.ring, n.spawned(), n.ledger)
	if err != nil {
		return fmt.Errorf("set up tenants: %w", err)
	}
	n.onClose(func() {
		ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Gateway.DrainTimeout)
		defer cancel()
		n.manager.Close(ctx)
	})
	return nil
}

// pluginDir returns the folder of the plugin binaries, which are named by their
// SHA-256.
func pluginDir(data string) string { return filepath.Join(data, "plugins") }

// spawned returns the spawner with the configured resource limits for workers.
func (n *Node) spawned() *tenants.SandboxSpawner {
	w := n.cfg.Worker
	limits := spawn.Limits{
		MemoryBytes: int64(w.MemoryMax), Pids: int64(w.PidsMax), Weight: uint64(w.CPUWeight), CPUPercent: int64(w.CPUQuota),
	}
	return &tenants.SandboxSpawner{
		Spawner: n.spawner, WorkerLimits: limits, OnDigestMismatch: n.trail.forged,
		PluginPath: func(_, digest string) string { return filepath.Join(pluginDir(n.cfg.DataDir), digest) },
	}
}
