package controller

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// fakeCluster simulates a cluster inside a synctest bubble. All nodes share one real state machine,
// as if replication were instantaneous. The test controls leadership, crashes and partitions.
type fakeCluster struct {
	t         *testing.T
	startedAt time.Time
	authority *ca.CA

	mu             sync.Mutex
	state          *state.State
	raftIndex      uint64
	leader         string
	term           uint64
	members        []cluster.Member
	nodes          map[string]*fakeNode
	tenantMoves    []timedTenantMove
	raftLogBlocked bool // proposals hang until they time out
}

// timedTenantMove is a committed move of a tenant to a node, with its time since the start of the test.
type timedTenantMove struct {
	at time.Duration
	command.Move
}

// fakeNode is one node of a fakeCluster. It implements Raft, Peers and the callbacks of AgentConfig.
type fakeNode struct {
	*fakeCluster
	id             string
	controller     *Controller
	agent          *Agent
	cancel         context.CancelFunc
	done           chan struct{}
	leaderWatchers []chan struct{}

	// If set, the node registers with this command instead of the one that matches the cluster state.
	startCommandOverride *command.StartNode
	earlierBootIDs       []string // boot IDs recorded on the node's disk

	// The following fields are guarded by fakeCluster.mu.
	handlers                 map[string]callHandler
	down, partitioned        bool
	diskIsFull               bool
	missingReplicatedItems   []string // names of the replicated files and secrets that the node lacks
	checksums                []state.Checksums
	clockSkew                time.Duration
	unappliedEntries         uint64 // number of committed entries that the node has not applied
	leaseDeadlineNanos       int64
	workerKillCount          int
	tenantReleasesInProgress int
	releasedTenants          map[bulkhead.TenantID]bool
	tenantReleaseDelay       time.Duration
	inFlightRequests         map[bulkhead.TenantID]int
	certificate              *tls.Certificate
	disconnectedPeers        []string
	membershipChanges        []string // Raft membership changes that the node has made, such as "add n3"
}

func newFakeCluster(t *testing.T, nodes, tenants int) *fakeCluster {
	auth, err := ca.New("testing")
	if err != nil {
		t.Fatal(err)
	}
	f := &fakeCluster{t: t, startedAt: time.Now(), authority: auth, state: state.New(), nodes: map[string]*fakeNode{}}
	for i := range nodes {
		f.addMember(fmt.Sprintf("n%d", i+1))
	}
	for i := range tenants {
		f.mustApply(&command.Apply{Upsert: []manifest.Object{tenantObject(fmt.Sprintf("t%02d", i), nil)}})
	}
	return f
}

func tenantObject(name string, p *manifest.Placement) manifest.Object {
	tier := "standard"
	if p != nil && p.Node != "" {
		tier = "dedicated"
	}
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: name},
		Spec: &manifest.Tenant{Owner: "owner@bank.example", CostCenter: "CC-1", Tier: tier, Placement: p},
	}
}

