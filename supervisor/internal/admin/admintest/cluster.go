package admintest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Cluster applies commands directly to a state machine, without Raft. It implements admin.Cluster and
// admin.DataPlane.
type Cluster struct {
	state          *state.State
	receiptSigners map[bulkhead.TenantID]*receiptSigner // unguarded: only the test's goroutine uses it

	mu                   sync.Mutex
	logIndex             uint64
	now                  time.Time // timestamp of the next command
	outageErr            error
	proposeHook          func(command.Command) error
	tenantsPassedToAwait []bulkhead.TenantID
}

func newCluster() *Cluster {
	return &Cluster{state: state.New(), now: time.Now(), receiptSigners: map[bulkhead.TenantID]*receiptSigner{}}
}

// ProposeID implements admin.Cluster.
func (c *Cluster) ProposeID(_ context.Context, id string, cmd command.Command) (any, error) {
	c.mu.Lock()
	hook, err := c.proposeHook, c.outageErr
	c.mu.Unlock()
	if err == nil && hook != nil {
		err = hook(cmd)
	}
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	raw, err := state.Encode(cmd, id, c.now)
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeCommandTooLarge, "The change is too large; split it.").WithCause(err)
	}
	envelope, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	c.logIndex++
	c.now = c.now.Add(time.Millisecond)
	return c.state.Apply(c.logIndex, envelope)
}

// Propose is like ProposeID with a random command ID.
func (c *Cluster) Propose(ctx context.Context, cmd command.Command) (any, error) {
	return c.ProposeID(ctx, "test-"+rand.Text(), cmd)
}

// State implements admin.Cluster.
func (c *Cluster) State() *state.State { return c.state }

// Healthy implements admin.Cluster.
func (c *Cluster) Healthy() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outageErr
}

// Await implements admin.DataPlane. It does not wait, but only remembers the tenant, so that a test can get it
// from Awaited.
func (c *Cluster) Await(_ context.Context, id bulkhead.TenantID, rev uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if tenant, ok := c.state.View().Tenant(id); ok && tenant.Rev != rev {
		return fmt.Errorf("waited for revision %d of %s, which is at %d", rev, id, tenant.Rev)
	}
	c.tenantsPassedToAwait = append(c.tenantsPassedToAwait, id)
	return nil
}

// Awaited returns the tenants that were passed to Await since the last call.
func (c *Cluster) Awaited() []bulkhead.TenantID {
	c.mu.Lock()
	defer c.mu.Unlock()
	awaited := c.tenantsPassedToAwait
	c.tenantsPassedToAwait = nil
	return awaited
}

// SetProposeHook sets a function that is called before each command is applied; nil removes it. The hook can
// reject the command by returning an error, or propose another command to simulate a concurrent write.
func (c *Cluster) SetProposeHook(hook func(command.Command) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proposeHook = hook
}

// AdvanceClock moves the clock that timestamps commands. Otherwise it advances by 1 ms per command.
func (c *Cluster) AdvanceClock(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

// SetDown makes every later command and health check fail with err, or succeed again if err is nil.
func (c *Cluster) SetDown(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outageErr = err
}

// AssignTenants assigns all unassigned tenants to the fixture's node, as the controller of a real cluster would.
func (f *Fixture) AssignTenants(t testing.TB) {
	t.Helper()
	statetest.AssignTenants(f.Cluster.State(), func(cmd command.Command) {
		_, err := f.Cluster.Propose(context.Background(), cmd)
		requireNoError(t, err)
	})
}

// receiptSigner signs batches of usage receipts in place of a tenant's worker. It is valid for one epoch, which
// is one run of that worker with its own signing key.
type receiptSigner struct {
	key        ed25519.PrivateKey
	epoch      bulkhead.Epoch
	merkleTree receipt.Frontier
	lastSeq    uint64 // sequence number of the last receipt
}

// CommitReceipts adds receipts of one tenant to the ledger and to the request log of the tenant's fake worker. It
// fills in their sequence numbers, epoch and salt.
func (f *Fixture) CommitReceipts(t testing.TB, receipts ...receipt.Receipt) {
	t.Helper()
	tenant := receipts[0].Tenant
	signer := f.receiptSignerForTenant(t, tenant)
	batch := &receipt.Batch{
		Tenant: tenant,
		Epoch:  signer.epoch,
		From:   signer.lastSeq + 1,
		Zone:   ledger.TimeZone(f.Cluster.State().View(), tenant),
	}

	for i := range receipts {
		r := &receipts[i]
		signer.lastSeq++
		r.Seq = signer.lastSeq
		r.Epoch = signer.epoch
		r.Salt = strings.Repeat("ab", 16)
		requireNoError(t, r.Validate())

		line := r.AppendJSON(nil)
		batch.Leaves = append(batch.Leaves, line)
		signer.merkleTree.Append(receipt.LeafHash(line))
		f.Workers.appendToLog(tenant, line)
	}

	batch.To = signer.lastSeq
	batch.TreeSize = signer.merkleTree.Size()
	batch.Root = signer.merkleTree.Root()
	signed, err := receipt.SignBatch(batch, signer.key)
	requireNoError(t, err)
	_, err = f.Cluster.Propose(context.Background(), &command.CommitReceipts{Tenant: tenant, Batch: signed})
	requireNoError(t, err)
}

// FailOver simulates that a tenant's worker is replaced by a new one, as after a node failure. Later usage
// receipts are signed with a new key and a new epoch number, but their sequence numbers continue after the last
// committed receipt.
func (f *Fixture) FailOver(t testing.TB, tenant bulkhead.TenantID) {
	t.Helper()
	previous := f.receiptSignerForTenant(t, tenant)
	delete(f.Cluster.receiptSigners, tenant)
	next := f.receiptSignerForTenant(t, tenant)
	next.merkleTree, next.lastSeq = previous.merkleTree, previous.lastSeq
}

// receiptSignerForTenant returns the signer of the tenant's usage receipts. If there is none, it generates a key and registers
// it with the cluster, as a starting worker does.
func (f *Fixture) receiptSignerForTenant(t testing.TB, tenant bulkhead.TenantID) *receiptSigner {
	t.Helper()
	if signer, ok := f.Cluster.receiptSigners[tenant]; ok {
		return signer
	}

	public, private, err := ed25519.GenerateKey(nil)
	requireNoError(t, err)
	f.AssignTenants(t)
	epoch, err := f.Cluster.Propose(context.Background(), &command.BeginEpoch{Tenant: tenant, Node: nodeID, PublicKey: public})
	requireNoError(t, err)

	signer := &receiptSigner{key: private, epoch: epoch.(bulkhead.Epoch)}
	f.Cluster.receiptSigners[tenant] = signer
	return signer
}
