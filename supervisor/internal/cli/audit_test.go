package cli_test

import (
	"bytes"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func startNodeWithRealAuditLog(t *testing.T) (*shell, string) {
	f, key := admintest.NewAudited(t)
	return newShell(t, f.URL), key
}

func TestAuditCommandPrintsAndVerifiesLog(t *testing.T) {
	t.Parallel()
	s, _ := startNodeWithRealAuditLog(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest), "--reason", "new team")
	out := s.mustRun("audit", "--tenant", "acme", "--action", "apply", "--since", "10000h", "-o", "json")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != 2 {
		t.Fatalf("want intent and outcome, got %s", out)
	}
	for _, l := range lines {
		var r struct {
			Action, Reason, Log string
		}
		if err := json.Unmarshal([]byte(l), &r); err != nil || r.Action != "apply" || r.Reason != "new team" || r.Log != "tenant/acme" {
			t.Fatalf("%v %s", err, l)
		}
	}
	if strings.Contains(s.mustRun("audit", "--tenant", "acme", "-o", "json"), "sk-canary") {
		t.Fatal("the audit log contains a credential")
	}
	if out := s.mustRun("audit", "--tenant", "acme"); !strings.Contains(out, "new team") || !strings.HasPrefix(out, "AT ") {
		t.Fatal(out)
	}
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", strings.Replace(acmeManifest, "CC-1", "CC-2", 1)), "--dry-run")
	s.mustRun("get", "tenants")
	for _, args := range [][]string{{"--object", "Tenant acme"}, {"--tenant", "acme"}} {
		out := s.mustRun(append([]string{"audit", "--changes", "--action", "apply"}, args...)...)
		if strings.Count(out, "Tenant acme, Provider acme/main") != 1 || strings.Contains(out, "intent") {
			t.Errorf("%s: %s", args, out)
		}
	}
	if out := s.mustRun("audit", "verify"); !strings.Contains(out, "tenant/acme") || !strings.Contains(out, "true") {
		t.Fatal(out)
	}
}

func TestAuditCommandWithAllFlagMergesAuditLogsNewestFirst(t *testing.T) {
	t.Parallel()
	s, _ := startNodeWithRealAuditLog(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	s.mustRun("apply", "-f", s.tempFile("bank.yaml", "kind: Tenant\nmetadata: {name: bank}\nspec: {owner: o@bank.example, cost_center: CC-2}\n"))
	s.mustRun("apply", "-f",
		s.tempFile("rule.yaml", "kind: Policy\nmetadata: {name: rule}\nspec: {environments: [test], limits: {daily: {requests: 5}}}\n"))
	var logs []string
	last := int64(math.MaxInt64)
	for line := range strings.Lines(s.mustRun("audit", "--all", "--changes", "-o", "json")) {
		var r struct {
			Log string
			At  int64
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.At > last {
			t.Fatalf("%v, or out of order: %s", err, line)
		}
		logs, last = append(logs, r.Log), r.At
	}
	for _, want := range []string{"platform", "tenant/acme", "tenant/bank"} {
		if !slices.Contains(logs, want) {
			t.Errorf("nothing of %s in %q", want, logs)
		}
	}
	if _, out, _ := s.run("audit", "--all", "--limit", "2"); strings.Count(out, "\n") != 3 || !strings.Contains(out, "LOG") {
		t.Errorf("a table of two:\n%s", out)
	}
}

func TestExportedAuditLogCanBeVerifiedOffline(t *testing.T) {
	t.Parallel()
	s, key := startNodeWithRealAuditLog(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	file := filepath.Join(t.TempDir(), "acme.audit")
	s.mustRun("audit", "export", "--log", "tenant/acme", "-f", file)
	if got := strings.TrimSpace(s.mustRun("audit", "key")); got != key {
		t.Fatal(got)
	}
	clear(s.env) // Verification must work without an address or token.
	s.mustRun("audit", "verify", "--file", file, "--key", key)
	s.mustRun("audit", "verify", "--file", file, "--key", s.tempFile("audit.key", key+"\n"))
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	bad := filepath.Join(t.TempDir(), "bad.audit")
	if err := os.WriteFile(bad, bytes.Replace(raw, []byte("owner@acme"), []byte("owner@evil"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	if status, _, errs := s.run("audit", "verify", "--file", bad, "--key", key); status != cli.ExitFailure ||
		!strings.Contains(errs, "record") {
		t.Fatal(status, errs)
	}
	for _, args := range [][]string{
		{"audit", "verify", "--file", file}, {"audit", "verify", "--key", key}, {"audit", "export"}, {"audit", "--limit", "0"},
		{"audit", "--from", "yesterday"}, {"audit", "--result", "maybe"},
		{"audit", "--log", "platform", "--tenant", "acme"}, {"audit", "nothing"},
	} {
		if status, _, _ := s.run(args...); status != cli.ExitUsage {
			t.Errorf("%v: exit %d", args, status)
		}
	}
}

func TestAuditCoverageCommandPrintsComplianceControls(t *testing.T) {
	t.Parallel()
	s := &shell{t: t, env: map[string]string{}}
	if out := s.mustRun("audit", "coverage"); !strings.Contains(out, "10.2.1.3") ||
		!strings.Contains(out, "AU-12") || !strings.Contains(out, "A.8.15") {
		t.Fatal(out)
	}
}
