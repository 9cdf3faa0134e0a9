package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const priceBookManifest = `kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: main, model: m, per: 1000, input: "1", output: "3"}
`

func TestPriceBooksCanBeComparedPreviewedAndListed(t *testing.T) {
	t.Parallel()
	f, _ := admintest.NewAudited(t)
	s := newShell(t, f.URL)
	s.mustRun("apply", "-f",
		s.tempFile("team.yaml",
			"kind: Tenant\nmetadata: {name: acme}\nspec: {owner: o@acme.example, cost_center: CC-1}\n---\n"+
				"kind: Provider\nmetadata: {name: main}\nspec: {adapter: echo}\n"))
	s.mustRun("apply", "-f", s.tempFile("old.yaml", priceBookManifest))
	for _, r := range []receipt.Receipt{
		{UpstreamModel: "m", Usage: bulkhead.Usage{Input: 600, CacheRead: 400, Output: 1000}, Cost: 4_000_000_000_000, Currency: "USD"},
		{UpstreamModel: "other", Usage: bulkhead.Usage{Input: 1}, Cost: 1_000_000_000_000, Currency: "USD"},
	} {
		r.Tenant = "acme"
		r.Provider = "main"
		r.Day = "2026-01-07"
		r.Request = bulkhead.NewRequestID(time.Now())
		r.Final = true
		r.Attempt = 1
		r.Outcome = bulkhead.Served
		r.Status = 200
		r.Endpoint = "chat/completions"
		r.Model = "fast"
		f.CommitReceipts(t, r)
	}
	next := s.tempFile("new.yaml", strings.Replace(priceBookManifest, `"3"}`, `"40"}
    - {provider: main, model: m, per: 1000, input: "2", cache_read: "0", output: "40", above: 200000}
    - {provider: late, model: m, per: 1, input: 0, output: 0}`, 1))
	if out := s.mustRun("prices", "diff", "-f", next, "-o", "csv"); out != "provider,model,conditions,class,old,new,change,per\n"+
		"main,m,,output,3000.00,40000.00,1233.3 %,1M tokens\nmain,m,above 200000,input,,2000.00,added,1M tokens\n"+
		"main,m,above 200000,cache_read,,0.00,added,1M tokens\nmain,m,above 200000,output,,40000.00,added,1M tokens\n"+
		"late,m,,input,,0.00,added,1M tokens\nlate,m,,output,,0.00,added,1M tokens\n" {
		t.Errorf("what changes:\n%s", out)
	}
	status, out, errs := s.run("prices", "preview", "-f", next, "--month", "2026-01", "-o", "csv")
	if status != cli.ExitOK || !strings.Contains(errs, "no price for main/other") ||
		out != "provider,upstream_model,cost,currency,new_cost,new_cost_max,new_currency\nmain,m,4.00,USD,41.00,41.60,USD\nmain,other,1.00,USD,1.00,1.00,USD\n" {
		t.Errorf("exit %d\n%s%s", status, out, errs)
	}
	euros := s.tempFile("eur.yaml", strings.Replace(priceBookManifest, "USD", "EUR", 1))
	if out := s.mustRun("prices", "diff", "-f", euros, "-o",
		"csv"); out != "provider,model,conditions,class,old,new,change,per\n,,,currency,USD,EUR,changed,\n" {
		t.Errorf("another currency:\n%s", out)
	}
	if _, out, _ := s.run("prices", "preview", "-f", euros, "--month", "2026-01", "-o",
		"csv"); !strings.Contains(out, "\nmain,m,4.00,USD,4.00,4.00,EUR\n") {
		t.Errorf("another currency:\n%s", out)
	}
	first := s.tempFile("house.yaml", strings.Replace(priceBookManifest, "{name: default}", "{name: default, tenant: acme}", 1))
	if out := s.mustRun("prices", "diff", "-f", first, "-o", "csv"); !strings.HasSuffix(out,
		"\n,,,currency,,USD,changed,\nmain,m,,input,,1000.00,added,1M tokens\nmain,m,,output,,3000.00,added,1M tokens\n") {
		t.Errorf("a tenant's first book:\n%s", out)
	}
	s.mustFail(cli.ExitUsage, "--month december: expected a month such as 2026-11", "prices", "preview", "-f", next, "--month", "december")
	if _, _, errs := s.run("apply", "-f", next); !strings.Contains(errs, "output of main/m goes from 0.003 to 0.04") ||
		!strings.Contains(errs, `provider "late" does not exist`) {
		t.Errorf("warnings: %s", errs)
	}
	if out := s.mustRun("prices", "history", "-o", "csv"); !strings.Contains(out, "\ndefault@2,3,USD,") ||
		!strings.Contains(out, "\ndefault@1,1,USD,") {
		t.Errorf("versions:\n%s", out)
	}
	if out := s.mustRun("prices", "show", "default@1"); !strings.Contains(out, `output: "3"`) || strings.Contains(out, "above") {
		t.Errorf("the first version:\n%s", out)
	}
	if out := s.mustRun("prices", "show", "default@2#2"); !strings.Contains(out, "above: 200000") || strings.Contains(out, "late") {
		t.Errorf("price referenced by a receipt:\n%s", out)
	}
	s.mustFail(cli.ExitFailure, `price book "default@3" was not found`, "prices", "show", "default@3")
	s.mustFail(cli.ExitFailure, "has no price #9", "prices", "show", "default@2#9")
	// A provider can be deleted although a price book still has prices for it.
	s.mustRun("delete", string(manifest.KindProvider), "main")

	s.run("apply", "-f", s.tempFile("shared.yaml",
		priceBookManifest+"  shared: [{name: servers, monthly: \"100\", by: requests}, {name: gpus, monthly: \"50\", by: held_ms}]\n"))
	r := receipt.Receipt{Tenant: "globex", Day: "2026-01-07", Final: true, Attempt: 1, Outcome: bulkhead.Canceled,
		Status: 499, Endpoint: "chat/completions", Request: bulkhead.NewRequestID(time.Now())}
	s.mustRun("apply", "-f",
		s.tempFile("globex.yaml", "kind: Tenant\nmetadata: {name: globex}\nspec: {owner: o@globex.example, cost_center: CC-2}\n"))
	f.CommitReceipts(t, r)
	status, out, errs = s.run("prices", "shared", "--month", "2026-01", "-o", "csv")
	if status != cli.ExitOK || !strings.Contains(errs, "gpus is not allocated") ||
		out != "shared,tenant,cost_center,by,used,cost,currency\n"+
			"servers,acme,CC-1,requests,2,66.666666666667,USD\nservers,globex,CC-2,requests,1,33.333333333333,USD\n" {
		t.Errorf("exit %d\n%s%s", status, out, errs)
	}
}

