package cli_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// startNodeWithTeams starts a node with two tenants, each with a project "scoring", an account and a key.
func startNodeWithTeams(t *testing.T) (*shell, *admintest.Fixture) {
	s, f := startNode(t)
	for _, team := range []string{"chatbot", "fraud"} {
		s.mustRun("apply", "-f", s.tempFile(team+".yaml", fmt.Sprintf(`kind: Tenant
metadata: {name: %[1]s}
spec: {owner: lead@%[1]s.example, cost_center: CC-1}
---
kind: Project
metadata: {name: scoring, tenant: %[1]s}
spec: {environments: {prod: {limits: {requests_per_minute: 600}}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: %[1]s, project: scoring}
spec: {owner: dev@%[1]s.example}
`, team)))
		s.mustRun("key", "create", "--tenant", team, "--project", "scoring", "--env", "prod", "--service-account", "bot")
	}
	return s, f
}

// recordUsage commits the receipt of one request by a tenant's service account.
func recordUsage(t *testing.T, f *admintest.Fixture, team, day, model string, cost bulkhead.Money, edits ...func(*receipt.Receipt)) {
	t.Helper()
	key := f.Cluster.State().View().Keys(bulkhead.TenantID(team))[0].ID
	r := receipt.Receipt{
		Tenant: bulkhead.TenantID(team), Request: bulkhead.NewRequestID(time.Now()),
		Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200,
		StartedAt: 1_700_000_000_000, SettledAt: 1_700_000_000_100, Day: day, Project: "scoring",
		Env: "prod", Account: "bot", Key: key, KeyOwner: "dev@x.example",
		Endpoint: "chat/completions", Model: model, Provider: "main", UpstreamModel: model, Usage: bulkhead.Usage{Input: 1000, Output: 50},
		Cost: cost, Currency: "USD", PriceBook: "default@1", LatencyMS: 100,
	}
	for _, edit := range edits {
		edit(&r)
	}
	f.CommitReceipts(t, r)
}

// previousMonths returns last month and the month before it, as YYYY-MM.
func previousMonths() (last, before string) {
	first := time.Now().UTC().AddDate(0, 0, 1-time.Now().UTC().Day())
	return first.AddDate(0, -1, 0).Format("2006-01"), first.AddDate(0, -2, 0).Format("2006-01")
}

const oneUSD = bulkhead.Money(1_000_000_000_000)

// Rows are sorted by cost and show their owner. The total includes the rows that --top hides.
func TestUsageTableShowsCostChangeSincePreviousPeriodAndTotalRow(t *testing.T) {
	t.Parallel()
	s, f := startNodeWithTeams(t)
	last, before := previousMonths()
	recordUsage(t, f, "chatbot", before+"-28", "small", 2*oneUSD)
	recordUsage(t, f, "chatbot", last+"-01", "small", 3*oneUSD)
	recordUsage(t, f, "fraud", last+"-01", "large", 40*oneUSD)
	recordUsage(t, f, "fraud", last+"-28", "small", oneUSD/3)
	recordUsage(t, f, "fraud", last+"-28", "small", 0,
		func(r *receipt.Receipt) {
			r.Usage = bulkhead.Usage{Input: 7}
			r.Currency = ""
			r.Unpriced = true
		})
	for line, want := range map[string]string{
		last: `
TENANT    COST  CHANGE      %  CURRENCY  UNPRICED  OWNER                 REQUESTS  INPUT TOKENS
fraud    40.33  +40.33         USD              1  lead@fraud.example           3          2007
chatbot   3.00   +1.00    +50  USD              0  lead@chatbot.example         1          1000
total    43.33  +41.33  +2067  USD              1                               4          3007
`,
		"--from " + last + "-01 --to " + last + " --by project --sort input_tokens --top 1": `
TENANT      PROJECT   COST  INPUT TOKENS  CHANGE      %  CURRENCY  UNPRICED  OWNER
fraud       scoring  40.33          2007  +40.33         USD              1  lead@fraud.example
others (1)            3.00          1000   +1.00    +50  USD              0
total                43.33          3007  +41.33  +2067  USD              1
`,
		"--by month --to " + last + " --tenant chatbot --plot": `
MONTH    COST  PLOT                   CHANGE    %  CURRENCY  REQUESTS  INPUT TOKENS  OUTPUT TOKENS
` + before + `  2.00  #############           +2.00       USD              1          1000             50
` + last + `  3.00  ####################    +1.00  +50  USD              1          1000             50
total    5.00                                      USD              2          2000            100
`,
	} {
		if out := s.mustRun(append([]string{"usage"}, strings.Fields(line)...)...); "\n"+trimLines(out) != want {
			t.Errorf("usage %s:\n%s", line, out)
		}
	}
	status, out, errs := s.run("usage", last, "--top", "1", "-o", "csv")
	if status != cli.ExitOK || strings.Count(out, "\n") != 2 || !strings.Contains(out, "\nfraud,3,") ||
		!strings.Contains(out, ",40.333333333333,") || !strings.Contains(errs, "rows omitted: 1") {
		t.Errorf("csv: exit %d\n%s%s", status, out, errs)
	}
	if _, out, errs := s.run("usage", "2001"); !strings.Contains(errs, "no results") {
		t.Errorf("output without any usage:\n%s%s", out, errs)
	}
	s.mustFail(cli.ExitUsage, `PERIOD: "someday": expected today`, "usage", "someday")
	for _, bad := range []string{"--to someday", "--today --week", "2026-11 --from 2026-10",
		"--by minute", "--sort color", "--from 2026-11 --to 2026-10"} {
		s.mustFail(cli.ExitUsage, "", append([]string{"usage"}, strings.Fields(bad)...)...)
	}
}

