package relay

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/gateway"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// cluster is three nodes in this process. They share one state, and each has its own key table, a
// real gateway on loopback, and fake workers behind unix sockets.
type cluster struct {
	tb      testing.TB
	network testNetwork
	nodes   map[string]*node

	mu        sync.Mutex
	st        *state.State
	raftIndex uint64
	epochs    map[bulkhead.TenantID]bulkhead.Epoch
}

// testNetwork connects the nodes of a test cluster.
type testNetwork interface {
	// attach adds a node to the network.
	attach(id string) endpoint
	// disconnect closes a node's connections and refuses new ones.
	disconnect(id string)
}

// endpoint is a node's access to the network.
type endpoint interface {
	Dialer
	Caller
	Streams
	Calls
}

// node is one member of a test cluster.
type node struct {
	c            *cluster
	id           string
	table        *keytable.Table
	router       *Router
	gateway      *gateway.Gateway
	addr         string
	workers      *fakeWorkers
	lagging      atomic.Bool   // if true, the node's table of API keys misses new cluster changes
	hasLease     atomic.Bool   // the node holds its lease, the time-limited right to serve tenants
	leaseExpired chan struct{} // closed to make WaitLeaseExpired return for this node
	reg          *prometheus.Registry
}

func newCluster(tb testing.TB, network testNetwork, change func(*Config)) *cluster {
	tb.Helper()
	c := &cluster{tb: tb, network: network, st: state.New(), nodes: map[string]*node{}, epochs: map[bulkhead.TenantID]bulkhead.Epoch{}}
	c.apply(&command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("key"), Node: nodeRecord("n1")})
	for _, id := range []string{"n2", "n3"} {
		hash := sha256.Sum256([]byte(id))
		c.apply(&command.CreateJoinToken{ID: "t-" + id, Key: hash[:], ExpiresAt: clockStart.Add(time.Hour).UnixMilli()})
		c.apply(&command.JoinNode{Token: "t-" + id, Node: nodeRecord(id)})
	}
	for _, name := range []string{"acme", "globex"} {
		c.apply(applyTenantCommand(name))
		c.createKey(name, keyOf(name))
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.nodes[id] = c.start(id, change)
	}
	c.assign("acme", "n1")
	c.assign("globex", "n1")
	return c
}

var clockStart = time.UnixMilli(1_700_000_000_000)

func nodeRecord(id string) command.Node {
	return command.Node{ID: id, Addr: "127.0.0.1:1", Level: 1, DiskID: "disk-" + id, Boot: "boot-" + id}
}

func applyTenantCommand(name string) *command.Apply {
	id := bulkhead.TenantID(name)
	return &command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: name}, Spec: &manifest.Tenant{Owner: "o@x.example", CostCenter: "CC-1"}},
		{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: id, Name: "chat"}, Spec: &manifest.Project{
			Environments: map[string]manifest.Environment{"prod": {}},
		}},
		{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: id, Project: "chat", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "d@x.example"}},
	}}
}

func keyOf(tenant string) string { return "bh_" + tenant + "_0123456789abcdefghijklmnopqrstuv" }

// apply applies a command and updates the key table of every node that is not lagging.
func (c *cluster) apply(cmd command.Command) {
	c.tb.Helper()
	if err := c.propose(cmd); err != nil {
		c.tb.Fatalf("%T: %v", cmd, err)
	}
}

func (c *cluster) propose(cmd command.Command) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.raftIndex++
	raw, err := state.Encode(cmd, fmt.Sprint("c", c.raftIndex), clockStart)
	if err != nil {
		return err
	}
	env, err := state.Decode(raw)
	if err != nil {
		return err
	}
	if _, err := c.st.Apply(c.raftIndex, env); err != nil {
		return err
	}
	for _, n := range c.nodes {
		n.syncTable()
	}
	return nil
}

func (n *node) syncTable() {
	if !n.lagging.Load() {
		n.table.Sync(n.c.st)
	}
}

func (c *cluster) createKey(tenant, secret string) {
	c.tb.Helper()
	h := sha256.Sum256([]byte(secret))
	c.apply(&command.CreateKey{Key: command.Key{
		ID: bulkhead.KeyID("key_" + secret[len(secret)-20:] + tenant), Hash: h[:], Display: "bh_...", Tenant: bulkhead.TenantID(tenant),
		Project: "chat", Env: "prod", Account: "bot",
	}})
}

// assign assigns a tenant to node, or to no node if node is empty.
func (c *cluster) assign(tenant, node string) {
	c.tb.Helper()
	t, _ := c.st.View().Tenant(bulkhead.TenantID(tenant))
	if t.Assigned != node {
		c.apply(&command.Assign{Moves: []command.Move{{Tenant: t.ID, From: t.Assigned, To: node}}})
	}
}

// registerNewWorker registers a new worker generation (epoch) for the tenant on node, as starting a worker does.
func (c *cluster) registerNewWorker(tenant bulkhead.TenantID, node string) (bulkhead.Epoch, error) {
	if err := c.propose(&command.BeginEpoch{Tenant: tenant, Node: node, PublicKey: make([]byte, 32)}); err != nil {
		return 0, err
	}
	t, _ := c.st.View().Tenant(tenant)
	return t.Epoch, nil
}

