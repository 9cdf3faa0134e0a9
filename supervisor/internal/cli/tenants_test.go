package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/erasure"
	"golang.org/x/mod/sumdb/note"
)

// fakeErasureNode implements the node's side of an erasure, without processes or files.
type fakeErasureNode struct {
	mu                  sync.Mutex
	isKeyShareDestroyed map[string]bool
}

func (e *fakeErasureNode) Destroy(_ bulkhead.TenantID, id []byte) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.isKeyShareDestroyed[string(id)] = true
	return nil
}

func (e *fakeErasureNode) Destroyed(_ bulkhead.TenantID, id []byte) (time.Time, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Time{}, e.isKeyShareDestroyed[string(id)]
}

func (*fakeErasureNode) Drain(context.Context, bulkhead.TenantID) error      { return nil }
func (*fakeErasureNode) EraseFiles(context.Context, bulkhead.TenantID) error { return nil }
func (*fakeErasureNode) Purge(context.Context) error                         { return nil }
func (*fakeErasureNode) Leading() bool                                       { return true }
func (*fakeErasureNode) Watch() (<-chan struct{}, func())                    { return nil, func() {} }

// startNodeWithTenantErasure starts a node that has the tenant acme and runs erasures. It also returns the key that
// verifies the certificates.
func startNodeWithTenantErasure(t *testing.T) (*shell, *admintest.Fixture, string) {
	t.Helper()
	skey, vkey, err := note.GenerateKey(nil, "test/erasure")
	if err != nil {
		t.Fatal(err)
	}
	signer, err := note.NewSigner(skey)
	if err != nil {
		t.Fatal(err)
	}
	exports := new(lateBoundExporter)
	f := admintest.Start(t, nil, nil, func(c *admin.Config) { c.Workloads.Exporter = exports })
	exports.Exporter = erasure.NewExporter(erasure.ExporterConfig{Cluster: f.Cluster,
		Workers: f.Workers, Usage: ledger.NewLedger(f.Cluster), VerifierKey: vkey})
	node := &fakeErasureNode{isKeyShareDestroyed: map[string]bool{}}
	driver, err := erasure.NewDriver(erasure.DriverConfig{
		Node: "n1", Name: "test", Cluster: f.Cluster, Watch: node, Leadership: node, Shares: node, Signer: signer, Audit: f.AuditRecorder,
	})
	if err != nil {
		t.Fatal(err)
	}
	agent, err := erasure.NewAgent(erasure.AgentConfig{
		Node: "n1", Cluster: f.Cluster, Watch: node, Shares: node, Tenants: node, Snapshots: node, Audit: f.AuditRecorder,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	loops.Go(func() { driver.Run(ctx) })
	loops.Go(func() { agent.Run(ctx) })
	t.Cleanup(func() { cancel(); loops.Wait() })
	s := newShell(t, f.URL)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	f.AssignTenants(t)
	return s, f, vkey
}

// lateBoundExporter lets the test set the exporter after the API, which it depends on, has been created.
type lateBoundExporter struct{ *erasure.Exporter }

func TestTenantDeleteRequiresConfirmation(t *testing.T) {
	t.Parallel()
	s, f, _ := startNodeWithTenantErasure(t)
	s.mustFail(cli.ExitUsage, "--reason is required", "tenant", "delete", "acme", "--yes")
	s.mustFail(cli.ExitUsage, "--export requires --recipient", "tenant", "delete", "acme", "--reason", "x", "--export", "f")
	s.mustFail(cli.ExitUsage, "--not-before", "tenant", "delete", "acme", "--reason", "x", "--not-before", "soon")
	s.mustFail(cli.ExitFailure, "was not found", "tenant", "delete", "nobody", "--reason", "x", "--yes")
	status, out, errs := s.run("tenant", "delete", "acme", "--reason", "the team leaves")
	if status != cli.ExitUsage || out != "" || !strings.Contains(errs, "requires a terminal; use --yes") ||
		!strings.Contains(errs, "0 API keys") {
		t.Errorf("in a pipe: %d %q %q", status, out, errs)
	}
	s.isTerminal, s.stdin = true, "acmé\n"
	if status, _, errs := s.run("tenant", "delete", "acme", "--reason", "x"); status != cli.ExitFailure ||
		!strings.Contains(errs, "the name does not match") {
		t.Errorf("a wrong name: %d %q", status, errs)
	}
	if _, ok := f.Cluster.State().View().Erasure("acme"); ok {
		t.Fatal("an erasure began without confirmation")
	}
	s.stdin = "acme\n"
	status, out, errs = s.run("tenant", "delete", "acme", "--reason", "the team leaves")
	if status != cli.ExitOK || !strings.Contains(out, `reason: "the team leaves"`) || !strings.Contains(errs, "7/7 done") {
		t.Errorf("confirmed on a terminal: %d\n%s\n%q", status, out, errs)
	}
}

func TestTenantDeleteProducesACertificateOfDataDestruction(t *testing.T) {
	t.Parallel()
	s, f, vkey := startNodeWithTenantErasure(t)
	var done struct {
		Erasure     struct{ Step string }
		Certificate string
		Key         string
	}
	if err := json.Unmarshal([]byte(s.mustRun("tenant", "delete", "acme", "--reason", "the team leaves", "--yes", "-o", "json")),
		&done); err != nil {
		t.Fatal(err)
	}
	if done.Erasure.Step != command.StepDone || done.Key != vkey {
		t.Errorf("%+v", done)
	}
	if _, ok := f.Cluster.State().View().Tenant("acme"); ok {
		t.Error("the tenant still exists")
	}
	again := s.mustRun("tenant", "delete", "acme", "--reason", "once more", "--yes")
	if again != done.Certificate {
		t.Errorf("repeated command:\n%s", again)
	}
	file := filepath.Join(t.TempDir(), "acme.cert")
	s.mustRun("tenant", "certificate", "acme", "-f", file)
	s.env = map[string]string{} // No server address is set, because verification must work offline.
	if out := s.mustRun("tenant", "certificate", "--verify", file, "--key", vkey); !strings.Contains(out, "the team leaves") {
		t.Errorf("verify:\n%s", out)
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	bad := s.tempFile("bad.cert", strings.Replace(string(raw), "the team leaves", "the team stayed", 1))
	s.mustFail(cli.ExitFailure, "verify certificate", "tenant", "certificate", "--verify", bad, "--key", vkey)
	s.mustFail(cli.ExitUsage, "--key is required", "tenant", "certificate", "--verify", file)
}

func TestTenantDeleteIsBlockedByLegalHoldAndRetentionPeriod(t *testing.T) {
	t.Parallel()
	s, f, _ := startNodeWithTenantErasure(t)
	s.mustFail(cli.ExitUsage, "--reason is required", "tenant", "hold", "acme")
	s.mustRun("tenant", "hold", "acme", "--reason", "case 7")
	s.mustFail(cli.ExitFailure, "under legal hold", "tenant", "delete", "acme", "--reason", "x", "--yes")
	s.mustRun("tenant", "hold", "acme", "--release", "--reason", "closed")
	out := s.mustRun("tenant", "delete", "acme", "--reason", "x", "--yes", "--not-before", "2999-01-01")
	if !strings.Contains(out, "retain") || !strings.Contains(out, "retention until 2999-01-01") {
		t.Errorf("with a date:\n%s", out)
	}
	if out := s.mustRun("tenant", "delete", "acme"); !strings.Contains(out, "retention until") {
		t.Errorf("repeated command:\n%s", out)
	}
	if out := s.mustRun("tenant", "erasures"); !strings.Contains(out, "acme") {
		t.Errorf("erasures:\n%s", out)
	}
	s.mustRun("tenant", "delete", "acme", "--cancel", "--reason", "they stay")
	if _, ok := f.Cluster.State().View().Erasure("acme"); ok {
		t.Error("the canceled erasure still exists")
	}
}

func TestTenantDeletionWaitsUntilItsDataExportIsDownloaded(t *testing.T) {
	t.Parallel()
	s, f, vkey := startNodeWithTenantErasure(t)
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	recipient, file := id.Recipient().String(), filepath.Join(t.TempDir(), "acme.age")
	if out := s.mustRun("tenant", "delete", "acme", "--reason", "x", "--yes", "--recipient",
		recipient); !strings.Contains(out, "has not been downloaded") {
		t.Errorf("the erasure does not wait for the export:\n%s", out)
	}
	s.mustFail(cli.ExitFailure, "recipient", "tenant", "export", "acme", "--recipient", "age1bad", "-f", file)
	if _, err := os.Stat(file); err == nil {
		t.Error("a rejected export left a file behind")
	}
	s.isTerminal = true
	status, out, errs := s.run("tenant", "export", "acme", "--recipient", recipient, "-f", file)
	if status != cli.ExitOK || !strings.Contains(out, "true") || !strings.Contains(errs, "100 %") {
		t.Fatalf("export: %d\n%s\n%q", status, out, errs)
	}
	s.isTerminal = false
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := age.Decrypt(bytes.NewReader(raw), id)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(plain); err != nil || !bytes.Contains(text, []byte("kind: Tenant")) ||
		bytes.Contains(text, []byte("sk-canary")) {
		t.Errorf("archive: %v", err)
	}
	cert := s.mustRun("tenant", "delete", "acme")
	c, err := erasure.VerifyCertificate([]byte(cert), vkey)
	if err != nil || c.Export == "" {
		t.Errorf("certificate: %+v, %v", c, err)
	}
	if _, ok := f.Cluster.State().View().Tenant("acme"); ok {
		t.Error("the tenant still exists")
	}
}

func TestGenericDeleteOfTenantSuggestsTenantDeleteCommand(t *testing.T) {
	t.Parallel()
	s, _, _ := startNodeWithTenantErasure(t)
	s.mustFail(cli.ExitFailure, "tenant delete", "delete", "tenant", "acme")
}
