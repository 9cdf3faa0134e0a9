package daemon

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/sync/errgroup"
)

// workerStopTimeout is how long requests from other nodes may continue when this node stops.
// Requests that wait for a tenant's next node are delayed for as long.
const workerStopTimeout = 4 * time.Second

// Serve runs a node with the given configuration until ctx ends.
func Serve(ctx context.Context, cfg configs.Server, version string) error {
	n, err := Open(ctx, cfg, Options{Version: version})
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil // stopped while waiting to join
	}
	if err != nil {
		return err
	}

	// Hooks of certbot and logrotate send SIGHUP. The node reloads changed files without it.
	signal.Ignore(syscall.SIGHUP)
	return n.Run(ctx)
}

// newLogger returns a logger that writes JSON lines to standard error. An empty level means info.
func newLogger(level string) (*zap.Logger, error) {
	if level == "" {
		level = "info"
	}
	cfg := zap.NewProductionConfig()
	if err := cfg.Level.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("log level %q: %w", level, err)
	}
	cfg.Sampling = nil // sampling could drop the line that an operator is looking for
	cfg.EncoderConfig.EncodeTime = zapcore.ISO8601TimeEncoder
	return cfg.Build()
}

// taskGroup runs background tasks that share a context.
type taskGroup struct {
	ctx   context.Context
	group *errgroup.Group
}

// start runs each task in its own goroutine. A task must return when its context ends.
func (g taskGroup) start(tasks ...func(context.Context)) {
	for _, task := range tasks {
		g.group.Go(func() error {
			task(g.ctx)
			return nil
		})
	}
}

// Run serves until ctx ends or the node fails. Then it drains and closes the node.
func (n *Node) Run(ctx context.Context) error {
	defer n.Close()
	adminServer, err := n.newAdminServer()
	if err != nil {
		return err
	}

	ctx, stopServing := context.WithCancel(ctx)
	defer stopServing()
	group, serving := errgroup.WithContext(ctx)

	// Background tasks outlive ctx, because draining needs the lease and the ledger.
	background, stopBackground := context.WithCancel(context.Background())
	defer stopBackground()
	n.startBackgroundTasks(taskGroup{background, group})
	taskGroup{serving, group}.start(n.propagateStateChanges)
	n.registerPeerHandlers()

	n.waitForSoleMemberLease(serving)
	if err := n.loadSimulatedHistory(serving); err == nil {
		taskGroup{background, group}.start(n.usageArchive.Run, n.alerts.Run)
		close(n.serving)
	} else if serving.Err() == nil {
		n.fail(err)
	}
	group.Go(func() error { return n.gateway.Run(context.Background()) })
	group.Go(func() error { return serveAdmin(adminServer, n.adminListener) })
	n.log.Info("serving", zap.Stringer("data", n.DataAddr()), zap.Stringer("admin", n.AdminAddr()))

	failure := n.waitForShutdown(serving)

	n.drain()
	adminServer.Close()
	n.audit.recordNodeStop()
	stopBackground()
	stopServing()
	return errors.Join(failure, group.Wait())
}

// startBackgroundTasks starts the loops of all components, except for those of billing.
func (n *Node) startBackgroundTasks(tasks taskGroup) {
	go n.disk.run(tasks.ctx) // not waited for, because it blocks if the disk hangs

	tasks.start(n.controller.Run, n.runAgent, n.stopIfRemovedFromCluster, n.recoverUnbilledUsageOfMovedTenants)
	tasks.start(n.scrubReplicas, n.scrubUnreplicatedJournals)
	n.blobs.start(tasks, n.cluster.Watch, n.log)
	n.audit.start(tasks)
	tasks.start(n.erasure.driver.Run, n.erasure.agent.Run)
	tasks.start(n.gpuSliceManager.Run, n.keyShares.exchange.Run, n.router.Run)
	if n.sso != nil {
		tasks.start(n.sso.Run)
	}
}

// waitForSoleMemberLease waits for the first lease if the node is the only member of its cluster.
// That takes one Raft write, during which clients wait in the listen queue instead of getting 503.
// A node with peers may need much longer, and has to respond to health checks meanwhile.
func (n *Node) waitForSoleMemberLease(ctx context.Context) {
	if !n.isSoleMember() {
		return
	}
	select {
	case <-n.firstLeaseAcquired:
	case <-ctx.Done():
	case err := <-n.fatalErrors:
		n.fail(err) // requeue the fatal error, so that waitForShutdown receives it
	}
}

// waitForShutdown blocks until ctx ends or the node fails, and returns the failure, if any. After
// ctx has ended, the node reports that it is not ready but serves for gateway.drain_notice, so
// that load balancers can take it out of rotation.
func (n *Node) waitForShutdown(ctx context.Context) (failure error) {
	select {
	case <-ctx.Done():
	case failure = <-n.fatalErrors:
	case <-n.spawner.Done():
		failure = errors.New("the spawner has exited")
	}
	n.shuttingDown.Store(true)

	notice := n.cfg.Gateway.DrainNotice
	if failure != nil || notice <= 0 {
		return failure
	}
	n.log.Info("no longer ready; serving until load balancers have noticed", zap.Duration("for", notice))
	select {
	case <-time.After(notice):
	case failure = <-n.fatalErrors:
	case <-n.spawner.Done():
	}
	return failure
}

// drain lets running requests finish and stops the workers. It must be called before the node
// releases its lease.
func (n *Node) drain() {
	n.log.Info("draining")
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Gateway.DrainTimeout)
	defer cancel()
	if err := n.gateway.Shutdown(ctx); err != nil {
		n.log.Warn("draining the data port failed", zap.Error(err))
	}

	ctx, cancel = context.WithTimeout(ctx, workerStopTimeout)
	defer cancel()
	n.tenants.Close(ctx)
}

// propagateStateChanges passes every change of the replicated state on to the components, until ctx ends.
func (n *Node) propagateStateChanges(ctx context.Context) {
	changed, stop := n.cluster.Watch()
	defer stop()
	n.models.Sync() // some model servers must run before the first request
	for {
		select {
		case <-changed:
			n.tenants.Sync()
			n.controller.StateChanged()
			n.models.Sync()
			n.transport.Recheck() // closes connections to nodes that were removed
		case <-ctx.Done():
			return
		}
	}
}

// checkCanServe returns the reason why the node cannot serve requests, or nil if it can.
func (n *Node) checkCanServe() error {
	if err := n.cluster.Healthy(); err != nil {
		return err
	}
	if holder := n.agent.Lease(); !holder.Held() {
		return errors.Join(errors.New("the node holds no lease"), holder.Err())
	}
	return nil
}

// canServe reports whether the node can serve requests. If so, its state is also up to date.
func (n *Node) canServe() bool { return n.checkCanServe() == nil }

// checkReady is the readiness check of the admin port. Unlike checkCanServe, it already fails when
// the node begins to shut down.
func (n *Node) checkReady() error {
	if n.shuttingDown.Load() {
		return errors.New("the node is shutting down")
	}
	return n.checkCanServe()
}

// acceptsTraffic reports whether load balancers should send requests to this node. A node that an
// operator has drained reports false, but still serves the requests that reach it.
func (n *Node) acceptsTraffic() bool {
	self, _ := n.view().Node(n.cfg.NodeID)
	return !self.Draining && n.checkReady() == nil
}