// addMember adds a node to the state and to the Raft configuration. The first node founds the cluster.
func (f *fakeCluster) addMember(id string) {
	n := nodeSpec(id)
	if len(f.nodes) == 0 {
		f.mustApply(&command.InitCluster{ID: "testing", CACert: f.authority.CertPEM(), CAKey: []byte("sealed"), Node: n})
	} else {
		token := "token-" + id
		f.mustApply(&command.CreateJoinToken{ID: token, Key: make([]byte, 32), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
		f.mustApply(&command.JoinNode{Token: token, Node: n})
	}
	f.members = append(f.members, cluster.Member{ID: id, Voter: true, Alive: true, Stable: true})
	f.addFakeNode(id)
}

func nodeSpec(id string) command.Node {
	return command.Node{ID: id, Addr: id + ".bank.example:8082", Level: 1, DiskID: "disk-" + id, Boot: "boot-" + id}
}

func (f *fakeCluster) addFakeNode(id string) *fakeNode {
	n := &fakeNode{
		fakeCluster: f, id: id, handlers: map[string]callHandler{},
		releasedTenants: map[bulkhead.TenantID]bool{}, inFlightRequests: map[bulkhead.TenantID]int{},
	}
	f.nodes[id] = n
	n.certificate = f.issueCertificate(id, ca.NodeTTL)
	return n
}

func (f *fakeCluster) issueCertificate(id string, ttl time.Duration) *tls.Certificate {
	key, err := ca.NewKey()
	if err != nil {
		f.t.Fatal(err)
	}
	csr, err := ca.NewCSR(key)
	if err != nil {
		f.t.Fatal(err)
	}
	chain, err := f.authority.Sign(csr, id, ttl)
	if err != nil {
		f.t.Fatal(err)
	}
	identity, err := ca.Identity(chain, key)
	if err != nil {
		f.t.Fatal(err)
	}
	return identity
}

// run starts all nodes with n1 as the leader.
func (f *fakeCluster) run() {
	f.elect("n1")
	for _, id := range f.nodeIDs() {
		f.nodes[id].run()
	}
	f.t.Cleanup(func() {
		for _, id := range f.nodeIDs() {
			f.nodes[id].stop()
		}
	})
}

func (f *fakeCluster) nodeIDs() (ids []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.nodes {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func (n *fakeNode) run() {
	n.stop()
	var err error
	n.controller, err = New(Config{
		Node: n.id, Raft: n, Peers: n, Clock: n,
		CA:         func(state.Cluster) (*ca.CA, error) { return n.authority, nil },
		ClusterKey: func() ([]byte, error) { return []byte("the cluster key"), nil },
	})
	if err != nil {
		n.t.Fatal(err)
	}
	self, _ := n.state.View().Node(n.id)
	start := command.StartNode{ID: n.id, Addr: self.Addr, Level: self.Level, DiskID: self.DiskID, Boot: self.Boot}
	if n.startCommandOverride != nil {
		start = *n.startCommandOverride
	}
	n.agent, err = n.controller.NewAgent(AgentConfig{
		Start: start, EarlierBoots: n.earlierBootIDs,
		Page: n, KillWorkers: n.killWorkers, OnLeaseAcquired: func() {}, Reports: n.reports, Release: n.releaseWorker, DiskFull: n.diskFull,
		Certificate: n.cert, SetIdentity: n.setIdentity,
	})
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.done = cancel, make(chan struct{})
	go func() {
		defer close(n.done)
		var both sync.WaitGroup
		both.Go(func() { n.controller.Run(ctx) })
		both.Go(func() { n.agent.Run(ctx) })
		both.Wait()
	}()
}

func (n *fakeNode) stop() {
	if n.cancel != nil {
		n.cancel()
		<-n.done
	}
}

// crash stops the node without letting it return its lease.
func (n *fakeNode) crash() {
	n.withLock(func() { n.down = true })
	n.cancel()
}

func (f *fakeCluster) withLock(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// elect starts a new term with the node as its leader. An empty ID leaves the cluster leaderless.
func (f *fakeCluster) elect(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = id
	f.term++
	for _, n := range f.nodes {
		for _, w := range n.leaderWatchers {
			select {
			case w <- struct{}{}:
			default:
			}
		}
	}
}

func (f *fakeCluster) mustApply(cmd command.Command) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, err := f.apply(cmd)
	if err != nil {
		f.t.Fatalf("%T: %v", cmd, err)
	}
	return r
}

func (f *fakeCluster) apply(cmd command.Command) (any, error) {
	f.raftIndex++
	raw, err := state.Encode(cmd, fmt.Sprintf("id-%d", f.raftIndex), time.Now())
	if err != nil {
		return nil, err
	}
	env, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	if a, ok := cmd.(*command.Assign); ok {
		f.checkAndRecordTenantMoves(a)
	}
	return f.state.Apply(f.raftIndex, env)
}

// checkAndRecordTenantMoves records the moves and fails the test if a tenant is taken from a node that may
// still serve it.
func (f *fakeCluster) checkAndRecordTenantMoves(a *command.Assign) {
	for _, m := range a.Moves {
		f.tenantMoves = append(f.tenantMoves, timedTenantMove{time.Since(f.startedAt), m})
		from := f.nodes[m.From]
		if t, ok := f.state.View().Tenant(m.Tenant); ok && from == nil {
			from = f.nodes[t.Node] // the node on which the tenant's worker last started
		}
		if from == nil || from.agent == nil || from.releasedTenants[m.Tenant] {
			continue
		}
		if from.leaseDeadlineNanos > int64(time.Since(f.startedAt)+from.clockSkew) && !from.down {
			f.t.Errorf("%s was taken from %s, which holds a lease and has not released it", m.Tenant, m.From)
		}
	}
}

func (f *fakeCluster) tenantsPerNode() map[string]int {
	counts := map[string]int{}
	for _, id := range f.state.View().Tenants() {
		t, _ := f.state.View().Tenant(id)
		counts[t.Assigned]++
	}
	return counts
}

func (f *fakeCluster) tenantMovesSince(at time.Duration) (list []timedTenantMove) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.tenantMoves {
		if m.at >= at {
			list = append(list, m)
		}
	}
	return list
}

// nodeSnapshot is a copy of the fields of a fakeNode that tests assert on.
type nodeSnapshot struct {
	workerKillCount, tenantReleasesInProgress int
	leaseDeadlineNanos                        int64
	membershipChanges, disconnectedPeers      []string
	memberCount                               int
}

func (n *fakeNode) snapshot() nodeSnapshot {
	n.mu.Lock()
	defer n.mu.Unlock()
	return nodeSnapshot{n.workerKillCount, n.tenantReleasesInProgress, n.leaseDeadlineNanos, slices.Clone(n.membershipChanges), slices.Clone(n.disconnectedPeers), len(n.members)}
}

func (f *fakeCluster) lastIndex() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.raftIndex
}

func (f *fakeCluster) now() time.Duration { return time.Since(f.startedAt) }
