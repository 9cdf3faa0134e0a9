package cli_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestWhoamiShowsRolesAndOperations(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	if out := s.mustRun("whoami"); !strings.Contains(out, "platform-admin") || !strings.Contains(out, "Permissions: sign-in, whoami") {
		t.Errorf("whoami:\n%s", out)
	}
	var who struct{ Method string }
	if err := json.Unmarshal([]byte(s.mustRun("whoami", "-o", "json")), &who); err != nil || who.Method != "token" {
		t.Errorf("as json: %+v %v", who, err)
	}
}

func TestLogAccessGrantCanBeCreatedListedAndRevoked(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	create := []string{"grant", "create", "--tenant", "acme", "--to", "Guest@bank.example",
		"--env", "test", "--expires-in", "2h", "--reason", "incident 7", "-o", "json"}
	var g map[string]any
	if err := json.Unmarshal([]byte(s.mustRun(create...)), &g); err != nil ||
		g["to"] != "guest@bank.example" || g["live"] != true || g["reason"] != "incident 7" {
		t.Fatalf("grant: %v %v", g, err)
	}
	if got := f.Cluster.State().View().Grants("acme"); len(got) != 1 || !slices.Equal(got[0].Envs, []string{"test"}) ||
		got[0].ExpiresAt-got[0].CreatedAt > 2*3600_000+5_000 {
		t.Errorf("in the state: %+v", got)
	}
	if out := s.mustRun("grant", "list", "--tenant", "acme"); !strings.Contains(out, "incident 7") || !strings.Contains(out, "true") {
		t.Errorf("list:\n%s", out)
	}
	s.mustRun("grant", "revoke", "--tenant", "acme", g["id"].(string), "--reason", "over")
	if out := s.mustRun("grant", "list", "--tenant", "acme"); strings.Contains(out, "true") {
		t.Errorf("after revoke:\n%s", out)
	}
	s.mustFail(cli.ExitUsage, "--reason is required", slices.Delete(slices.Clone(create), 10, 12)...)
	s.mustFail(cli.ExitUsage, "--to is required", "grant", "create", "--tenant", "acme", "--reason", "x", "--expires-in", "1h")
	s.mustFail(cli.ExitUsage, "up to 720h", "grant", "create", "--tenant", "acme",
		"--to", "a@b.example", "--reason", "x", "--expires-in", "721h")
	s.mustFail(cli.ExitFailure, `"ghost" was not found`, "grant", "list", "--tenant", "ghost")
	s.mustFail(cli.ExitFailure, "was not found", "grant", "revoke", "--tenant", "acme", "grant_none")
	s.mustFail(cli.ExitUsage, "a subcommand is required: create, list, revoke", "grant")
}

func TestReasonFlagIsValidatedAndAudited(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	f.AuditRecorder.TakeEvents()
	s.mustRun("get", "all", "--reason", "Prüfung des Jahres")
	if e := f.AuditRecorder.TakeEvents(); len(e) != 1 || e[0].Reason != "Prüfung des Jahres" {
		t.Errorf("events: %+v", e)
	}
	s.mustFail(cli.ExitUsage, "--reason: expected one line", "get", "all", "--reason", "two\nlines")
	s.mustFail(cli.ExitUsage, "--reason: expected one line", "get", "all", "--reason", strings.Repeat("x", 513))
}

func TestRemovingANodeRequiresAReasonForTheAuditLog(t *testing.T) {
	t.Parallel()
	s, _, membership, _ := startClusterMember(t)
	s.mustFail(cli.ExitFailure, "give a reason with --reason TEXT", "cluster", "remove", "n3")
	if calls := membership.Calls(); len(calls) != 0 {
		t.Errorf("the cluster was called: %q", calls)
	}
}
