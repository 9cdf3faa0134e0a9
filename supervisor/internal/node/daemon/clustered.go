package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/replica"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/streams"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/controller"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

// Names of the calls and streams between nodes that this package handles.
const (
	callForward    = "raft/forward" // forwards a command to the leader
	serviceReplica = "replica"      // streams between nodes that keep copies of journals
)

// membership contains the parts that only members of a cluster have.
type membership struct {
	identity  *member.Identity
	transport *transport.Transport // calls
	streams   *streams.Mux         // tenants' requests and the copies of their journals
	keeper    *replica.Store
	page      *lease.Page
	steward   *controller.Controller
	agent     *controller.Agent
	room      *room
	state     atomic.Pointer[state.State] // nil until the log was opened
	serves    atomic.Bool                 // the node holds a lease, so its state is recent
	back      chan struct{}               // receives a value when the node regains its lease
}

// exit is an error with the exit status of the process, which tells the host whether to
// restart the node; see configs/systemd.
type exit struct {
	error
	status int
}

func (e *exit) Unwrap() error { return e.error }

// ExitStatus returns the exit status for package cli.
func (e *exit) ExitStatus() int { return e.status }

const (
	exitConfig   = 2 // the configuration is wrong, such as the cluster key
	exitStalled  = 3 // the node stopped itself; restarting it helps
	exitExpelled = 4 // the node was removed or its disk rolled back; it must not restart
)

// openMember reads the node's membership and opens the cluster port. On a standalone
// node it does nothing.
func (n *Node) openMember() error {
	identity, err := member.Open(n.cfg.DataDir)
	if errors.Is(err, member.ErrNotMember) {
		return nil
	}
	if err == nil && identity.NodeID != n.cfg.NodeID {
		err = fmt.Errorf("this data directory is that of node %s, the configuration says %s", identity.NodeID, n.cfg.NodeID)
	}
	if err == nil {
		err = n.cfg.Cluster.CheckAdvertise()
	}
	if err != nil {
		return err
	}
	m := &membership{identity: identity, back: make(chan struct{}, 1), room: &room{
		free: func() (int64, error) { return freeBytes(n.cfg.DataDir) }, log: n.log.Named("disk"),
		minFree: n.minFree(),
	}}
	l, err := net.Listen("tcp", n.cfg.Cluster.Listen)
	if err != nil {
		return fmt.Errorf("open the cluster port: %w", err)
	}
	m.transport, err = transport.New(transport.Config{
		ClusterID: identity.ClusterID, NodeID: identity.NodeID, Identity: identity.Certificate, Roots: identity.Roots,
		Member: m.isMember, Resolve: m.resolve, Listener: l, Log: n.log.Named("transport"),
	})
	if err != nil {
		l.Close()
		return fmt.Errorf("set up the cluster port: %w", err)
	}
	m.streams = streams.New(m.transport.Streams(), n.log.Named("streams"))
	var accepting sync.WaitGroup
	accepting.Go(func() {
		if err := m.transport.Run(context.Background()); err != nil {
			n.fail(err)
		}
	})
	accepting.Go(m.streams.Run)
	n.onClose(func() { m.transport.Close(); accepting.Wait() })
	if err := m.openKeeper(n); err != nil {
		return err
	}
	n.member = m
	return nil
}

func (m *membership) openKeeper(n *Node) error {
	cfg := member.ReplicaStoreConfig(n.cfg)
	cfg.Log = n.log.Named("replica")
	cfg.Open = func(ctx context.Context, node string) (net.Conn, error) {
		return m.streams.Open(ctx, node, serviceReplica)
	}
	cfg.Fence = n.fence
	keeper, err := replica.OpenStore(cfg)
	if err != nil {
		return err
	}
	m.keeper = keeper
	n.onClose(func() {
		if err := keeper.Close(); err != nil {
			n.log.Error("close the copies of journals", zap.Error(err))
		}
	})
	if m.page, err = lease.NewPage(); err != nil {
		return err
	}
	n.onClose(func() { m.page.Close() })
	return nil
}

// isMember returns an error if node is not a member of the cluster. While this node
// holds no lease, its state may be old and may lack recent members, one of which may be
// the leader. It then refuses only nodes that it knows were removed. All callers have
// certificates of the cluster.
func (m *membership) isMember(node string) error {
	st := m.state.Load()
	if st == nil {
		return nil
	}
	view := st.View()
	if _, known := view.Node(node); known {
		return nil
	}
	if view.Removed(node) || m.serves.Load() {
		return fmt.Errorf("node %s is no member of the cluster", node)
	}
	return nil
}