func TestPricesImportSkipsUnknownSurchargesAndKeepsTheirModels(t *testing.T) {
	t.Parallel()
	s := &shell{t: t, env: map[string]string{}} // No server address is set, because the command must work offline.
	list := s.tempFile("list.json", `{"sample_spec": {"litellm_provider": "one of many", "input_cost_per_token": 0},
"gpt-5": {"litellm_provider": "openai", "input_cost_per_token": 1.25e-06, "output_cost_per_token": 1e-05},
"gpt-6": {"litellm_provider": "openai",
  "input_cost_per_token": 1e-06, "output_cost_per_token": 1e-05,
  "regional_processing_uplift_multiplier_eu": 1.1},
"dall-e-2": {"litellm_provider": "openai", "input_cost_per_pixel": 1.9e-08},
"openai/gpt-5": {"litellm_provider": "openai", "input_cost_per_token": 1.25e-06, "output_cost_per_token": 1e-05},
"azure/gpt-5": {"litellm_provider": "azure", "input_cost_per_token": 1}}`)
	status, out, errs := s.run("prices", "import", "litellm", list, "--provider", "openai=main")
	if status != cli.ExitOK || strings.Count(out, "model:") != 2 {
		t.Errorf("exit %d\n%s%s", status, out, errs)
	}
	for _, want := range []string{
		"name: litellm", "provider: main", `input: "1.25"`, "model: gpt-6",
		"list.json:5: warning: skipped the surcharge regional_processing_uplift_multiplier_eu of gpt-6",
		"list.json:6: warning: skipped the model dall-e-2",
	} {
		if !strings.Contains(out+errs, want) {
			t.Errorf("the output lacks %q:\n%s%s", want, out, errs)
		}
	}
	out = s.mustRun("prices", "import", "litellm", list, "--provider", "openai=main", "--model", "gpt-5*")
	if strings.Count(out, "model:") != 1 {
		t.Errorf("with --model:\n%s", out)
	}
	s.mustFail(cli.ExitUsage, "provider", "prices", "import", "litellm", list)
	s.mustFail(cli.ExitFailure, "list.json has no models of provider foo; its providers include openai, azure, one of many",
		"prices", "import", "litellm", list, "--provider", "foo=main")
	s.mustFail(cli.ExitFailure, "no usable prices", "prices", "import",
		"litellm", list, "--provider", "openai=main", "--model", "o9")
}
