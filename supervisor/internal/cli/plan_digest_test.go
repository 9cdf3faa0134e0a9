package cli_test

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

// A command that shows a plan must execute only that plan, even if another user changes the cluster while
// the command waits at its prompt.
func TestCommandFailsIfPreviewedChangesBecomeStaleDuringConfirmation(t *testing.T) {
	t.Parallel()
	addPolicy := func(s *shell) {
		s.mustRun("apply", "-f", s.tempFile("policy.yaml", "kind: Policy\nmetadata: {name: added}\nspec: {models: [tiny]}\n"))
	}
	addKey := func(s *shell) { s.mustRun(keyCreateArgs("--env", "test")...) }

	tests := []struct {
		name         string
		args         func(*shell) []string
		confirmation string
		change       func(*shell)
	}{
		{
			name: "apply --prune",
			args: func(s *shell) []string {
				return []string{"apply", "--prune", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest)}
			},
			confirmation: "y",
			change:       addPolicy,
		},
		{
			name: "key revoke",
			args: func(*shell) []string {
				return []string{"key", "revoke", "--tenant", "acme", "--service-account", "bot"}
			},
			confirmation: "y",
			change:       addKey,
		},
		{
			name:         "tenant delete",
			args:         func(*shell) []string { return []string{"tenant", "delete", "acme", "--reason", "test"} },
			confirmation: "acme",
			change:       addKey,
		},
		{
			name: "cluster snapshot restore",
			args: func(s *shell) []string {
				path := filepath.Join(s.t.TempDir(), "backup")
				s.mustRun("cluster", "snapshot", "save", path)
				return []string{"cluster", "snapshot", "restore", "--reason", "test", path}
			},
			confirmation: "y",
			change:       addKey,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s, f, membership, _ := startClusterMember(t)
			s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest+"---\nkind: Policy\nmetadata: {name: old}\nspec: {models: [tiny]}\n"))
			addKey(s)
			args := tt.args(s)

			var afterChange string
			stdin := &promptInput{text: strings.NewReader(tt.confirmation + "\n"), beforeFirstRead: func() {
				tt.change(s)
				afterChange = hashOfObjectsAndKeys(f)
			}}
			var stderr strings.Builder
			streams := cli.Streams{In: stdin, Out: io.Discard, Err: &stderr, Progress: true}
			streams.Getenv = func(name string) string { return s.env[name] }

			status := cli.Main(t.Context(), args, streams, s.programs)
			if status != cli.ExitFailure || !strings.Contains(stderr.String(), "no longer the one that was confirmed") {
				t.Errorf("exit %d, want a failure because the plan has changed:\n%s", status, &stderr)
			}
			if hashOfObjectsAndKeys(f) != afterChange {
				t.Error("the command changed objects or keys")
			}
			for _, call := range membership.Calls() {
				if call == "restore" {
					t.Error("the snapshot was restored")
				}
			}
		})
	}
}

func hashOfObjectsAndKeys(f *admintest.Fixture) string {
	return f.Cluster.State().View().InventoryDigest("")
}

// promptInput is a standard input that calls a function when a command starts to wait for the user.
type promptInput struct {
	text            io.Reader
	beforeFirstRead func()
}

func (in *promptInput) Read(p []byte) (int, error) {
	if in.beforeFirstRead != nil {
		in.beforeFirstRead()
		in.beforeFirstRead = nil
	}
	return in.text.Read(p)
}

// Keys are revoked tenant by tenant, so the previewed list of keys in a later tenant can turn out to be stale after
// keys were already revoked. The output must not only claim that nothing was changed.
func TestFailedBulkKeyRevocationListsTenantsWhoseKeysWereAlreadyRevoked(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	addKey := func(tenant string) {
		s.mustRun("key", "create", "--tenant", tenant, "--project", "web", "--env", "test", "--service-account", "bot",
			"--personal", "--owner", "dev@acme.example")
	}
	for _, tenant := range []string{"acme", "globex"} {
		manifests := strings.NewReplacer("name: acme", "name: "+tenant, "tenant: acme", "tenant: "+tenant).Replace(tenantWithOwnersManifest)
		s.mustRun("apply", "-f", s.tempFile("tenant.yaml", manifests))
		addKey(tenant)
	}

	stdin := &promptInput{text: strings.NewReader("y\n"), beforeFirstRead: func() { addKey("globex") }}
	var stderr strings.Builder
	streams := cli.Streams{In: stdin, Out: io.Discard, Err: &stderr, Progress: true}
	streams.Getenv = func(name string) string { return s.env[name] }

	args := []string{"key", "revoke", "--owner", "dev@acme.example"}
	status := cli.Main(t.Context(), args, streams, s.programs)
	if status != cli.ExitFailure || !strings.Contains(stderr.String(), "the keys in acme were revoked, but revoking those in globex failed") {
		t.Errorf("exit %d:\n%s", status, &stderr)
	}
}
