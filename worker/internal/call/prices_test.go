package call_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestPriceDependsOnServiceTierReportedByProviderAndOnPromptLength(t *testing.T) {
	t.Parallel()
	const coin = bulkhead.Money(1_000_000)
	price := func(line, tier string, above int64, factor bulkhead.Money) control.Price {
		return control.Price{
			Provider: "main", Model: "tiny", PriceBook: "default@7#" + line, Tier: tier, Above: above,
			Rates: bulkhead.Rates{factor * coin, factor * coin, factor * coin, factor * coin, factor * coin},
		}
	}
	plain := func(tier string) string {
		return `{"service_tier":` + tier + `,` + chatCompletionJSON(validUsageJSON)[1:]
	}
	for _, tc := range []struct {
		name, answer, book string
		long               bool
		factor             bulkhead.Money
	}{
		{"no tier", chatCompletionJSON(validUsageJSON), "default@7#1", false, 1},
		{"the default tier", plain(`"default"`), "default@7#1", false, 1},
		{"a more expensive tier", plain(`"priority"`), "default@7#2", false, 4},
		{"a cheaper tier", plain(`"flex"`), "default@7#1", false, 1},
		{"a long prompt", chatCompletionJSON(`{"prompt_tokens":1001,"completion_tokens":2,"total_tokens":1003}`), "default@7#3", true, 2},
		{"a long prompt from a cache", chatCompletionJSON(`{"prompt_tokens":1001,"completion_tokens":2,"total_tokens":1003,"prompt_tokens_details":{"cached_tokens":900}}`), "default@7#3", true, 2},
		{"a prompt at the edge", chatCompletionJSON(`{"prompt_tokens":1000,"completion_tokens":2,"total_tokens":1002}`), "default@7#1", true, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			budget := bulkhead.Money(1_000_000_000_000)
			f := newFixture(t, fixtureOptions{
				main:   providerReplying(200, tc.answer),
				limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}},
				editTenant: func(cfg *control.TenantConfig) {
					cfg.Prices.Entries = []control.Price{price("1", "", 0, 1), price("2", "priority", 0, 4), price("3", "", 1000, 2), price("4", "priority", 1000, 8)}
				},
			})
			body := chatBody
			if tc.long {
				body = strings.Replace(chatBody, `"hi"`, `"`+strings.Repeat("many words ", 500)+`"`, 1)
			}
			f.do(testRequest{body: body})
			r := f.lastReceipt(1)
			if want := coin.Times(int64(tc.factor)).Times(r.Usage.Total()); r.PriceBook != tc.book || r.Cost != want {
				t.Errorf("%s by %s, want %s by %s: %s", r.Cost, r.PriceBook, want, tc.book, describeReceipt(r))
			}
		})
	}
	stream := streamEvents(textEvent("a"), strings.Replace(finishEvent, `{`, `{"service_tier":"priority",`, 1), usageEvent, doneEvent)
	f := newFixture(t, fixtureOptions{main: stream, editTenant: func(cfg *control.TenantConfig) {
		cfg.Prices.Entries = []control.Price{price("1", "", 0, 1), price("2", "priority", 0, 4)}
	}})
	f.do(testRequest{body: streamBody})
	if r := f.lastReceipt(1); r.PriceBook != "default@7#2" {
		t.Errorf("a stream is charged by %s", r.PriceBook)
	}
}

func TestBudgetIsReservedAtMostExpensiveServiceTierUnlessRequestExcludesIt(t *testing.T) {
	t.Parallel()
	const coin = bulkhead.Money(1_000_000)
	clamped := func(fields string) int64 {
		budget := 200 * coin
		f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}}, editTenant: func(cfg *control.TenantConfig) {
			cfg.Prices.Entries = []control.Price{
				{Provider: "main", Model: "tiny", Rates: bulkhead.Rates{0, 0, 0, coin, coin}},
				{Provider: "main", Model: "tiny", Tier: "priority", Rates: bulkhead.Rates{0, 0, 0, 4 * coin, 4 * coin}},
			}
		}})
		f.do(testRequest{body: `{"model":"solo","messages":[{"role":"user","content":"hi"}]` + fields + `}`})
		return f.lastReceipt(1).Clamped
	}
	for fields, want := range map[string]int64{"": 50, `,"service_tier":"auto"`: 50, `,"service_tier":"default"`: 200, `,"service_tier":"flex"`: 200} {
		if got := clamped(fields); got != want {
			t.Errorf("with %q the response may have %d tokens, want %d", fields, got, want)
		}
	}
}

func TestFreeProviderServesAnyModelUnderBudgetUnlessItHasItsOwnPrice(t *testing.T) {
	t.Parallel()
	for model, wantSource := range map[string]string{"tiny": "default@1", "other": "free"} {
		budget := bulkhead.Money(1_000_000_000_000)
		f := newFixture(t, fixtureOptions{
			main:   providerReplying(200, chatCompletionJSON(validUsageJSON)),
			limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}},
			editTenant: func(cfg *control.TenantConfig) {
				cfg.Prices.Entries = append(cfg.Prices.Entries, control.Price{Provider: "main", Model: control.AnyModel, PriceBook: "free"})
				for name := range cfg.Routes {
					cfg.Routes[name] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: model}}}
				}
			},
		})
		f.do(testRequest{body: chatBody})

		r := f.lastReceipt(1)
		if r.Outcome != bulkhead.Served || r.Unpriced || r.PriceBook != wantSource || (r.Cost == 0) != (wantSource == "free") {
			t.Errorf("%s costs %s by %q, want a price from %q: %s", model, r.Cost, r.PriceBook, wantSource, describeReceipt(r))
		}
	}
}

func TestUntrustedContextWindowDoesNotDiscardReportedUsage(t *testing.T) {
	t.Parallel()
	for _, untrusted := range []bool{false, true} {
		f := newFixture(t, fixtureOptions{
			main: providerReplying(200, chatCompletionJSON(`{"prompt_tokens":5,"completion_tokens":2000,"total_tokens":2005}`)),
			editTenant: func(cfg *control.TenantConfig) {
				cfg.UntrustedContext = map[string]bool{}
				for name := range cfg.Routes {
					cfg.Routes[name] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "tiny", Context: 100}}}
					cfg.UntrustedContext[name] = untrusted
				}
			},
		})
		f.do(testRequest{body: chatBody})

		if r := f.lastReceipt(1); (r.Usage.Output == 2000) != untrusted {
			t.Errorf("untrusted = %v: %d output tokens were billed", untrusted, r.Usage.Output)
		}
	}
}
