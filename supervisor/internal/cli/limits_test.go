package cli_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// The table stays within 120 columns even for long names. CSV and JSON are not abbreviated.
func TestLimitsTableFitsTerminal(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("scoring", 9) + "/" + strings.Repeat("nightly", 9)
	list := []control.LimitStatus{
		{Level: "service account", Name: long, Limit: "requests per minute", Max: "20000", Used: "19999",
			Reserved: "0", Remaining: "1", Utilization: 0.99995, ResetsAt: time.Now().Add(time.Minute)},
		{Level: "key", Name: "key_0123456789abcdef0123", Limit: "cost per month", Max: "500.00", Used: "431.123456789012",
			Reserved: "0.25", Remaining: "68.626543210988", Utilization: 0.8627, ResetsAt: time.Now().Add(30*24*time.Hour + time.Hour)},
		{Level: "tenant", Name: "fraud", Limit: "tokens per month", Max: "500000000", Used: "10000000", Reserved: "4096",
			Remaining: "489995904", Utilization: 0.02, ResetsAt: time.Now().Add(30 * 24 * time.Hour)},
		{Level: "tenant", Name: "fraud", Limit: "concurrent requests", Max: "32",
			Used: "0", Reserved: "1", Remaining: "31", Utilization: 0.031},
		{Level: "policy", Name: "alert 8b7af9c2ce995bcf", Limit: "requests per minute", Max: "3", Used: "0", Reserved: "0", Remaining: "3"},
	}
	s := shellWithStubLog(t, 1, func(int) any { return list })
	status, out, errs := s.run("limits", "--tenant", "fraud")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if status != cli.ExitOK || len(lines) != 6 || !strings.HasPrefix(lines[5], "alert 8b7af9c2ce995bcf ") || !strings.Contains(strings.Join(strings.Fields(lines[2]), " "),
		"431.12 0.25 68.63") || !strings.Contains(lines[2], "30d0h") || !strings.HasSuffix(strings.TrimSpace(lines[4]), "-") {
		t.Errorf("exit %d %s\n%s", status, errs, out)
	}
	for _, line := range lines {
		if utf8.RuneCountInString(line) > 120 {
			t.Errorf("%d columns: %s", utf8.RuneCountInString(line), line)
		}
	}
	if _, out, _ = s.run("limits", "--tenant", "fraud", "-o", "csv"); !strings.Contains(out, long) ||
		!strings.Contains(out, "431.123456789012,0.25") {
		t.Errorf("csv: %s", out)
	}
	var back []control.LimitStatus
	if _, out, _ = s.run("limits", "--tenant", "fraud", "-o", "json"); json.Unmarshal([]byte(out), &back) != nil ||
		len(back) != 5 || back[0].Name != long {
		t.Errorf("json: %s", out)
	}
}

func TestSmallSpendIsNotShownAsZero(t *testing.T) {
	t.Parallel()
	list := []control.LimitStatus{
		{Level: "tenant", Name: "acme", Limit: "cost per day", Max: "25.00", Used: "0.00001225", Reserved: "0.00", Remaining: "24.99998775"},
	}
	out := shellWithStubLog(t, 1, func(int) any { return list }).mustRun("limits", "--tenant", "acme")
	if want := "25.00 0.0000123 0.0000000 24.9999877"; !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		t.Errorf("want %s in\n%s", want, out)
	}
}
