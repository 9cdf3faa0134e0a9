package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// This test follows a month end: it reconciles invoices, makes corrections, closes the month, and verifies the
// statement offline.
func TestBillingMonthCanBeReconciledFinalizedAndItsStatementVerified(t *testing.T) {
	t.Parallel()
	f, key := admintest.NewAudited(t)
	s := newShell(t, f.URL)
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"},
			Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1", TimeZone: "Europe/Berlin"}},
		{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: "acme", Name: "openai"}, Spec: &manifest.Provider{Adapter: "echo"}},
		{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: "acme", Name: "unused"}, Spec: &manifest.Provider{Adapter: "echo"}},
	}}); err != nil {
		t.Fatal(err)
	}
	f.CommitReceipts(t, receipt.Receipt{ // In UTC, which the provider uses, it is still the previous day.
		Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()), Day: "2026-01-08",
		StartedAt: time.Date(2026, 1, 7, 23, 30, 0, 0, time.UTC).UnixMilli(),
		Final:     true, Attempt: 1, Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions",
		Model: "fast", Provider: "openai", UpstreamModel: "gpt-5",
		Usage: bulkhead.Usage{Input: 1000, Output: 200}, Cost: 3_000_000_000, Currency: "USD",
	})
	checkInvoiceReconciliation(t, s)

	f.CommitReceipts(t, receipt.Receipt{
		Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()), Day: "2026-01-08",
		StartedAt: time.Date(2026, 1, 8, 9, 0, 0, 0, time.UTC).UnixMilli(),
		Final:     true, Attempt: 1, Outcome: bulkhead.Canceled, Status: 499, Endpoint: "chat/completions",
		Model: "fast", Provider: "openai", UpstreamModel: "gpt-5", Unknown: true, UpperBound: 9_000_000_000, Currency: "USD",
	})
	checkBillingCorrections(t, s)

	s.mustFail(cli.ExitUsage, "not a month such as", "statement", "show", "january", "--tenant", "acme")
	s.mustFail(cli.ExitFailure, "had no usage", "statement", "show", "2026-01", "--tenant", "acme")
	if err := f.Archive.ClosePeriods(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	checkBillingStatement(t, s, f.URL, key)
}

// checkInvoiceReconciliation compares matching, differing and invalid invoices with the usage of January 7.
func checkInvoiceReconciliation(t *testing.T, s *shell) {
	t.Helper()
	invoice := func(outputCost string) string {
		return s.tempFile("costs.csv", `start_time_iso,amount_value,amount_currency,quantity,line_item
2026-01-07,0.001000,usd,1000.0,"gpt-5-2025-08-07, input"
2026-01-07,`+outputCost+`,usd,200.0,"gpt-5-2025-08-07, output"
`)
	}
	if out := s.mustRun("reconcile", "openai", invoice("0.002000")); !strings.Contains(out, "matched") ||
		!strings.Contains(out, "Invoice 0.003, ledger 0.003 USD: 0.00 difference.") {
		t.Errorf("an equal invoice:\n%s", out)
	}
	if status, out, errs := s.run("reconcile", "openai", invoice("0.003000")); status != cli.ExitFailure ||
		!strings.Contains(out, "price") || !strings.Contains(errs, "1 of 1 lines differ") ||
		!strings.Contains(out, "  25.00  ") || !strings.Contains(out, "Invoice 0.004, ledger 0.003 USD: 0.001 more on the invoice.") {
		t.Errorf("a higher invoice: exit %d\n%s%s", status, out, errs)
	}
	metrics := filepath.Join(t.TempDir(), "openai.prom")
	for cost, want := range map[string]string{"0.003000": `bulkhead_invoice_off_percent{provider="openai",model="gpt-5",verdict="price",currency="USD"} 25.00`, "0.002000": ""} {
		s.run("reconcile", "openai", invoice(cost), "--metrics", metrics)
		text, err := os.ReadFile(metrics)
		if err != nil || !strings.Contains(string(text), want) || strings.Contains(string(text), "off_percent") != (want != "") ||
			!strings.Contains(string(text), `bulkhead_invoice_compared_seconds{provider="openai"}`) {
			t.Errorf("charged %s: %v\n%s", cost, err, text)
		}
	}
	s.mustFail(cli.ExitFailure, "unknown provider azure; see bulkhead provider list", "reconcile", "azure", invoice("0.002000"))
	s.mustFail(cli.ExitFailure, `Tenant "amce" was not found`, "reconcile", "openai", invoice("0.002000"), "--tenant", "amce")
	s.mustFail(cli.ExitFailure, "costs.csv have the same content", "reconcile", "openai", invoice("0.002000"), invoice("0.002000"))
	for _, provider := range []string{"openai", "unused"} {
		quiet := s.tempFile("quiet.csv", "usage_date_utc,model_version,usage_input_tokens_no_cache\n2026-01-05,gpt-5,9\n")
		if status, out, _ := s.run("reconcile", provider, quiet); status != cli.ExitFailure ||
			!strings.Contains(out, "missing ours") || !strings.Contains(out, "The ledger has 0.00 % of the tokens") {
			t.Errorf("provider %s, on a day without recorded usage: exit %d\n%s", provider, status, out)
		}
	}
}

