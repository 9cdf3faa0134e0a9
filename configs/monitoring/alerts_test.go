package monitoring

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"
)

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	mustSucceed(t, err)
	return string(b)
}

// The alert rules, the runbook and the promtool tests must list the same alerts.
func TestEveryPrometheusAlertHasRunbookEntryAndPromtoolTest(t *testing.T) {
	names := func(file, pattern string) (found []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(readFile(t, file), -1) {
			found = append(found, m[1])
		}
		slices.Sort(found)
		return found
	}
	rules := names("alerts.yml", `- alert: (\w+)`)
	for file, pattern := range map[string]string{
		"../../docs/operate/alert-runbook.md": `(?m)^### (Bulkhead\w+)\n\n.{20,}`,
		"alerts_test.yml":                     `- alertname: (\w+)\n.*\n +exp_alerts:\n +- `,
	} {
		if have := names(file, pattern); len(rules) == 0 || !slices.Equal(have, rules) {
			t.Errorf("%s has\n%v, the rules are\n%v", file, have, rules)
		}
	}
}

func TestAlertRulesPassPromtoolTests(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed: apt-get install prometheus")
	}
	for _, args := range [][]string{{"check", "config", "prometheus.yml"}, {"test", "rules", "alerts_test.yml"}} {
		if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}
