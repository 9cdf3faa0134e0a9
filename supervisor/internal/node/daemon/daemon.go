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
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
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
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/telemetry"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/models"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/weights"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

// Node is an assembled node. Run starts serving.
type Node struct {
	cfg      configs.Server
	log      *zap.Logger
	version  string
	spawner  *spawn.Spawner
	key      seal.Source // of the cluster
	box      *seal.Box
	table    *keytable.Table
	member   *membership // nil: the node stands alone
	cluster  *cluster.Node
	router   *relay.Router
	stocks   stocks
	people   *sso.Authenticator // nil: nobody signs in but with the node's token
	trail    *auditing
	shares   *keyShares
	ending   *ending
	ledger   *ledger.Ledger
	archive  *archive.Archive
	prover   *proof.Prover
	watch    *alerting.Monitor
	models   *models.Manager
	manager  *tenants.Manager
	gpu      gpu.Driver // nil: the node has no GPU
	slices   *gpuslice.Manager
	gateway  *gateway.Gateway
	tls      *certificate // nil: none is configured
	leaving  atomic.Bool  // the node ends soon
	damaged  sync.Map     // errors of journals that patrolAlone found damaged, by state.Tenant.LogID
	admin    net.Listener
	sessions console.Sessions
	metrics  *prometheus.Registry
	observer *telemetry.Telemetry
	runDir   string
	failed   chan error // receives the error that stops the node
	closings []func()   // in the order of opening
}

// Options are settings of the program that are not in the configuration file.
type Options struct {
	CreateKey bool // make a cluster key when there is none (dev)
	Version   string
	Log       *zap.Logger
}

// Open assembles a node. If it fails, it closes everything that it has opened.
func Open(ctx context.Context, cfg configs.Server, opt Options) (*Node, error) {
	n := &Node{cfg: cfg, log: opt.Log, version: opt.Version, failed: make(chan error, 1), metrics: prometheus.NewRegistry()}
	if err := n.open(ctx, opt); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

func (n *Node) open(ctx context.Context, opt Options) error {
	if err := n.makeDirectories(); err != nil {
		return err
	}
	if err := n.openSpawner(); err != nil {
		return err
	}
	if err := n.openSeal(opt.CreateKey); err != nil {
		return err
	}
	if err := n.openMember(); err != nil {
		return err
	}
	if err := n.openCluster(ctx); err != nil {
		return err
	}
	for _, open := range []func() error{n.openTelemetry, n.openTrail, n.openPeople, n.openShares, n.openTenants, n.openStocks, n.openSlices, n.openModels, n.openEdge, n.openErasure, n.openWatch} {
		if err := open(); err != nil {
			return err
		}
	}
	if n.member != nil {
		if err := n.openSteward(); err != nil {
			return err
		}
	}
	return n.openPorts()
}

// makeDirectories creates the data directory. If its path is too long for Unix sockets,
// it also creates a temporary directory for them.
func (n *Node) makeDirectories() error {
	for _, dir := range []string{n.cfg.DataDir, pluginDir(n.cfg.DataDir), filepath.Join(n.cfg.DataDir, weights.Class), filepath.Join(n.cfg.DataDir, usageClass), filepath.Join(n.cfg.DataDir, auditClass), filepath.Join(n.cfg.DataDir, "spawn")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return fmt.Errorf("make directory: %w%s", err, foreign(n.cfg.DataDir, err))
		}
	}
	if n.runDir = filepath.Join(n.cfg.DataDir, "run"); len(n.runDir) <= longestRunDir {
		return nil
	}
	run, err := os.MkdirTemp("", "bulkhead-")
	if err != nil {
		return fmt.Errorf("make socket directory: %w", err)
	}
	n.runDir = run
	n.onClose(func() { os.RemoveAll(run) })
	return nil
}

