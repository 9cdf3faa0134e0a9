package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// spawnScratchDir is the subdirectory of the data directory in which the spawner tests sandboxes.
const spawnScratchDir = "spawn"

// openSpawner starts the spawner. It fails if a required sandbox layer is missing.
func (n *Node) openSpawner() error {
	workerBinary, err := tenants.WorkerBinary()
	if err != nil {
		return err
	}
	n.spawner, err = spawn.Start(spawn.Config{
		WorkerBinary: workerBinary,
		ScratchDir:   filepath.Join(n.cfg.DataDir, spawnScratchDir),
		Log:          n.log.Named("spawner"),
	})
	if errors.Is(err, fs.ErrNotExist) {
		return configs.Invalidf("%w; install bulkhead-worker in the same directory as bulkhead", err)
	}
	if err != nil {
		return err
	}
	n.onClose(func() { n.spawner.Close() })

	var missing []string
	for _, layer := range n.spawner.Layers() {
		if !layer.On && slices.Contains(n.cfg.Isolation.Required(), layer.Name) {
			missing = append(missing, fmt.Sprintf("%s (%s)", layer.Name, layer.Detail))
		}
	}
	if len(missing) > 0 {
		return configs.Invalidf("isolation: the configuration requires layers that this host does not provide: %s; "+
			"run `bulkhead doctor` and see docs/deploy/requirements.md, or set isolation.mode: best-effort", strings.Join(missing, ", "))
	}
	return nil
}

// SandboxLayers returns the sandbox layers and whether each is active on this host.
func (n *Node) SandboxLayers() []control.Layer { return n.spawner.Layers() }

// openLedgerAndTenantManager creates the ledger and the manager of the tenants' workers.
func (n *Node) openLedgerAndTenantManager() error {
	n.ledger = ledger.NewLedger(n.cluster)
	n.ledger.OnCommit = n.telemetry.RecordUsage

	sandbox := n.spawner.Sandbox()
	sandbox.Require = n.cfg.Isolation.Required()
	sandbox.OpenFiles = int64(n.cfg.Worker.NoFile)
	roots := &systemCACache{}
	if roots.read() == nil {
		n.log.Warn("no CA bundle found; the certificates of HTTPS providers cannot be verified")
	}

	cfg := tenants.Config{
		Node:         n.cfg.NodeID,
		Dir:          n.cfg.DataDir,
		SocketDir:    n.socketDir,
		Sandbox:      sandbox,
		Tuning:       n.workerTuning(),
		CABundle:     roots.read,
		Egress:       egressConfig(&n.cfg.Egress),
		Report:       n.telemetry.Report,
		Replication:  &journalReplication{store: n.replicas, cluster: n.cluster},
		Page:         n.leaseSharedMemory,
		MaxWaiting:   n.cfg.Gateway.InFlight, // the gateway admits no more than that
		IdleTimeout:  n.cfg.Worker.IdleTimeout,
		DrainTimeout: n.cfg.Gateway.DrainTimeout,
		Log:          n.log.Named("tenants"),

		// n.models and n.prover are created later.
		Hosted: func(ctx context.Context, tenant bulkhead.TenantID, model string) (*os.File, error) {
			return n.models.Connect(ctx, tenant, model)
		},
		Archive: func(ctx context.Context, tenant bulkhead.TenantID, worker *http.Client) error {
			return n.receiptProver.Archive(ctx, tenant, worker)
		},
	}
	var err error
	n.tenants, err = tenants.New(cfg, n.cluster, n.keyShares.ring, n.workerSpawner(), n.ledger)
	if err != nil {
		return fmt.Errorf("set up tenants: %w", err)
	}
	n.onClose(func() {
		ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Gateway.DrainTimeout)
		defer cancel()
		n.tenants.Close(ctx)
	})
	return nil
}

// workerTuning returns the part of the configuration that is sent to workers.
func (n *Node) workerTuning() control.Tuning {
	worker, journal := n.cfg.Worker, n.cfg.Journal
	return control.Tuning{
		SegmentBytes:    int64(journal.Segment),
		MaxJournalBytes: int64(journal.Quota),
		MinFreeBytes:    int64(journal.MinFree),
		MemoryBytes:     int64(worker.MemoryMax),
		MaxBodyBytes:    int64(n.cfg.Gateway.MaxBody),
		QueueLen:        worker.QueueLen,
		QueueTimeout:    worker.QueueTimeout,
		KeepAlive:       worker.KeepAlive,
		ReceiptInterval: worker.ReceiptInterval,
		LogLevel:        n.cfg.Log.Level,
		ReportMetrics:   true,

		AcceptSimulatedHistory: n.simulatedHistory != nil,
	}
}

// workerSpawner returns the spawner with the configured resource limits for workers.
func (n *Node) workerSpawner() *tenants.SandboxSpawner {
	worker := n.cfg.Worker
	return &tenants.SandboxSpawner{
		Spawner: n.spawner,
		WorkerLimits: spawn.Limits{
			MemoryBytes: int64(worker.MemoryMax),
			Pids:        int64(worker.PidsMax),
			Weight:      uint64(worker.CPUWeight),
			CPUPercent:  int64(worker.CPUQuota),
		},
		OnDigestMismatch: n.audit.recordPluginDigestMismatch,
		PluginPath:       func(_, digest string) string { return filepath.Join(n.cfg.DataDir, pluginBlobClass, digest) },
	}
}

// remoteNodeOf returns the node to which the tenant is assigned. remote is false if that is this
// node, or if the tenant is unassigned or unknown.
func (n *Node) remoteNodeOf(id bulkhead.TenantID) (node string, remote bool) {
	t, _ := n.view().Tenant(id)
	return t.Assigned, t.Assigned != "" && t.Assigned != n.cfg.NodeID
}

// workerStatus returns the status of a tenant's worker, from the node that runs the tenant.
func (n *Node) workerStatus(ctx context.Context, id bulkhead.TenantID) (wire.Worker, error) {
	var worker wire.Worker
	var err error
	if node, remote := n.remoteNodeOf(id); remote {
		err = n.transport.Call(ctx, node, callWorkerStatus, id, &worker)
	} else {
		worker, err = n.localWorkerStatus(ctx, id)
	}
	if err != nil {
		return worker, bulkhead.NewError(bulkhead.CodeWorkerUnavailable, "The tenant's node does not respond.").WithCause(err)
	}

	if t, _ := n.view().Tenant(id); t.Suspended {
		worker.State = string(tenants.Suspended)
	}
	return worker, nil
}

// localWorkerStatus returns the status of a tenant's worker on this node. It handles callWorkerStatus.
func (n *Node) localWorkerStatus(_ context.Context, id bulkhead.TenantID) (wire.Worker, error) {
	for _, status := range n.tenants.Statuses() {
		if status.Tenant != id {
			continue
		}
		return wire.Worker{
			Node:        n.cfg.NodeID,
			State:       string(status.State),
			Since:       status.Since.UTC(),
			MemoryBytes: residentBytes(status.PID),
			Starts:      status.Counts.Starts,
			Crashes:     status.Counts.Crashes,
			Layers:      status.Layers,
			Targets:     status.Targets,
		}, nil
	}
	return wire.Worker{Node: n.cfg.NodeID, State: string(tenants.Hibernating)}, nil
}

// residentBytes returns the resident set size of a process, or 0 if there is no such process.
func residentBytes(pid int) int64 {
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0
	}
	var totalPages, residentPages int64
	if _, err := fmt.Sscan(string(statm), &totalPages, &residentPages); err != nil {
		return 0
	}
	return residentPages * int64(os.Getpagesize())
}