func (c *cluster) start(id string, change func(*Config)) *node {
	tb := c.tb
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	n := &node{c: c, id: id, table: keytable.NewTable(), addr: l.Addr().String(), leaseExpired: make(chan struct{}), reg: prometheus.NewRegistry()}
	n.table.Sync(c.st)
	n.hasLease.Store(true)
	n.workers = &fakeWorkers{node: n, runningWorkers: map[bulkhead.TenantID]*fakeWorker{}, handlers: map[bulkhead.TenantID]http.HandlerFunc{}}
	placement := c.network.attach(id)
	cfg := Config{
		Node: id, Table: n.table, Workers: n.workers, Dialer: placement, Caller: placement, HoldsLease: n.hasLease.Load, Metrics: n.reg,
		AdmitRemote: func(t bulkhead.TenantID) (func(), error) { return n.gateway.AdmitRemote(t) },
		Members:     func() []string { return []string{"n1", "n2", "n3"} },
		WaitLeaseExpired: func(ctx context.Context, node string) error {
			select {
			case <-c.nodes[node].leaseExpired:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		},
		MoveTimeout: 20 * time.Second, KeepaliveTimeout: 20 * time.Second, FenceGrace: time.Millisecond,
	}
	if change != nil {
		change(&cfg)
	}
	if n.router, err = New(cfg); err != nil {
		tb.Fatal(err)
	}
	n.gateway, err = gateway.New(gateway.Config{Listener: l, Keys: &keyTableAdapter{n.table, &n.hasLease}, Tokens: fakeTokens{n}, Workers: n.router,
		TenantLimits: gateway.TenantLimits{InFlight: 128, RejectionDelay: time.Millisecond}})
	if err != nil {
		tb.Fatal(err)
	}
	n.router.Register(placement, placement)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { n.router.Run(ctx) })
	wg.Go(func() {
		if err := n.gateway.Run(context.Background()); err != nil {
			tb.Errorf("run: %v", err)
		}
	})
	tb.Cleanup(func() {
		n.gateway.Close()
		c.network.disconnect(id)
		cancel()
		wg.Wait()
		n.workers.close()
		testbed.Eventually(tb, "requests to stop waiting at "+id, func() bool { return n.router.metrics.waitingRequests.Load() == 0 })
		testbed.Eventually(tb, "inbound streams to close at "+id, func() bool { return n.router.metrics.inboundStreams.Load() == 0 })
		testbed.Eventually(tb, "worker handles to be released at "+id, func() bool { return n.workers.openHandles.Load() == 0 })
		testbed.Eventually(tb, "outbound streams to close at "+id, func() bool {
			n.router.mu.Lock()
			defer n.router.mu.Unlock()
			return len(n.router.streams) == 0
		})
	})
	return n
}

type keyTableAdapter struct {
	table *keytable.Table
	ready *atomic.Bool
}

func (k *keyTableAdapter) Lookup(hash *[32]byte) (gateway.Identity, bool) {
	e := k.table.Lookup(hash)
	if e == nil {
		return gateway.Identity{}, false
	}
	return gateway.Identity{Tenant: e.Tenant, Key: e.KeyID, Rev: e.Rev(), Revoked: e.Revoked, TenantSuspended: e.TenantSuspended()}, true
}

func (k *keyTableAdapter) Ready() bool { return k.ready.Load() }

// client is a raw HTTP connection from a test client to a node's gateway.
type client struct {
	net.Conn
	tb testing.TB
	r  *bufio.Reader
}

func (n *node) dial(tb testing.TB) *client {
	tb.Helper()
	c, err := net.Dial("tcp", n.addr)
	if err != nil {
		tb.Fatal(err)
	}
	c.SetDeadline(time.Now().Add(30 * time.Second)) // Fail instead of hanging.
	tb.Cleanup(func() { c.Close() })
	return &client{Conn: c, tb: tb, r: bufio.NewReader(c)}
}

func (c *client) send(text string) {
	c.tb.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.tb.Fatal(err)
	}
}

func (c *client) readResponse() (*http.Response, string) {
	c.tb.Helper()
	res, err := http.ReadResponse(c.r, nil)
	if err != nil {
		c.tb.Fatalf("read response: %v", err)
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		c.tb.Fatalf("read body: %v after %d bytes", err, len(body))
	}
	return res, string(body)
}

// post returns the text of a POST request with the tenant's key.
func post(tenant, body string) string { return postWith(keyOf(tenant), body) }

func postWith(key, body string) string {
	return "POST /v1/responses HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer " + key + "\r\n" +
		fmt.Sprintf("Content-Length: %d\r\n\r\n", len(body)) + body
}

// roundTrip sends a request on a new connection and checks the response's status and body.
func (n *node) roundTrip(tb testing.TB, request string, status int, contains string) *http.Response {
	tb.Helper()
	c := n.dial(tb)
	c.send(request)
	return c.expect(status, contains)
}

func (c *client) expect(status int, contains string) *http.Response {
	c.tb.Helper()
	res, body := c.readResponse()
	if res.StatusCode != status || !strings.Contains(body, contains) {
		c.tb.Fatalf("%d %.300s; want %d with %q", res.StatusCode, body, status, contains)
	}
	return res
}

// counterValue returns the value of a Prometheus counter.
func (n *node) counterValue(tb testing.TB, c prometheus.Counter) int {
	tb.Helper()
	var m dto.Metric
	if err := c.Write(&m); err != nil {
		tb.Fatal(err)
	}
	return int(m.GetCounter().GetValue())
}

var errDisconnected = errors.New("the network is cut")

func toRawJSON(in any, raw *json.RawMessage) error {
	b, err := json.Marshal(in)
	*raw = b
	return err
}
