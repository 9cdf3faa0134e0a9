// Package admintest runs the real admin API on an in-memory cluster, for tests of the API and its clients.
//
// The state machine, the ledger and the sealing of secrets are real, and every command passes through its
// encoding. Raft, the other nodes and the tenants' workers are fakes that a test can control. No process is
// started, and only uploads and archives are written to disk.
package admintest

import (
	"context"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/blob"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// Token is the admin token of every fixture.
const Token = "bha_test_token_0123456789abcdefghijklmnop"

const (
	clusterName = "test"
	nodeID      = "n1"
)

// Fixture is a running admin API with its dependencies. It stops when the test ends.
type Fixture struct {
	URL           string
	API           *admin.API
	Cluster       *Cluster
	Box           *seal.Box
	Workers       *Workers
	AuditRecorder *AuditRecorder
	Receipts      *proof.Prover

	// Archive and Alerter do not run in the background. A test calls their methods itself.
	Archive *archive.Archive
	Alerter *alerting.Monitor

	// Unreplicated, if set by a test, simulates that no other node has a copy of the archived usage files yet.
	Unreplicated bool

	PluginDir  string // plugin binaries, named by their SHA-256
	WeightsDir string // uploaded model weights, stored as OWNER/SHA256
	UsageDir   string // usage archives of closed billing months, as TENANT/SHA256
}

// New starts the API of a single-node cluster. log may be nil.
func New(t testing.TB, log *zap.Logger) *Fixture {
	t.Helper()
	return Start(t, log, nil, nil)
}

// NewMember starts the API of a node whose cluster is simulated by membership.
func NewMember(t testing.TB, log *zap.Logger, membership *Membership) *Fixture {
	t.Helper()
	return Start(t, log, membership, nil)
}

// Start is like NewMember, but calls configure to adjust the API's configuration. A nil membership means a
// single-node cluster. log and configure may also be nil.
func Start(t testing.TB, log *zap.Logger, membership *Membership, configure func(*admin.Config)) *Fixture {
	t.Helper()
	if log == nil {
		log = zap.NewNop()
	}
	if membership == nil {
		membership = newMembership(nodeID)
	}
	token, err := authz.NewToken(Token)
	requireNoError(t, err)

	f := &Fixture{
		Cluster:       newCluster(),
		Box:           newFixedKeySealBox(t),
		Workers:       newWorkers(),
		AuditRecorder: new(AuditRecorder),
		PluginDir:     t.TempDir(),
		WeightsDir:    t.TempDir(),
		UsageDir:      t.TempDir(),
	}
	cfg := admin.Config{
		Node:    nodeID,
		Version: "test",
		// In development mode, zap's DPanic panics and so fails the test.
		Log:       log.WithOptions(zap.Development()),
		Auth:      authz.Config{Token: token, TokenReadsContent: true, Recorder: f.AuditRecorder},
		State:     admin.StateConfig{Cluster: f.Cluster, DataPlane: f.Cluster, Propagation: membership, Vault: f.Box},
		Cluster:   admin.ClusterConfig{Membership: membership, Snapshots: membership},
		Workloads: admin.WorkloadConfig{Workers: f.Workers, Models: fakeModels{}},
		Billing:   f.setUpBilling(t),
		Uploads: admin.UploadConfig{
			Plugins:     newBlobStore(f.PluginDir),
			Weights:     newBlobStore(f.WeightsDir),
			CheckPlugin: func(string, string, *os.File) error { return nil },
		},
	}
	if configure != nil {
		configure(&cfg)
	}

	f.API, err = admin.New(cfg)
	requireNoError(t, err)
	server := httptest.NewServer(f.API)
	t.Cleanup(server.Close)
	f.URL = server.URL
	return f
}

// setUpBilling creates the fixture's billing components: the ledger, the archive of closed billing months, the prover
// of usage receipts and the alerter.
func (f *Fixture) setUpBilling(t testing.TB) admin.BillingConfig {
	t.Helper()
	signer, verifierKey := newAuditSigningKeys(t, f.Box)
	verifier, err := note.NewVerifier(verifierKey)
	requireNoError(t, err)

	f.Archive = archive.New(archive.Config{
		Cluster:     f.Cluster,
		Files:       newBlobStore(f.UsageDir),
		Keys:        f.Box,
		ClusterName: clusterName,
		Signer:      signer,
		IsLeader:    alwaysTrue,
		ReplicationCheck: func(context.Context) func(*command.ArchiveUsage) bool {
			return func(*command.ArchiveUsage) bool { return !f.Unreplicated }
		},
	})
	f.Receipts = &proof.Prover{
		Cluster:    f.Cluster,
		Files:      newBlobStore(f.UsageDir),
		Statements: f.Archive,
		Signer:     signer,
		Key:        verifier,
		ReplicationCheck: func(context.Context) func(int64, ...string) bool {
			return func(int64, ...string) bool { return !f.Unreplicated }
		},
	}

	usage := ledger.NewLedger(f.Cluster)
	usage.Archive = f.Archive
	f.Alerter = alerting.New(alerting.Config{
		Cluster:        f.Cluster,
		Usage:          usage,
		RecordAudit:    f.AuditRecorder.Record,
		OpenCredential: f.Box.OpenCredential,
		IsLeader:       alwaysTrue,
		Log:            zap.NewNop(),
		Limits: func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error) {
			return admin.QueryLimits(ctx, f.Workers, tenant, nil)
		},
		KeyNetworks: func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error) {
			return admin.QueryKeyNetworks(ctx, f.Workers, tenant)
		},
	})
	return admin.BillingConfig{Usage: usage, Statements: f.Archive, Receipts: f.Receipts, Alerter: f.Alerter}
}

// newFixedKeySealBox returns a seal.Box whose key is the same in every test.
func newFixedKeySealBox(t testing.TB) *seal.Box {
	t.Helper()
	box, err := seal.New(clusterName, []byte("0123456789abcdef0123456789abcdef"))
	requireNoError(t, err)
	return box
}

// newAuditSigningKeys returns the signer of audit log checkpoints and billing statements, and the public key that verifies
// its signatures.
func newAuditSigningKeys(t testing.TB, box *seal.Box) (signer note.Signer, verifierKey string) {
	t.Helper()
	signer, err := box.AuditSigner(clusterName)
	requireNoError(t, err)
	verifierKey, err = box.AuditVerifier(clusterName)
	requireNoError(t, err)
	return signer, verifierKey
}

// newBlobStore returns a store in dir that never runs out of space and never deletes files.
func newBlobStore(dir string) *blob.Store {
	return blob.Open(blob.Config{
		Dir:        dir,
		Mode:       0o500,
		CheckSpace: func(int64) error { return nil },
		Referenced: func() map[string]blob.Item { return nil },
	})
}

// fakeModels reports that every tenant has a hosted model "tiny", whose output has a terminal escape sequence.
type fakeModels struct{}

func (fakeModels) Models(_ context.Context, _ bulkhead.TenantID, outputOf string) (wire.HostedModels, error) {
	out := wire.HostedModels{Models: []wire.HostedModel{{Model: "tiny", Node: nodeID, State: "asleep", Since: time.Unix(0, 0).UTC()}}}
	if outputOf == "tiny" {
		out.Output = "loaded \x1b[2Jall\n"
	}
	return out, nil
}

func alwaysTrue() bool { return true }

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
