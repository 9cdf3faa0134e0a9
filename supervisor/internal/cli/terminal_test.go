package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestShellCompletionOffersCommandsAndTenants(t *testing.T) {
	t.Parallel()
	s, _ := startNodeWithTeams(t)
	s.mustFail(cli.ExitUsage, "tcsh", "completion", "tcsh")
	for line, want := range map[string]string{
		"key rev": "revoke\t", "limits --tenant ": "chatbot\nfraud\n", "tenant suspend ": "chatbot\nfraud\n", "get rou": "route\n",
		"usage -o ": "table\n", "logs --env ": "prod\n", "--addr http://127.0.0.1:1 limits --tenant ": ":4\n",
	} {
		if _, out, _ := s.run(strings.Split("__complete "+line, " ")...); !strings.HasPrefix(out, want) {
			t.Errorf("%q is completed by %q, want %q", line, out, want)
		}
	}
}

// All rows cover the same days, including days without usage. CSV has no sparklines.
func TestUsageReportShowsSparklines(t *testing.T) {
	t.Parallel()
	s, f := startNodeWithTeams(t)
	month, _ := previousMonths()
	recordUsage(t, f, "fraud", month+"-01", "fast", oneUSD)
	recordUsage(t, f, "fraud", month+"-02", "fast", 4*oneUSD)
	recordUsage(t, f, "chatbot", month+"-02", "fast", oneUSD)
	recordUsage(t, f, "fraud", month+"-04", "fast", 8*oneUSD)
	if out := s.mustRun("usage", "report", "--by",
		"project"); !regexp.MustCompile(`COST BY DAY.*\nchatbot +scoring +▁█▁▁ .*\nfraud +scoring +▂▅▁█ `).MatchString(out) {
		t.Errorf("report:\n%s", out)
	}
	if out := s.mustRun("usage", "report", "-o", "csv") + s.mustRun("usage", "report", "--by", "day"); strings.Contains(out, "█") {
		t.Errorf("CSV and report by day:\n%s", out)
	}
}

func TestUsageReportOmitsColumnsThatAreZeroInEveryRow(t *testing.T) {
	t.Parallel()
	s, f := startNodeWithTeams(t)
	month, _ := previousMonths()
	recordUsage(t, f, "fraud", month+"-01", "fast", oneUSD)
	for format, all := range map[string]bool{"table": false, "wide": true} {
		if out := s.mustRun("usage", "report", "-o", format); strings.Contains(out, "WEB SEARCHES") != all || !strings.Contains(out, "SERVED") {
			t.Errorf("-o %s:\n%s", format, out)
		}
	}
}

func TestProviderTestCommandShowsProgress(t *testing.T) {
	t.Parallel()
	s, _ := startLaunchCheckFixture(t, productionReadyTeamsManifest+"\n---\nkind: Provider\nmetadata: {name: tried}\nspec: {adapter: echo}\n")
	for _, s.isTerminal = range []bool{true, false} {
		if _, out, errs := s.run("provider", "test", "tried", "--tenant", "acme", "--model",
			"echo"); strings.Contains(errs, "] connection") != s.isTerminal {
			t.Errorf("terminal %t: %s%q", s.isTerminal, out, errs)
		}
	}
}