func TestUsageTableFits100Columns(t *testing.T) {
	t.Parallel()
	s, f := startNodeWithTeams(t)
	last, _ := previousMonths()
	for _, outcome := range []bulkhead.Outcome{bulkhead.Served, bulkhead.Failed, bulkhead.TimedOut, bulkhead.Canceled} {
		recordUsage(t, f, "fraud", last+"-01", strings.Repeat("m", 30), 1_000_000*oneUSD, func(r *receipt.Receipt) {
			r.Outcome = outcome
			if outcome != bulkhead.Served {
				r.Status, r.Code = 502, "upstream_error"
			}
			for c := range bulkhead.Class(bulkhead.NumClasses) {
				*r.Usage.Counter(c) = 1 << 38
			}
		})
	}
	for _, by := range []string{"", "tenant", "model", "project,model", "cost_center,provider,hosting"} {
		out := s.mustRun("usage", last, "--by", by)
		for line := range strings.Lines(out) {
			if len(line) > 101 {
				t.Errorf("by %s: %d characters: %s", by, len(line), line)
			}
		}
		if strings.Contains(out, "WEB SEARCHES") || !strings.Contains(s.mustRun("usage", last, "--by", by, "-o", "wide"), "WEB SEARCHES") {
			t.Errorf("by %s:\n%s", by, out)
		}
	}
}

// trimLines removes the trailing spaces from each line.
func trimLines(out string) string {
	lines := strings.Split(out, "\n")
	for i, l := range lines {
		lines[i] = strings.TrimRight(l, " ")
	}
	return strings.Join(lines, "\n")
}

func TestUsageExplainCommandListsCausesOfCostChangeBetweenPeriods(t *testing.T) {
	t.Parallel()
	s, f := startNodeWithTeams(t)
	last, before := previousMonths()
	s.mustRun("apply", "-f", s.tempFile("prices.yaml", `kind: Provider
metadata: {name: main}
spec: {adapter: openai, base_url: "https://upstream.example"}
---
kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
  - {provider: main, model: small, per: 1000, input: "1", output: "20"}
  - {provider: main, model: large, per: 1000, input: "10", output: "200"}
`))
	longer := func(r *receipt.Receipt) { r.Usage.Output = 100 }
	for range 2 {
		recordUsage(t, f, "chatbot", before+"-28", "small", 2*oneUSD)
		recordUsage(t, f, "chatbot", last+"-01", "small", 3*oneUSD, longer)
		recordUsage(t, f, "fraud", before+"-28", "small", 2*oneUSD)
		recordUsage(t, f, "fraud", last+"-01", "large", 20*oneUSD)
	}
	recordUsage(t, f, "fraud", last+"-01", "large", 20*oneUSD)
	const want = `
 COST  CHANGE     %  CURRENCY  REQUESTS  INPUT TOKENS  OUTPUT TOKENS  SERVED  COST BEFORE
66.00  +58.00  +725  USD              5          5000            350       5         8.00
CAUSE                  TENANT   PROJECT  MODEL   COST  CURRENCY
more expensive models  fraud    scoring  large  36.00  USD
more requests          fraud    scoring  large  20.00  USD
longer responses       chatbot  scoring  small   2.00  USD
total                                           58.00  USD
`
	if out := s.mustRun("usage", "explain", last); "\n"+trimLines(out) != want {
		t.Errorf("explain:\n%s", out)
	}
	if out := s.mustRun("usage", "explain", last, "--tenant", "chatbot", "-o",
		"csv"); out != "cause,tenant,project,model,cost,currency\nlonger responses,chatbot,scoring,small,2.00,USD\n" {
		t.Errorf("csv:\n%s", out)
	}
	if out := s.mustRun("usage", "explain", "2022-W03", "-o", "csv"); out != "cause,tenant,project,model,cost,currency\n" {
		t.Errorf("nothing:\n%s", out)
	}
	s.mustRun("usage", "explain")
}
