package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/replica"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/streams"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/console"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/relay"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/sso"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/controller"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/telemetry"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/models"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// raftOpenTimeout limits how long creating or opening the Raft log may take. It is generous because it
// only has to catch hangs.
const raftOpenTimeout = time.Minute

// maxSocketDirLen is the maximum length in bytes of the socket directory's path. It leaves room
// for file names within the 107 bytes that the path of a Unix socket may have.
const maxSocketDirLen = 80

// Node holds the components of one node. Open creates it, and Run makes it serve.
type Node struct {
	cfg       configs.Server
	log       *zap.Logger
	version   string
	socketDir string // directory of the workers' Unix sockets

	// The following fields hold the keys that encrypt the cluster's secrets.
	keySource seal.Source // location of the cluster key
	secretBox *seal.Box
	keyShares *keyShares

	// Cluster membership and replicated state.
	peers             peerDirectory
	transport         *transport.Transport // Raft and calls between nodes
	streams           *streams.Mux         // tenant requests and journal replication between nodes
	cluster           *cluster.Node
	replicas          *replica.Store
	leaseSharedMemory *lease.Page
	controller        *controller.Controller
	agent             *controller.Agent
	disk              *diskMonitor
	blobs             blobStores

	// Workers and hosted models.
	spawner         *spawn.Spawner
	tenants         *tenants.Manager
	models          *models.Manager
	gpu             gpu.Driver // nil if the node has no GPU
	gpuSliceManager *gpuslice.Manager
	erasure         *tenantErasureTasks

	// Billing and auditing.
	ledger        *ledger.Ledger
	usageArchive  *archive.Archive
	receiptProver *proof.Prover
	alerts        *alerting.Monitor
	audit         *auditLog

	simulatedHistory HistoryFunc // nil except in the demo

	// The data port and the admin port.
	apiKeyTable   *keytable.Table
	router        *relay.Router
	gateway       *gateway.Gateway
	certs         *certReloader      // nil if TLS is not configured
	sso           *sso.Authenticator // nil if no identity provider is configured
	adminListener net.Listener
	sessions      console.Sessions
	metrics       *prometheus.Registry
	telemetry     *telemetry.Telemetry

	// corruptionByJournal maps the ID of a tenant's journal (state.Tenant.LogID) to the corruption that the periodic
	// integrity check found in it. It covers only journals without replicas.
	corruptionByJournal sync.Map

	firstLeaseAcquired chan struct{} // closed when the node acquires a lease for the first time
	leaseAcquired      chan struct{} // signaled whenever the node acquires a lease; buffers one signal
	serving            chan struct{} // closed when Run begins to serve requests
	shuttingDown       atomic.Bool   // set when Run begins to drain
	fatalErrors        chan error    // receives the error that stops the node; buffers one error
	closers            []func()      // cleanup functions, in the order of opening
}

// Options holds the settings that come from the program instead of the configuration file.
type Options struct {
	CreateKey bool   // create the file cluster.key_file if it is missing
	Version   string // version of the build

	// SimulatedHistory is past usage that Run records before it serves. It is for the demo, and nil on every other node,
	// whose workers then do not accept simulated usage.
	SimulatedHistory HistoryFunc
}

