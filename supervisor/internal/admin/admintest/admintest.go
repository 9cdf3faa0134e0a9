// Package admintest serves the real admin API on a cluster in memory: the real
// state machine, ledger and sealing, every command through its encoding, and a
// stand-in for the tenants' workers that answers booked receipts. It has no
// Raft, no disk but folders for uploads, and no processes.
package admintest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/blob"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// Token is the admin token of every fixture.
const Token = "bha_test_token_0123456789abcdefghijklmnop"

// Fixture is a running admin API.
type Fixture struct {
	URL           string
	API           *admin.API
	Cluster       *Cluster
	Box           *seal.Box
	PluginDir     string // binaries by their SHA-256
	WeightsDir    string // files of models, by owner and SHA-256
	UsageDir      string // files of closed months, by tenant and SHA-256
	Workers       *Workers
	AuditRecorder *AuditRecorder
	Archive       *archive.Archive // it closes months when a test calls Close
	Receipts      *proof.Prover
	Unreplicated  bool              // no other node has fetched the file of a closed month
	Alerter       *alerting.Monitor // it looks and sends when a test says so
}

// New starts the API of a node that is alone; it ends with the test.
func New(t testing.TB, log *zap.Logger) *Fixture {
	t.Helper()
	return Start(t, log, nil, nil)
}

// NewMember starts the API of a member of the fleet.
func NewMember(t testing.TB, log *zap.Logger, fleet *Membership) *Fixture {
	t.Helper()
	return Start(t, log, fleet, nil)
}

// Start starts the API of a member of the fleet, or of a node that is alone for
// nil, with what change makes of the configuration.
func Start(t testing.TB, log *zap.Logger, fleet *Membership, change func(*admin.Config)) *Fixture {
	t.Helper()
	if log == nil {
		log = zap.NewNop()
	}
	box := vault(t)
	token, err := admin.NewToken(Token)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{state: state.New(), now: time.Now()}
	f := &Fixture{Cluster: c, Box: box, PluginDir: t.TempDir(), WeightsDir: t.TempDir(), UsageDir: t.TempDir(), Workers: newWorkers(t), AuditRecorder: new(AuditRecorder)}
	signer, err := box.AuditSigner("test")
	if err != nil {
		t.Fatal(err)
	}
	f.Archive = archive.New(archive.Config{
		Cluster: c, Files: stock(f.UsageDir), Keys: box, ClusterName: "test", Signer: signer, IsLeader: func() bool { return true },
		ReplicationCheck: func(context.Context) func(*command.ArchiveUsage) bool {
			return func(*command.ArchiveUsage) bool { return !f.Unreplicated }
		},
	})
	vkey, err := box.AuditVerifier("test")
	if err != nil {
		t.Fatal(err)
	}
	key, err := note.NewVerifier(vkey)
	if err != nil {
		t.Fatal(err)
	}
	f.Receipts = &proof.Prover{
		Cluster: c, Files: stock(f.UsageDir), ReplicationCheck: func(context.Context) func(int64, ...string) bool {
			return func(int64, ...string) bool { return !f.Unreplicated }
		}, Statements: f.Archive, Signer: signer, Key: key,
	}
	usage := ledger.NewLedger(c)
	usage.Archive = f.Archive
	f.Alerter = alerting.New(alerting.Config{
		Cluster: c, Usage: usage, RecordAudit: f.AuditRecorder.Record, OpenCredential: box.OpenCredential, IsLeader: func() bool { return true }, Log: zap.NewNop(),
		Limits: func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error) {
			return admin.QueryLimits(ctx, f.Workers, tenant, nil)
		},
		KeyNetworks: func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error) {
			return admin.QueryKeyNetworks(ctx, f.Workers, tenant)
		},
	})
	cfg := admin.Config{
		Token: token, Node: "n1", Version: "test", Plugins: stock(f.PluginDir), Weights: stock(f.WeightsDir),
		Cluster: c, Effects: c, Vault: box, Workers: f.Workers, Usage: usage, Statements: f.Archive, Receipts: f.Receipts, Watch: f.Alerter, Log: log.WithOptions(zap.Development()),
		Trail: f.AuditRecorder, TokenReadsContent: true, Models: asleep{},
		TryPlugin: func(string, string, *os.File) error { return nil },
	}
	if fleet != nil {
		cfg.Fleet, cfg.Everywhere, cfg.Snapshots = fleet, fleet, fleet
	}
	if change != nil {
		change(&cfg)
	}
	f.API, err = admin.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(f.API)
	t.Cleanup(server.Close)
	f.URL = server.URL
	return f
}

