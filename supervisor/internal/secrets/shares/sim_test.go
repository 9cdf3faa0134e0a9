package shares

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// simCluster simulates a cluster whose nodes share one real state machine and communicate over a network
// that can be partitioned.
type simCluster struct {
	*testing.T
	mu                 sync.Mutex
	raftIndex          uint64
	state              *state.State
	stateWatchChannels map[chan struct{}]bool
	nodes              map[string]*simNode
	partitioned        map[string]bool // nodes that can neither call nor be called
	clusterKeyBox      *seal.Box
}

// simNode is a simulated node that stores its key shares in a real directory.
type simNode struct {
	*Exchange
	cluster       *simCluster
	id            string
	dir           string
	keyShareStore *Store
	dataKeyRing   *Ring
	handlers      map[string]func(context.Context, string, json.RawMessage) (any, error)
	stop          func()
	outgoingCalls atomic.Int64 // number of calls that the node has made
}

// newSimCluster starts nodes n1, n2, ... and creates the tenant acme. It must run in a synctest bubble.
func newSimCluster(t *testing.T, nodes int) *simCluster {
	t.Helper()
	box, err := seal.New("test", []byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	w := &simCluster{T: t, state: state.New(), stateWatchChannels: map[chan struct{}]bool{}, nodes: map[string]*simNode{}, partitioned: map[string]bool{}, clusterKeyBox: box}
	w.createTenant("acme")
	for i := range nodes {
		w.join(fmt.Sprintf("n%d", i+1))
	}
	return w
}

func (w *simCluster) State() *state.State { return w.state }

func (w *simCluster) Watch() (<-chan struct{}, func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := make(chan struct{}, 1)
	w.stateWatchChannels[c] = true
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.stateWatchChannels, c)
	}
}

func (w *simCluster) propose(cmd command.Command) any {
	w.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.raftIndex++
	raw, err := state.Encode(cmd, fmt.Sprintf("c%d", w.raftIndex), time.Now())
	if err != nil {
		w.Fatal(err)
	}
	env, err := state.Decode(raw)
	if err != nil {
		w.Fatal(err)
	}
	result, err := w.state.Apply(w.raftIndex, env)
	if err != nil {
		w.Fatalf("%T: %v", cmd, err)
	}
	for c := range w.stateWatchChannels {
		select {
		case c <- struct{}{}:
		default:
		}
	}
	return result
}

func (w *simCluster) createTenant(name string) {
	w.Helper()
	w.propose(&command.Apply{Upsert: []manifest.Object{{
		Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: name},
		Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"},
	}}})
}

// join adds a node to the cluster and starts it.
func (w *simCluster) join(id string) *simNode {
	w.Helper()
	n := command.Node{ID: id, Addr: id + ".example:8082", Version: "v1", Level: 1, DiskID: "r-" + id, Boot: "b-" + id, Starts: 1}
	if _, initialized := w.state.View().Cluster(); !initialized {
		w.propose(&command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: n})
	} else {
		w.propose(&command.CreateJoinToken{ID: "t-" + id, Key: make([]byte, 32), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
		w.propose(&command.JoinNode{Token: "t-" + id, Node: n})
	}
	return w.start(id, filepath.Join(w.TempDir(), id))
}

// start starts a node that stores its key shares in dir.
func (w *simCluster) start(id, dir string) *simNode {
	w.Helper()
	store, err := Open(dir, nil)
	if err != nil {
		w.Fatal(err)
	}
	n := &simNode{cluster: w, id: id, dir: dir, keyShareStore: store, handlers: map[string]func(context.Context, string, json.RawMessage) (any, error){}}
	n.Exchange, err = NewExchange(Config{Node: id, Store: store, Cluster: w, Peers: n})
	if err != nil {
		w.Fatal(err)
	}
	n.dataKeyRing = NewRing(w.clusterKeyBox, n.Exchange)
	n.Register(n)
	ctx, stop := context.WithCancel(w.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); n.Run(ctx) }()
	n.stop = sync.OnceFunc(func() { stop(); <-ended; n.Close(); store.Close() })
	w.Cleanup(n.stop)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes[id] = n
	return n
}

// HandleCall implements Mux.
func (n *simNode) HandleCall(method string, h func(context.Context, string, json.RawMessage) (any, error)) {
	n.handlers[method] = h
}