// checkBillingCorrections records the actual cost of a provider call that was interrupted on January 8, and then records a
// refund.
func checkBillingCorrections(t *testing.T, s *shell) {
	t.Helper()
	broken := s.tempFile("broken.csv",
		"start_time_iso,amount_value,amount_currency,quantity,line_item\n2026-01-08,0.004,usd,400,\"gpt-5, output\"\n")
	if status, out, _ := s.run("reconcile", "openai", broken); status != cli.ExitFailure ||
		!strings.Contains(out, "1 attempts were interrupted") {
		t.Errorf("an interrupted response: exit %d\n%s", status, out)
	}
	s.mustFail(cli.ExitFailure, "--reason TEXT", "reconcile", "openai", broken, "--resolve")
	if out := s.mustRun("reconcile", "openai", broken, "--resolve", "--reason", "invoice of January"); !strings.Contains(out, "settled") {
		t.Errorf("resolved:\n%s", out)
	}
	if out := s.mustRun("usage", "2026-01", "--by", "upstream_model", "-o", "json"); !strings.Contains(out, `"corrections": "0.004"`) ||
		!strings.Contains(out, `"cost": "0.003"`) {
		t.Errorf("the report does not show the correction and the cost separately:\n%s", out)
	}

	correct := []string{"statement", "correct", "2026-01-08", "--tenant", "acme",
		"--provider", "openai", "--model", "gpt-5", "--evidence", broken, "--cost"}
	s.mustFail(cli.ExitUsage, "--reason", append(correct, "-0.001")...)
	s.mustFail(cli.ExitUsage, "not an amount", append(correct, "much", "--reason", "outage")...)
	s.mustRun(append(correct, "-0.001", "--reason", "outage")...)
	s.mustFail(cli.ExitFailure, "has already been used", append(correct, "-0.001", "--reason", "outage")...)
	if out := s.mustRun("usage", "2026-01", "--by", "upstream_model", "-o", "json"); !strings.Contains(out, `"corrections": "0.003"`) {
		t.Errorf("after a refund:\n%s", out)
	}
}

// checkBillingStatement shows, saves and verifies the statement of January. key is the cluster's public key.
func checkBillingStatement(t *testing.T, s *shell, nodeURL, key string) {
	t.Helper()
	if out := s.mustRun("statement", "list"); !strings.Contains(out, "2026-01") {
		t.Errorf("closed months:\n%s", out)
	}
	if out := s.mustRun("statement", "show", "2026-01", "--tenant", "acme"); !strings.Contains(out, "acme, 2026-01: 0.003 USD") ||
		!strings.Contains(out, "CC-1") {
		t.Errorf("statement:\n%s", out)
	}
	node, err := url.Parse(nodeURL)
	if err != nil {
		t.Fatal(err)
	}
	wrongMonth := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(node)
		r.Out.URL.Path = strings.Replace(r.Out.URL.Path, "2026-02", "2026-01", 1)
	}})
	defer wrongMonth.Close()
	s.mustFail(cli.ExitFailure, "wrong statement: tenant acme, month 2026-01", "--addr",
		wrongMonth.URL, "statement", "show", "2026-02", "--tenant", "acme")
	if out := s.mustRun("usage", "2026-01", "-o", "csv"); !strings.Contains(out, "0.003") {
		t.Errorf("the report omits the closed month:\n%s", out)
	}
	file := s.tempFile("statement", "")
	s.mustRun("statement", "show", "2026-01", "--tenant", "acme", "-f", file)
	s.mustRun("statement", "verify", file, "--key", key)
	for format, want := range map[string]string{"html": "<h2>CC-1</h2>",
		"focus": "BilledCost,", "csv": "month,cost_center,", "json": `"root": `} {
		if out := s.mustRun("statement", "verify", file, "--key", key, "-o", format); !strings.Contains(out, want) {
			t.Errorf("-o %s:\n%s", format, out)
		}
	}
	signed, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	s.mustFail(cli.ExitFailure, "failed verification", "statement", "verify",
		s.tempFile("forged", strings.Replace(string(signed), "0.003", "0.002", 1)), "--key", key)
}