// vault is sealed with the same key in every test.
func vault(t testing.TB) *seal.Box {
	t.Helper()
	box, err := seal.New("test", []byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	return box
}

// asleep answers that every tenant has one hosted model, which has printed a line.
type asleep struct{}

func (asleep) Models(_ context.Context, _ bulkhead.TenantID, output string) (wire.HostedModels, error) {
	out := wire.HostedModels{Models: []wire.HostedModel{{Model: "tiny", Node: "n1", State: "asleep", Since: time.Unix(0, 0).UTC()}}}
	if output == "tiny" {
		out.Output = "loaded \x1b[2Jall\n"
	}
	return out, nil
}

// stock is a folder for uploads on a disk without end. Nothing is deleted there.
func stock(dir string) *blob.Store {
	return blob.Open(blob.Config{Dir: dir, Mode: 0o500, CheckSpace: func(int64) error { return nil }})
}

// Cluster is a state machine without Raft.
type Cluster struct {
	mu     sync.Mutex
	state  *state.State
	index  uint64
	now    time.Time
	down   error // see SetDown
	before func(command.Command) error
	awaits []bulkhead.TenantID // see Awaited
	keys   map[bulkhead.TenantID]*books
}

// books are a tenant's epoch, to sign receipts with.
type books struct {
	key   ed25519.PrivateKey
	epoch bulkhead.Epoch
	tree  receipt.Frontier
	seq   uint64
}

// ProposeID implements admin.Cluster.
func (c *Cluster) ProposeID(_ context.Context, id string, cmd command.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.down != nil {
		return nil, c.down
	}
	if c.before != nil {
		if err := c.before(cmd); err != nil {
			return nil, err
		}
	}
	raw, err := state.Encode(cmd, id, c.now)
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeCommandTooLarge, "The change is too large; split it.").WithCause(err)
	}
	env, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	c.index++
	c.now = c.now.Add(time.Millisecond)
	return c.state.Apply(c.index, env)
}

// Propose implements ledger.Cluster.
func (c *Cluster) Propose(ctx context.Context, cmd command.Command) (any, error) {
	return c.ProposeID(ctx, "test-"+rand.Text(), cmd)
}

// State implements admin.Cluster.
func (c *Cluster) State() *state.State { return c.state }

// Healthy implements admin.Cluster.
func (c *Cluster) Healthy() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.down
}

// Await implements admin.DataPlane and remembers who was waited for.
func (c *Cluster) Await(_ context.Context, tenant bulkhead.TenantID, rev uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t, ok := c.state.View().Tenant(tenant); ok && t.Rev != rev {
		return fmt.Errorf("waited for revision %d of %s, which is at %d", rev, tenant, t.Rev)
	}
	c.awaits = append(c.awaits, tenant)
	return nil
}

// Awaited returns the tenants whose workers were waited for since the last call.
func (c *Cluster) Awaited() []bulkhead.TenantID {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.awaits
	c.awaits = nil
	return out
}

// SetProposeHook lets the test refuse commands; nil ends it.
func (c *Cluster) SetProposeHook(before func(command.Command) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.before = before
}

// AdvanceClock moves the clock that stamps commands, which stands still between them.
func (c *Cluster) AdvanceClock(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

// SetDown makes every later command and health check fail with err; nil ends it.
func (c *Cluster) SetDown(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down = err
}

// CommitReceipts brings receipts of one tenant into the ledger and into its log. Identity,
// sequence and salt are filled in.
func (f *Fixture) CommitReceipts(t testing.TB, receipts ...receipt.Receipt) {
	t.Helper()
	tenant := receipts[0].Tenant
	b := f.books(t, tenant)
	batch := &receipt.Batch{Tenant: tenant, Epoch: b.epoch, From: b.seq + 1, Zone: ledger.TimeZone(f.Cluster.State().View(), tenant)}
	for i := range receipts {
		r := &receipts[i]
		b.seq++
		r.Seq, r.Epoch, r.Salt = b.seq, b.epoch, strings.Repeat("ab", 16)
		if err := r.Validate(); err != nil {
			t.Fatal(err)
		}
		line := r.AppendJSON(nil)
		batch.Leaves = append(batch.Leaves, line)
		b.tree.Append(receipt.LeafHash(line))
		f.Workers.log(tenant, line)
	}
	batch.To, batch.TreeSize, batch.Root = b.seq, b.tree.Size(), b.tree.Root()
	raw, err := receipt.SignBatch(batch, b.key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Cluster.Propose(context.Background(), &command.CommitReceipts{Tenant: tenant, Batch: raw}); err != nil {
		t.Fatal(err)
	}
}

// FailOver gives a tenant another worker, which goes on where the ledger ends.
func (f *Fixture) FailOver(t testing.TB, tenant bulkhead.TenantID) {
	t.Helper()
	old := f.books(t, tenant)
	delete(f.Cluster.keys, tenant)
	next := f.books(t, tenant)
	next.tree, next.seq = old.tree, old.seq
}

func (f *Fixture) books(t testing.TB, tenant bulkhead.TenantID) *books {
	t.Helper()
	if b := f.Cluster.keys[tenant]; b != nil {
		return b
	}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	epoch, err := f.Cluster.Propose(context.Background(), &command.BeginEpoch{Tenant: tenant, Node: "n1", PublicKey: public})
	if err != nil {
		t.Fatal(err)
	}
	b := &books{key: private, epoch: epoch.(bulkhead.Epoch)}
	if f.Cluster.keys == nil {
		f.Cluster.keys = map[bulkhead.TenantID]*books{}
	}
	f.Cluster.keys[tenant] = b
	return b
}
