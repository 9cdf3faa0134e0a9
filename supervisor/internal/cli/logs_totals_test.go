package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

func TestLogsCommandWithGroupByFlagSumsRequestsPerGroup(t *testing.T) {
	t.Parallel()
	s := shellWithStubLog(t, 5, func(i int) any {
		line := wire.LogLine{Feature: "faq", User: "cust-" + string(rune('0'+i%2)), Outcome: "served", InputTokens: 10,
			OutputTokens: 1, Cost: 250_000_000_000, Currency: "USD", StartedAt: "2026-12-24T10:42:07.000Z"}
		if i == 4 {
			line.Outcome = "refused_limit"
			line.Cost = 0
			line.Currency = "" // A rejected request has no currency.
		}
		return line
	})
	out := strings.Join(strings.Fields(s.mustRun("logs", "--tenant", "acme", "--by", "user,hour")), " ")
	if want := "cust-0 2026-12-24T10 3 2 30 3 0.50 USD cust-1 2026-12-24T10 2 2 20 2 0.50 USD"; !strings.HasSuffix(out, want) {
		t.Errorf("%s\nwant %s", out, want)
	}
	if out := s.mustRun("logs", "--tenant", "acme", "--by", "feature", "-o", "json"); !strings.Contains(out, `"requests": "5"`) {
		t.Errorf("json: %s", out)
	}
	s.mustFail(cli.ExitUsage, "use any of", "logs", "--tenant", "acme", "--by", "color")
	s.mustFail(cli.ExitUsage, "is not a time", "logs", "--tenant", "acme", "--at", "noon")
}

func TestAllTenantLogsPrintOneJSONObjectPerLine(t *testing.T) {
	t.Parallel()
	s := shellWithStubLog(t, 1, func(int) any { return wire.Requests{Requests: make([]wire.RequestLine, 2)} })
	out := s.mustRun("logs", "--failed", "-o", "json")
	if strings.Count(out, "\n") != 2 || strings.Count(out, "\n{") != 1 {
		t.Errorf("want two lines, an object each:\n%s", out)
	}
	s = shellWithStubLog(t, 1, func(int) any { return wire.Requests{} })
	if _, _, errs := s.run("logs", "--failed"); !strings.Contains(errs, "no results") {
		t.Errorf("standard error for an empty table: %q", errs)
	}
}

func TestLogsAtFlagResolvesToMostRecentMatchingMinuteHourOrDay(t *testing.T) {
	t.Parallel()
	zone := time.FixedZone("", 2*60*60)
	now := time.Date(2026, 3, 1, 10, 30, 0, 0, zone)
	for text, want := range map[string]string{
		"10:12": "2026-03-01 10:12 1m0s", "10:42": "2026-02-28 10:42 1m0s", "9h": "2026-03-01 09:00 1h0m0s",
		"2026-02-03 04:05": "2026-02-03 04:05 1m0s", "2026-02-03T04:05": "2026-02-03 04:05 1m0s", "2026-02-03": "2026-02-03 00:00 24h0m0s",
	} {
		from, length, err := cli.ParseAtFlag(text, now)
		if got := from.Format("2006-01-02 15:04 ") + length.String(); err != nil || got != want || from.Location() != zone {
			t.Errorf("%s: %s, %v, want %s", text, got, err, want)
		}
	}
}
