package cli_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestApplyPreviewsChangesAndAsksBeforeDeletingObjects(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	s.mustRun(keyCreateArgs("--env", "prod")...)
	s.mustRun(keyCreateArgs("--env", "test")...)
	more := s.tempFile("more.yaml", strings.Replace(tenantWithOwnersManifest, "{concurrency: 64}", "{concurrency: 32, daily: {requests: 5}}", 1))
	plan := s.mustRun("apply", "-f", more, "--dry-run")
	if !strings.Contains(plan,
		"~ Tenant acme\n    spec.limits.concurrency: 64 -> 32\n    spec.limits.daily: (none) -> {\"requests\":5}\n") {
		t.Errorf("the fields:\n%s", plan)
	}
	prune := []string{"apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest), "--prune"}
	for answer, want := range map[string]int{"n\n": cli.ExitFailure, "": cli.ExitFailure, "y\n": cli.ExitOK} {
		s.mustRun("apply", "-f", s.tempFile("policy.yaml", "kind: Policy\nmetadata: {name: house}\nspec: {personal_keys: false}\n"))
		s.isTerminal, s.stdin = true, answer
		if status, out, errs := s.run(prune...); status != want ||
			!strings.Contains(errs, "- Policy house\n") || (out != "") != (want == cli.ExitOK) {
			t.Errorf("answer %q: exit %d %s%s", answer, status, out, errs)
		}
		s.isTerminal = false
		if _, _, there := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindPolicy,
			Name: "house"}); there != (want != cli.ExitOK) {
			t.Errorf("reply %q: policy exists = %v", answer, there)
		}
	}
	// A dry run fails with the same message as the real change.
	tenant := s.tempFile("tenant.yaml", strings.Split(tenantWithOwnersManifest, "---")[0])
	for _, args := range [][]string{{"--dry-run"}, {"--yes"}} {
		s.mustFail(cli.ExitFailure, "These keys belong to objects that would be deleted: ", append([]string{"apply", "-f", tenant, "--prune"}, args...)...)
	}
}

func TestApplyRejectsManifestWithOutdatedObjectRevision(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	read := s.mustRun("get", "tenant", "acme", "-o", "yaml")
	edit := func(to string) string { return s.tempFile(to+".yaml", strings.Replace(read, "CC-1", to, 1)) }
	s.mustRun("apply", "-f", edit("CC-2"))
	for _, args := range [][]string{{}, {"--dry-run"}} {
		s.mustFail(cli.ExitFailure, "Tenant acme has changed since it was read", append([]string{"apply", "-f", edit("CC-3")}, args...)...)
	}
	if out := s.mustRun("apply", "-f", edit("CC-2")); !strings.Contains(out, "1 unchanged") {
		t.Errorf("the same again:\n%s", out)
	}
	s.mustFail(cli.ExitFailure, "metadata.revision", "apply", "-f", s.tempFile("x.yaml", strings.Replace(read, `"1"`, `"-1"`, 1)))
}

func TestInterruptAbortsConfirmationPrompt(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	s.mustRun(keyCreateArgs("--env", "test")...)
	s.mustRun("apply", "-f", s.tempFile("policy.yaml", "kind: Policy\nmetadata: {name: house}\nspec: {personal_keys: false}\n"))
	asked := 0
	for _, args := range [][]string{
		{"tenant", "delete", "acme", "--reason", "x"},
		{"key", "revoke", "--service-account", "bot", "--tenant", "acme"},
		{"apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest), "--prune"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		keyboard, hand := io.Pipe() // Nothing is ever typed.
		screen := writerFunc(func(b []byte) {
			if strings.Contains(string(b), "Continue? ") || strings.Contains(string(b), "to continue: ") {
				asked++
				interrupt()
			}
		})
		status := cli.Main(ctx, args, cli.Streams{In: keyboard, Out: io.Discard, Err: screen, Progress: true,
			Getenv: func(name string) string { return s.env[name] }}, s.programs)
		hand.Close()
		if status != cli.ExitFailure {
			t.Errorf("%v: exit %d", args, status)
		}
	}
	if k := f.Cluster.State().View().Keys("acme"); asked != 3 || len(k) != 1 || k[0].RevokedAt != 0 {
		t.Errorf("asked %d times; keys %+v", asked, k)
	}
}

type writerFunc func([]byte)

func (w writerFunc) Write(b []byte) (int, error) { w(b); return len(b), nil }

// A mistyped filter value must be an error, because an empty list would wrongly suggest that no such requests or
// audit events exist.
func TestLogsAndAuditCommandsRejectUnknownEnvironmentAndActionFilters(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", tenantWithOwnersManifest))
	s.mustFail(cli.ExitUsage, "is not a valid environment name", "logs", "--tenant", "acme", "--env", "No pe")
	s.mustFail(cli.ExitFailure, "did you mean revoke-key?", "audit", "--action", "revoke-kay")
}