func (m *membership) resolve(node string) (string, bool) {
	if st := m.state.Load(); st != nil {
		if n, ok := st.View().Node(node); ok {
			return n.Addr, true
		}
	}
	addr, ok := m.identity.Peers[node]
	return addr, ok
}

// raftConfig returns c with the settings for several nodes.
func (m *membership) raftConfig(c cluster.Config, multiplier int) cluster.Config {
	c.Clustered, c.Join, c.RaftMultiplier = true, true, multiplier
	c.Stream = m.transport.Raft()
	c.Forward = func(ctx context.Context, leader string, raw []byte) (out cluster.ForwardResult, err error) {
		err = m.transport.Call(ctx, leader, callForward, raw, &out)
		return out, err
	}
	onApply := c.OnApply
	c.OnApply = func(st *state.State) {
		m.state.Store(st)
		onApply(st)
	}
	return c
}

// serveRaft registers the handlers for forwarded commands and leadership transfers.
func (m *membership) serveRaft(node *cluster.Node) {
	m.state.Store(node.State())
	m.transport.HandleCall(callForward, func(ctx context.Context, _ string, in json.RawMessage) (any, error) {
		var raw []byte
		if err := json.Unmarshal(in, &raw); err != nil {
			return nil, fmt.Errorf("decode forwarded command: %w", err)
		}
		return node.HandleForward(ctx, raw)
	})
	m.transport.HandleCall(callTransfer, func(ctx context.Context, _ string, in json.RawMessage) (any, error) {
		var to string
		if err := json.Unmarshal(in, &to); err != nil {
			return nil, fmt.Errorf("decode transfer: %w", err)
		}
		if to == "" {
			return struct{}{}, node.TransferLeadership(ctx)
		}
		return struct{}{}, node.TransferLeadershipTo(ctx, to)
	})
}

// openSteward creates the node's steward, which acts while the node leads, and its
// agent, which holds the lease.
func (n *Node) openSteward() error {
	m := n.member
	var err error
	m.steward, err = controller.New(controller.Config{
		Node: n.cfg.NodeID, Raft: n.cluster, Peers: m.transport, Log: n.log.Named("steward"),
		CA:         func(c state.Cluster) (*ca.CA, error) { return member.OpenCA(n.box, c) },
		ClusterKey: n.key.Load,
		AdminToken: n.readAdminToken,
		WorkerReserve: command.Capacity{
			MemoryBytes: int64(n.cfg.Worker.MemoryMax), CPUMilli: int64(n.cfg.Worker.CPUQuota) * 10,
		},
	})
	if err != nil {
		return fmt.Errorf("set up the leader's loop: %w", err)
	}
	boot, earlier, err := m.identity.NextBoot()
	if err != nil {
		return err
	}
	m.agent, err = m.steward.NewAgent(controller.AgentConfig{
		Start: command.StartNode{
			ID: n.cfg.NodeID, Addr: n.cfg.Cluster.Advertise, Version: n.version, Level: state.Level(),
			DiskID: m.keeper.DiskID(), Boot: boot, RaftIndex: n.cluster.OpenedAt(),
			Capacity: member.Capacity(n.cfg), Labels: n.cfg.Node.Labels,
		},
		EarlierBoots: earlier,
		Page:         m.page, KillWorkers: n.lost, OnLeaseAcquired: n.gained, Reports: n.reports, Release: n.release, DiskFull: m.room.Full,
		Certificate: m.identity.Certificate, SetIdentity: m.identity.Renew,
	})
	if err != nil {
		return fmt.Errorf("set up the node's lease: %w", err)
	}
	m.transport.HandleJoin(m.steward.HandleJoin)
	return nil
}

// lost is called when the node has lost its lease. It kills all workers. Model servers go
// on, which nobody can reach then.
func (n *Node) lost() {
	n.member.serves.Store(false)
	n.slices.SetServing(false)
	n.manager.KillAll()
}

// gained is called when the node has a lease again. It allows workers to start.
func (n *Node) gained() {
	if err := n.checkKey(); err != nil { // only now the state is recent
		n.fail(err)
		return
	}
	n.member.serves.Store(true)
	n.slices.SetServing(true)
	if err := n.manager.Resume(); err != nil {
		n.log.Warn("look for unbooked receipts", zap.Error(err))
	}
	select {
	case n.member.back <- struct{}{}:
	default:
	}
}

