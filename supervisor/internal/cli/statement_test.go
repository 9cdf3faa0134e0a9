package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func TestBillingStatementWithPriceMarkupAndSharedCostPrintsInEveryFormat(t *testing.T) {
	t.Parallel()
	const usd = bulkhead.Money(1_000_000_000_000)
	f, key := admintest.NewAudited(t)
	s := newShell(t, f.URL)

	tenant := manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: "acme"},
		Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"},
	}
	book := manifest.Object{
		Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: "default"},
		Spec: &manifest.PriceBook{
			Currency: "USD",
			Markups:  []manifest.Markup{{Name: "fee", Percent: 7 * usd}},
			Shared:   []manifest.SharedCost{{Name: "gpus", Monthly: 100 * usd, By: "requests"}},
		},
	}
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{tenant, book}}); err != nil {
		t.Fatal(err)
	}
	usedAt := time.Date(2026, 1, 7, 12, 0, 0, 0, time.UTC)
	f.CommitReceipts(t, receipt.Receipt{
		Tenant: "acme", Request: bulkhead.NewRequestID(usedAt), Day: "2026-01-07", StartedAt: usedAt.UnixMilli(),
		Final: true, Attempt: 1, Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions",
		Model: "fast", Provider: "openai", UpstreamModel: "gpt-5", Cost: 10 * usd, Currency: "USD",
	})
	if err := f.Archive.ClosePeriods(t.Context(), time.Date(2026, 2, 10, 0, 0, 0, 0, time.UTC)); err != nil {
		t.Fatal(err)
	}

	show := []string{"statement", "show", "2026-01", "--tenant", "acme"}
	file := s.tempFile("statement", "")
	s.mustRun(append(show, "-f", file)...)
	verify := []string{"statement", "verify", file, "--key", key}

	for _, format := range []string{"table", "wide", "json", "yaml", "csv", "html", "focus"} {
		for _, args := range [][]string{show, verify} {
			out := s.mustRun(append(args, "-o", format)...)
			for _, want := range []string{"fast", "(fee 7.00 %)", "0.70", "(gpus)", "100.00"} {
				if !strings.Contains(out, want) {
					t.Errorf("statement %s -o %s lacks %q:\n%s", args[1], format, want, out)
				}
			}
		}
	}
	if out := s.mustRun(verify...); !strings.Contains(out, "acme, 2026-01: 110.70 USD") {
		t.Errorf("the total is wrong:\n%s", out)
	}
}
