package cli_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/shares"
)

// clusterWithoutChangeNotifications adapts the fixture's cluster for package shares. It never signals a change.
type clusterWithoutChangeNotifications struct{ admin.Cluster }

func (w clusterWithoutChangeNotifications) State() *state.State { return w.Cluster.State() }

func (clusterWithoutChangeNotifications) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func TestTenantEncryptionKeySharesCanBeBackedUpAndRestored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store, err := shares.Open(filepath.Join(dir, "shares"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var ring *shares.Ring
	f := admintest.Start(t, nil, nil, func(cfg *admin.Config) {
		exchange, err := shares.NewExchange(shares.Config{
			Node: "n1", Store: store, Cluster: clusterWithoutChangeNotifications{cfg.State.Cluster}, Peers: noPeers{},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(exchange.Close)
		ring = shares.NewRing(cfg.State.Vault.(*seal.Box), exchange)
		cfg.Cluster.Shares = ring
	})
	s := newShell(t, f.URL)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	key, wrapped, id, err := ring.NewDataKey(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Cluster.Propose(t.Context(), &command.SetDataKey{Tenant: "acme", Wrapped: wrapped, ShareID: id}); err != nil {
		t.Fatal(err)
	}
	owner, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	share, err := store.Get("acme", id)
	if err != nil {
		t.Fatal(err)
	}
	file, recipient := filepath.Join(dir, "escrow"), owner.Recipient().String()
	identity := s.tempFile("identity", "# created by the owner\n"+owner.String()+"\n")

	s.mustFail(cli.ExitUsage, "--recipient", "cluster", "shares", "save", "-f", file, "--reason", "backup")
	s.mustFail(cli.ExitUsage, "--file is required", "cluster", "shares", "save", "--recipient", recipient, "--reason", "backup")
	s.mustFail(cli.ExitFailure, "give a reason", "cluster", "shares", "save", "--recipient", recipient, "-f", file)
	s.mustRun("cluster", "shares", "save", "--recipient", recipient, "-f", file, "--reason", "backup")
	raw, err := os.ReadFile(file)
	if err != nil || bytes.Contains(raw, share) {
		t.Fatalf("the escrow file is unreadable (%v) or contains the plaintext share", err)
	}
	if st, _ := os.Stat(file); st.Mode().Perm() != 0o600 {
		t.Errorf("escrow file has mode %v", st.Mode())
	}

	restore := []string{"cluster", "shares", "restore", "-f", file, "--identity", identity, "--reason", "new machines"}
	if err := store.Forget("acme", id); err != nil {
		t.Fatal(err)
	}
	s.mustFail(cli.ExitFailure, "give a reason", restore[:len(restore)-2]...)
	s.mustFail(cli.ExitFailure, "does not contain an age private key", "cluster", "shares", "restore",
		"-f", file, "--identity", s.tempFile("other", "x"), "--reason", "x")
	s.mustFail(cli.ExitFailure, "decrypt", "cluster", "shares", "restore", "-f",
		s.tempFile("bad", "x"), "--identity", identity, "--reason", "x")
	if out := s.mustRun(restore...); !strings.Contains(out, "acme") || !strings.Contains(out, "yes") {
		t.Errorf("restore:\n%s", out)
	}
	if got, err := ring.UnwrapDataKey(t.Context(), "acme", wrapped, id); err != nil || !bytes.Equal(got, key) {
		t.Fatalf("after the restore: %v", err)
	}

	if err := store.Destroy("acme", id); err != nil {
		t.Fatal(err)
	}
	status, out, errs := s.run(restore...)
	if status != cli.ExitFailure || !strings.Contains(out, "destroyed") || !strings.Contains(errs, "1 of 1 key shares were not restored") {
		t.Errorf("restoring a destroyed share: exit %d\n%s%s", status, out, errs)
	}
	for _, e := range f.AuditRecorder.TakeEvents() {
		if text := string(e.After) + string(e.Before); strings.Contains(text, base64.StdEncoding.EncodeToString(share)) {
			t.Error("the audit log contains a share")
		}
	}
}

// noPeers implements shares.Peers for a cluster without other members.
type noPeers struct{}

func (noPeers) Call(context.Context, string, string, any, any) error {
	return errors.New("no other member")
}