// wakeMoved starts the workers of tenants that ran on this node before it lost its
// lease, wherever they are now. It does so whenever the node regains its lease: this
// node's copies of their journals may contain requests that are not billed yet.
func (n *Node) wakeMoved(ctx context.Context) {
	for {
		select {
		case <-n.member.back:
		case <-ctx.Done():
			return
		}
		ids, err := n.manager.Uncommitted()
		for _, id := range ids {
			_, release, asked := n.router.Query(ctx, id)
			if asked == nil {
				release()
			}
			err = errors.Join(err, asked)
		}
		if err != nil && ctx.Err() == nil {
			n.log.Warn("wake the workers of tenants that ran here", zap.Error(err))
		}
	}
}

func (n *Node) release(ctx context.Context, tenant bulkhead.TenantID, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return n.manager.Release(ctx, tenant)
}

// fence stops this node's worker of the tenant if its epoch is older than the given
// one, which began on another node. It first waits until this node's state has reached
// epoch. So data of another log under the same name is gone before the journal is
// used; fence then returns true.
func (n *Node) fence(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) (deleted bool, err error) {
	changed, stop := n.cluster.Watch()
	defer stop()
	for {
		if t, ok := n.cluster.State().View().Tenant(tenant); ok && t.Epoch >= epoch {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false, fmt.Errorf("wait for epoch %d of %s: %w", epoch, tenant, ctx.Err())
		}
	}
	if err := n.manager.Fence(ctx, tenant, epoch); err != nil {
		return false, err
	}
	return n.manager.PrepareDir(tenant)
}

// reports returns the state of this node's tenants and the names of the data it lacks,
// for the leader.
func (n *Node) reports() (tenants []controller.TenantReport, lacks []string) {
	all := map[bulkhead.TenantID]*controller.TenantReport{}
	of := func(id bulkhead.TenantID) *controller.TenantReport {
		r := all[id]
		if r == nil {
			r = &controller.TenantReport{Tenant: id}
			all[id] = r
		}
		return r
	}
	for _, s := range n.manager.Statuses() {
		if s.PID != 0 {
			r := of(s.Tenant)
			r.Running, r.InFlight, r.CoolingDown = true, s.Leases, s.TargetsInCooldown()
		} else if why := s.FailureReason(); why != "" {
			of(s.Tenant).StartError = why
		}
	}
	for _, c := range n.member.keeper.LocalStatuses() {
		if c.Incomplete {
			of(c.Tenant).Repairing = true
		} else if c.Loaded {
			of(c.Tenant).Position = &placement.Position{Epoch: c.Epoch, Seq: c.Seq}
		}
	}
	for _, r := range all {
		tenants = append(tenants, *r)
	}
	return tenants, n.lacks()
}

// runMember starts the node's cluster tasks in g. They end with ctx. The node fails if
// the cluster refuses it.
func (n *Node) runMember(ctx context.Context, g *errgroup.Group) {
	m := n.member
	g.Go(func() error { m.steward.Run(ctx); return nil })
	g.Go(func() error { n.wakeMoved(ctx); return nil })
	go m.room.run(ctx) // not in g: the disk may hang
	g.Go(func() error { m.keeper.RunScrubber(ctx, patrolEvery, n.keptHere); return nil })
	g.Go(func() error { n.watchExpulsion(ctx); return nil })
	g.Go(func() error {
		if err := m.agent.Register(ctx); err != nil {
			if ctx.Err() == nil {
				n.fail(&exit{fmt.Errorf("the cluster does not take this node: %w", err), exitExpelled})
			}
			return nil
		}
		m.agent.Run(ctx)
		return nil
	})
}

// expulsionEvery is how often a node without a lease asks whether it is still a member.
const expulsionEvery = 5 * time.Second

// watchExpulsion stops the node when the others have removed it. Nobody else tells it: they
// refuse its connections.
func (n *Node) watchExpulsion(ctx context.Context) {
	for tick := time.NewTicker(expulsionEvery); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			tick.Stop()
			return
		}
		if !n.member.agent.Lease().Held() && n.member.agent.Expelled(ctx) {
			n.fail(&exit{errors.New("the other nodes refuse this one: it was removed from the cluster, or was off until its certificate expired; see \"A node is gone for good\" in OPERATIONS"), exitExpelled})
			return
		}
	}
}

// leaveTime is how long requests of other nodes may continue when this node stops.
// Requests that wait for the tenant's next owner are delayed for as long.
const leaveTime = 4 * time.Second

// leaveTenants stops the workers. It must be called before the node releases its lease.
func (n *Node) leaveTenants(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leaveTime)
	defer cancel()
	n.manager.Close(ctx)
}