func TestExampleCommandsInQuestionsMarkdownFileSucceed(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/billing-faq.md")
	if err != nil {
		t.Fatal(err)
	}
	s, _ := startNodeWithTeams(t)
	commands := regexp.MustCompile("`bulkhead ([^`]+)`").FindAllStringSubmatch(string(page), -1)
	for _, c := range commands {
		// These example commands need an input file, a closed billing month or an audit log, which this test does not
		// have.
		needsSetup := regexp.MustCompile("^(reconcile|statement show|receipt show|audit|prices) ").MatchString(c[1])
		if status, _, errs := s.run(strings.Fields(c[1])...); status == cli.ExitUsage || (status != cli.ExitOK && !needsSetup) {
			t.Errorf("bulkhead %s: exit %d\n%s", c[1], status, errs)
		}
	}
	if len(commands) < 15 {
		t.Errorf("only %d commands were found", len(commands))
	}
}

func TestCommandsFailIfAFilterFlagNamesANonexistentObject(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	for _, c := range []struct {
		want string
		args string
	}{
		{"Project acme/nope was not found", "limits --tenant acme --project nope"}, {"was not found", "usage --tenant nope"}, {"must be req_", "logs --tenant acme --request foo"},
	} {
		s.mustFail(cli.ExitFailure, c.want, strings.Fields(c.args)...)
	}
	s.mustFail(cli.ExitUsage, "did you mean --tenant acme", "limits", "acme")
	s.mustFail(cli.ExitUsage, "bulkhead logs --tenant TENANT --by feature", "usage", "--by", "feature")
}

// The test message ignores the rule's filters and quiet hours, and a delivery failure is reported.
func TestAlertsTestCommandSendsTestMessageToTheRulesDestination(t *testing.T) {
	t.Parallel()
	f, _ := admintest.NewAudited(t)
	s := newShell(t, f.URL)
	status, got := http.StatusForbidden, ""
	sink := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got = r.URL.Path + string(body)
		w.WriteHeader(status)
	}))
	defer sink.Close()
	alertRule := func(tenant bulkhead.TenantID, name string, spec manifest.AlertRule) manifest.Object {
		spec.Rules = []string{"budget"}
		if spec.Format != "" {
			spec.URL = sink.URL
			spec.AllowPrivate = true
			spec.Quiet = "00:00-23:59"
		}
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Tenant: tenant, Name: name}, Spec: &spec}
	}
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"}, Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}},
		alertRule("", "chat", manifest.AlertRule{Format: manifest.FormatSlack}), alertRule("acme", "am", manifest.AlertRule{Format: manifest.FormatAlertmanager}), alertRule("", "limits", manifest.AlertRule{Action: manifest.ActionSuspend}),
	}}); err != nil {
		t.Fatal(err)
	}
	s.mustFail(cli.ExitFailure, "the destination returned 403", "alerts", "test", "chat")
	s.mustFail(cli.ExitFailure, "There is no", "alerts", "test", "am")
	s.mustFail(cli.ExitFailure, "sends nothing", "alerts", "test", "limits")
	status = http.StatusNoContent
	for want, args := range map[string][]string{`platform: This is a test of the alert rule chat.`: {"chat"}, `"alertname":"bulkhead_test"`: {"am", "--tenant", "acme"}} {
		if out := s.mustRun(append([]string{"alerts", "test"}, args...)...); !strings.Contains(out, "accepted") || !strings.Contains(got, want) {
			t.Errorf("%v: %s; the sink got %s", args, out, got)
		}
	}
}