// Open creates a node and opens its ports, without serving yet. cfg must have passed preflight.Check.
// A new node with cluster.join waits until it has joined or ctx ends. If Open fails, it closes everything
// that it has opened. A data directory in another format is refused before anything is written.
func Open(ctx context.Context, cfg configs.Server, opts Options) (*Node, error) {
	log, err := newLogger(cfg.Log.Level)
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg:                cfg,
		log:                log,
		version:            opts.Version,
		simulatedHistory:   opts.SimulatedHistory,
		metrics:            prometheus.NewRegistry(),
		firstLeaseAcquired: make(chan struct{}),
		leaseAcquired:      make(chan struct{}, 1),
		serving:            make(chan struct{}),
		fatalErrors:        make(chan error, 1),
	}

	steps := []func() error{
		n.makeDirectories,
		n.openSpawner,
		func() error { return n.loadClusterKey(opts.CreateKey) },
		func() error { return n.joinCluster(ctx) },
		func() error { return n.loadIdentity(ctx) },
		n.openTransport,
		n.openReplicaStore,
		func() error { return n.openCluster(ctx) },
		n.openTelemetry,
		n.openAuditLog,
		n.openSSO,
		n.openKeyShares,
		n.openLedgerAndTenantManager,
		n.openBlobStores,
		n.openUsageArchive,
		n.openGPUSliceManager,
		n.openHostedModelManager,
		n.openRouter,
		n.openTenantErasure,
		n.openAlerting,
		n.openController,
		n.openDataPort,
		n.openAdminPort,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			n.Close()
			return nil, err
		}
	}
	n.registerMetrics()
	return n, nil
}

// Close stops all components without draining, in the reverse order of opening. It is idempotent.
func (n *Node) Close() {
	for len(n.closers) > 0 {
		last := len(n.closers) - 1
		closer := n.closers[last]
		n.closers = n.closers[:last]
		closer()
	}
}

// onClose registers a function for Close to call.
func (n *Node) onClose(closer func()) { n.closers = append(n.closers, closer) }

// fail makes Run stop the node and return err. Only the first error is kept.
func (n *Node) fail(err error) {
	select {
	case n.fatalErrors <- err:
	default:
	}
}

// Cluster returns the node's access to the replicated state.
func (n *Node) Cluster() *cluster.Node { return n.cluster }

// Tenants returns the manager of the node's workers.
func (n *Node) Tenants() *tenants.Manager { return n.tenants }

// Serving returns a channel that is closed when Run begins to serve requests.
func (n *Node) Serving() <-chan struct{} { return n.serving }

// view returns the current replicated state.
func (n *Node) view() *state.View { return n.cluster.State().View() }

// isLeader reports whether this node is the leader of the cluster.
func (n *Node) isLeader() bool {
	_, self := n.cluster.Leader()
	return self
}

// makeDirectories checks the format of the data directory and creates its subdirectories. If the
// path is too long for Unix sockets, it also creates a temporary directory for them.
func (n *Node) makeDirectories() error {
	dataDir := n.cfg.DataDir
	if err := member.PrepareDataDir(dataDir); err != nil {
		return err
	}
	for _, name := range []string{pluginBlobClass, weights.Class, usageBlobClass, auditBlobClass, spawnScratchDir} {
		if err := os.MkdirAll(filepath.Join(dataDir, name), 0o700); err != nil {
			return fmt.Errorf("create directory: %w", err)
		}
	}

	n.socketDir = filepath.Join(dataDir, "run")
	if len(n.socketDir) <= maxSocketDirLen {
		return nil
	}
	tempDir, err := os.MkdirTemp("", "bulkhead-")
	if err != nil {
		return fmt.Errorf("create socket directory: %w", err)
	}
	n.socketDir = tempDir
	n.onClose(func() { os.RemoveAll(tempDir) })
	return nil
}

// listen opens the port of a setting. Only a port that is in use may become available by itself.
func listen(setting, addr string) (net.Listener, error) {
	listener, err := net.Listen("tcp", addr)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, configs.Invalidf("%s: %w; ports below 1024 need CAP_NET_BIND_SERVICE", setting, err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	return listener, nil
}

// openTelemetry starts the export of traces and metrics. It is opened before the workers so that
// it is closed after them and can export their last reports.
func (n *Node) openTelemetry() error {
	var err error
	n.telemetry, err = telemetry.Open(telemetry.Config{
		Telemetry: n.cfg.Telemetry,
		Node:      n.cfg.NodeID,
		Version:   n.version,
		Registry:  n.metrics,
		Log:       n.log.Named("telemetry"),
	})
	if err != nil {
		return &configs.InvalidError{Err: err}
	}
	n.onClose(n.telemetry.Close)
	return nil
}