// foreign returns a hint for err if it is a permission error and the data directory
// belongs to another user. That happens if root has started the node before.
func foreign(dataDir string, err error) string {
	info, statErr := os.Stat(dataDir)
	if !errors.Is(err, fs.ErrPermission) || statErr != nil {
		return ""
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok || int(st.Uid) == os.Geteuid() {
		return ""
	}
	return fmt.Sprintf(" (%s belongs to uid %d; choose another data directory: data_dir, or `bulkhead dev --data`)", dataDir, st.Uid)
}

// longestRunDir is the maximum length of the socket directory's path in bytes. It
// leaves room for file names: a Unix socket's path has at most 107 bytes.
const longestRunDir = 80

func (n *Node) onClose(f func()) { n.closings = append(n.closings, f) }

func (n *Node) openSeal(create bool) error {
	n.key = seal.Source{File: n.cfg.Cluster.KeyFile, Credential: n.cfg.Cluster.KeyCredential}
	if create {
		n.key = seal.Source{File: filepath.Join(n.cfg.DataDir, "cluster.key"), Create: true}
	}
	key, err := n.key.Load()
	if err == nil {
		n.box, err = seal.New(n.cfg.Cluster.Name, key)
		clear(key)
	}
	if err != nil {
		return &exit{fmt.Errorf("%w; every node has the key that was made with the cluster (see \"Install\" in OPERATIONS)", err), exitConfig}
	}
	return nil
}

func (n *Node) openCluster(ctx context.Context) error {
	n.table = keytable.NewTable()
	cfg := cluster.Config{
		NodeID: n.cfg.NodeID, Version: n.version, Dir: member.RaftDir(n.cfg.DataDir), Log: n.log.Named("cluster"),
		OnApply:  func(st *state.State) { n.table.Sync(st) },
		FailStop: func(err error) { n.fail(&exit{err, exitStalled}) },
	}
	if n.member != nil {
		cfg = n.member.raftConfig(cfg, n.cfg.Cluster.RaftMultiplier)
	}
	node, err := cluster.Open(ctx, cfg)
	if err != nil {
		return fmt.Errorf("open cluster state: %w", err)
	}
	n.cluster = node
	if n.member != nil {
		n.member.serveRaft(node)
	}
	n.onClose(func() {
		if err := node.Close(); err != nil {
			n.log.Error("close cluster state", zap.Error(err))
		}
	})
	n.table.Sync(node.State())
	if n.member == nil {
		return n.checkKey()
	}
	return nil
}

// fail stops the node because of err: its answers might be wrong from now on.
func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// openTelemetry starts the export of traces and metrics, which ends after the workers have.
func (n *Node) openTelemetry() (err error) {
	n.observer, err = telemetry.Open(telemetry.Config{Telemetry: n.cfg.Telemetry, Node: n.cfg.NodeID, Version: n.version, Registry: n.metrics, Log: n.log.Named("telemetry")})
	if err != nil {
		return &exit{err, exitConfig}
	}
	n.onClose(n.observer.Close)
	return nil
}

func (n *Node) openPorts() error {
	n.metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	n.metrics.MustRegister(&tenantMetrics{n.manager, func() []gpuslice.Load { return n.slices.Loads() }, func() []bulkhead.TenantID { return n.cluster.State().View().TenantsAtCardinalityLimit() }})
	n.metrics.MustRegister(n.trail.metrics()...)
	if n.member != nil {
		n.metrics.MustRegister(clusterMetrics{n}, n.member.agent.Collector())
	}
	var err error
	if n.tls, err = openCertificate(n.cfg.TLS, n.log); err != nil {
		return err
	}
	if n.tls != nil {
		n.metrics.MustRegister(n.tls.metric())
	}
	k := &keys{table: n.table, ready: func() bool { return n.ready() == nil }}
	gw, err := newGateway(&n.cfg, k, newTokens(n.people, n.table), n.refused("data"), n.router, n.tls.forClients(), n.wanted, n.metrics, n.observer, n.log)
	if err != nil {
		return err
	}
	n.gateway = gw
	n.onClose(func() { gw.Close() })
	n.admin, err = net.Listen("tcp", n.cfg.Admin.Listen)
	if err != nil {
		return fmt.Errorf("open the admin port: %w", err)
	}
	n.onClose(func() { n.admin.Close() })
	return nil
}

// Run serves until ctx is done or the node fails. Then it drains and closes the node.
func (n *Node) Run(ctx context.Context) error {
	defer n.Close()
	api, err := n.newAdmin()
	if err != nil {
		return err
	}
	if n.member == nil {
		if err := n.manager.Recover(); err != nil {
			n.log.Warn("look for unbooked receipts", zap.Error(err))
		}
	}
	run, cancel := context.WithCancel(ctx)
	defer cancel()
	g, serving := errgroup.WithContext(run)
	part, leave := context.WithCancel(context.Background()) // until nothing is served any more
	defer leave()
	if n.member != nil {
		n.runMember(part, g)
	}
	n.stocks.run(part, g, n.cluster.Watch, n.log)
	n.trail.run(part, g, n.log)
	n.ending.run(part, g)
	g.Go(func() error { n.archive.Run(part); return nil })
	g.Go(func() error { n.watch.Run(part); return nil })
	g.Go(func() error { n.slices.Run(part); return nil })
	if n.people != nil {
		g.Go(func() error { n.people.Run(part); return nil })
	}
	g.Go(func() error { n.shares.exchange.Run(part); return nil })
	if n.member == nil {
		g.Go(func() error { n.patrolAlone(part); return nil })
	}
	g.Go(func() error { n.router.Run(part); return nil })
	g.Go(func() error { return n.gateway.Run(context.Background()) })
	g.Go(func() error { return serveAdmin(api, n.admin) })
	g.Go(func() error { n.follow(serving); return nil })
	n.serveOthers()
	n.log.Info("serving", zap.Stringer("data", n.gateway.Addr()), zap.Stringer("admin", n.admin.Addr()))
	var failure error
	select {
	case <-serving.Done():
	case failure = <-n.failed:
	case <-n.spawner.Done():
		failure = errors.New("the spawner has ended")
	}
	n.leaving.Store(true)
	if failure == nil && n.cfg.Gateway.DrainNotice > 0 {
		n.log.Info("not ready any more; serving until balancers have noticed", zap.Duration("for", n.cfg.Gateway.DrainNotice))
		select {
		case <-time.After(n.cfg.Gateway.DrainNotice):
		case failure = <-n.failed:
		case <-n.spawner.Done():
		}
	}
	n.log.Info("draining")
	drain, stop := context.WithTimeout(context.Background(), n.cfg.Gateway.DrainTimeout)
	defer stop()
	if err := n.gateway.Shutdown(drain); err != nil {
		n.log.Warn("drain", zap.Error(err))
	}
	if n.member != nil {
		n.leaveTenants(drain)
	}
	api.Close()
	n.trail.stopping(n.log)
	leave()
	cancel()
	return errors.Join(failure, g.Wait())
}

// ready returns the reason why the node cannot serve, nil if it can.
func (n *Node) ready() error {
	if err := n.cluster.Healthy(); err != nil {
		return err
	}
	if m := n.member; m != nil && !m.agent.Lease().Held() {
		return errors.Join(errors.New("the node holds no lease"), m.agent.Lease().Err())
	}
	return nil
}

// available returns the reason why this node will not serve for long, nil if it will.
func (n *Node) available() error {
	if n.leaving.Load() {
		return errors.New("the node is ending")
	}
	return n.ready()
}

// wanted reports whether balancers should send requests to this node. One that is drained still serves
// what it gets.
func (n *Node) wanted() bool {
	self, _ := n.cluster.State().View().Node(n.cfg.NodeID)
	return !self.Draining && n.available() == nil
}

// follow updates the tenants' workers at every change of the state, and closes
// connections to nodes that are no longer members. It ends with ctx.
func (n *Node) follow(ctx context.Context) {
	changed, stop := n.cluster.Watch()
	defer stop()
	n.models.Sync() // some have to run before a request comes
	for {
		select {
		case <-changed:
			n.manager.Sync()
			n.models.Sync()
			if n.member != nil {
				n.member.transport.Recheck()
			}
		case <-ctx.Done():
			return
		}
	}
}

// Close stops everything at once, in the reverse order of opening. It is idempotent.
func (n *Node) Close() {
	for len(n.closings) > 0 {
		last := len(n.closings) - 1
		f := n.closings[last]
		n.closings = n.closings[:last]
		f()
	}
}

// startTimeout limits how long Open may take. It is long, to catch only hangs.
const startTimeout = time.Minute