// Call implements Peers like cluster/transport: messages are encoded as JSON, and errors keep only the
// public fields of a *bulkhead.Error. Calls to or from a partitioned node time out.
func (n *simNode) Call(ctx context.Context, node, method string, in, out any) error {
	n.outgoingCalls.Add(1)
	n.cluster.mu.Lock()
	peer, partitioned := n.cluster.nodes[node], n.cluster.partitioned[n.id] || n.cluster.partitioned[node]
	n.cluster.mu.Unlock()
	if peer == nil {
		return errors.New("connection refused")
	}
	if partitioned {
		<-ctx.Done()
		return ctx.Err()
	}
	time.Sleep(time.Millisecond) // network latency, in simulated time
	raw, err := json.Marshal(in)
	if err != nil {
		return err
	}
	response, err := peer.handlers[method](ctx, n.id, raw)
	if err != nil {
		e := bulkhead.AsError(err)
		return &bulkhead.Error{Kind: e.Kind, Code: e.Code, Message: e.Message}
	}
	raw, err = json.Marshal(response)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

// partition disconnects the given nodes and reconnects all others.
func (w *simCluster) partition(nodes ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.partitioned)
	for _, n := range nodes {
		w.partitioned[n] = true
	}
}

// nodesWithShare returns the IDs of the nodes that store the key share.
func (w *simCluster) nodesWithShare(tenant bulkhead.TenantID, id []byte) []string {
	var out []string
	for i := range len(w.nodes) {
		n := w.nodes[fmt.Sprintf("n%d", i+1)]
		if n != nil && n.keyShareStore.Has(tenant, id) {
			out = append(out, n.id)
		}
	}
	return out
}

// createDataKey creates the tenant's data key on this node and commits it. It returns the key and the key share ID.
func (n *simNode) createDataKey(tenant bulkhead.TenantID) (key, id []byte) {
	n.cluster.Helper()
	key, wrapped, id, err := n.dataKeyRing.NewDataKey(n.cluster.Context(), tenant)
	if err != nil {
		n.cluster.Fatal(err)
	}
	got := n.cluster.propose(&command.SetDataKey{Tenant: tenant, Wrapped: wrapped, ShareID: id}).(command.DataKey)
	if string(got.ShareID) != string(id) {
		n.cluster.Fatal("the tenant already has another data key")
	}
	return key, id
}

// unwrapDataKey unwraps the tenant's data key on this node.
func (n *simNode) unwrapDataKey(tenant bulkhead.TenantID) ([]byte, error) {
	t, ok := n.cluster.state.View().Tenant(tenant)
	if !ok {
		return nil, errors.New("no such tenant")
	}
	return n.dataKeyRing.UnwrapDataKey(n.cluster.Context(), tenant, t.DataKey, t.ShareID)
}

// markForDestruction begins the tenant's erasure and advances it to the step in which key shares are destroyed
// (StepShred).
func (w *simCluster) markForDestruction(tenant bulkhead.TenantID) {
	w.Helper()
	e := w.propose(&command.BeginErasure{ID: "e-" + string(tenant), Tenant: tenant, Reason: "the team has left", By: "admin@bank.example"}).(command.Erasure)
	for _, n := range w.state.View().Nodes() {
		w.propose(&command.AdvanceErasure{Tenant: tenant, ID: e.ID, Step: command.StepDrain, Node: n.ID})
	}
	w.propose(&command.AdvanceErasure{Tenant: tenant, ID: e.ID, Step: command.StepDrain, Next: command.StepExport})
	w.propose(&command.AdvanceErasure{Tenant: tenant, ID: e.ID, Step: command.StepExport, Next: command.StepRetain})
	w.propose(&command.AdvanceErasure{Tenant: tenant, ID: e.ID, Step: command.StepRetain, Next: command.StepShred})
}

// destroyKeyShareOnAllNodes destroys the tenant's key share on every node and completes that step of the tenant's
// erasure (StepShred).
func (w *simCluster) destroyKeyShareOnAllNodes(tenant bulkhead.TenantID) {
	w.Helper()
	e, _ := w.state.View().Erasure(tenant)
	for _, n := range w.nodes {
		if err := n.keyShareStore.Destroy(tenant, e.ShareID); err != nil {
			w.Fatal(err)
		}
		w.propose(&command.AdvanceErasure{Tenant: tenant, ID: e.ID, Step: command.StepShred, Node: n.id})
	}
	w.propose(&command.AdvanceErasure{Tenant: tenant, ID: e.ID, Step: command.StepShred, Next: command.StepDeleteState})
}
