package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestCompletion(t *testing.T) {
	t.Parallel()
	s, _ := bank(t)
	s.fails(cli.ExitUsage, "tcsh", "completion", "tcsh")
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
func TestSparklines(t *testing.T) {
	t.Parallel()
	s, f := bank(t)
	month, _ := months()
	used(t, f, "fraud", month+"-01", "fast", unit)
	used(t, f, "fraud", month+"-02", "fast", 4*unit)
	used(t, f, "chatbot", month+"-02", "fast", unit)
	used(t, f, "fraud", month+"-04", "fast", 8*unit)
	if out := s.ok("usage", "report", "--by",
		"project"); !regexp.MustCompile(`COST BY DAY.*\nchatbot +scoring +▁█▁▁ .*\nfraud +scoring +▂▅▁█ `).MatchString(out) {
		t.Errorf("report:\n%s", out)
	}
	if out := s.ok("usage", "report", "-o", "csv") + s.ok("usage", "report", "--by", "day"); strings.Contains(out, "█") {
		t.Errorf("csv, and by day:\n%s", out)
	}
}

func TestReportLeavesOutZeros(t *testing.T) {
	t.Parallel()
	s, f := bank(t)
	month, _ := months()
	used(t, f, "fraud", month+"-01", "fast", unit)
	for format, all := range map[string]bool{"table": false, "wide": true} {
		if out := s.ok("usage", "report", "-o", format); strings.Contains(out, "WEB SEARCHES") != all || !strings.Contains(out, "SERVED") {
			t.Errorf("-o %s:\n%s", format, out)
		}
	}
}

func TestProviderTestShowsProgress(t *testing.T) {
	t.Parallel()
	s, _ := startLaunch(t, ready+"\n---\nkind: Provider\nmetadata: {name: tried}\nspec: {adapter: echo}\n")
	for _, s.progress = range []bool{true, false} {
		if _, out, errs := s.run("provider", "test", "tried", "--tenant", "acme", "--model",
			"echo"); strings.Contains(errs, "] connection") != s.progress {
			t.Errorf("terminal %t: %s%q", s.progress, out, errs)
		}
	}
}
