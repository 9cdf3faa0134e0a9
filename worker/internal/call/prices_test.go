package call_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// TestTierServed: the tier that the provider names in its answer prices the request, not the one that was
// asked for, and the receipt names the price. The reservation is enough for the dearest one.
func TestTierServed(t *testing.T) {
	t.Parallel()
	const coin = bulkhead.Money(1_000_000)
	price := func(line, tier string, above int64, factor bulkhead.Money) control.Price {
		return control.Price{
			Provider: "main", Model: "tiny", PriceBook: "default@7#" + line, Tier: tier, Above: above,
			Rates: bulkhead.Rates{factor * coin, factor * coin, factor * coin, factor * coin, factor * coin},
		}
	}
	plain := func(tier string) string { return `{"service_tier":` + tier + `,` + completion(goodUsage)[1:] }
	for _, c := range []struct {
		name, answer, book string
		long               bool
		factor             bulkhead.Money
	}{
		{"no tier", completion(goodUsage), "default@7#1", false, 1},
		{"the usual tier", plain(`"default"`), "default@7#1", false, 1},
		{"a dearer tier", plain(`"priority"`), "default@7#2", false, 4},
		{"a cheaper tier", plain(`"flex"`), "default@7#1", false, 1},
		{"a long prompt", completion(`{"prompt_tokens":1001,"completion_tokens":2,"total_tokens":1003}`), "default@7#3", true, 2},
		{"a long prompt from a cache", completion(`{"prompt_tokens":1001,"completion_tokens":2,"total_tokens":1003,"prompt_tokens_details":{"cached_tokens":900}}`), "default@7#3", true, 2},
		{"a prompt at the edge", completion(`{"prompt_tokens":1000,"completion_tokens":2,"total_tokens":1002}`), "default@7#1", true, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			budget := bulkhead.Money(1_000_000_000_000)
			s := newShop(t, setup{
				main:   reply(200, c.answer),
				limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}},
				policy: func(p *control.TenantConfig) {
					p.Prices.Entries = []control.Price{price("1", "", 0, 1), price("2", "priority", 0, 4), price("3", "", 1000, 2), price("4", "priority", 1000, 8)}
				},
			})
			body := solo
			if c.long {
				body = strings.Replace(solo, `"hi"`, `"`+strings.Repeat("many words ", 500)+`"`, 1)
			}
			s.do(ask{body: body})
			r := s.last(1)
			if want := coin.Times(int64(c.factor)).Times(r.Usage.Total()); r.PriceBook != c.book || r.Cost != want {
				t.Errorf("%s by %s, want %s by %s: %s", r.Cost, r.PriceBook, want, c.book, describe(r))
			}
		})
	}
	stream := events(piece("a"), strings.Replace(finish, `{`, `{"service_tier":"priority",`, 1), usage, done)
	s := newShop(t, setup{main: stream, policy: func(p *control.TenantConfig) {
		p.Prices.Entries = []control.Price{price("1", "", 0, 1), price("2", "priority", 0, 4)}
	}})
	s.do(ask{body: streamed})
	if r := s.last(1); r.PriceBook != "default@7#2" {
		t.Errorf("a stream is charged by %s", r.PriceBook)
	}
}

// TestReservedTier: a request reserves what the dearest tier costs, unless it says that it wants none.
func TestReservedTier(t *testing.T) {
	t.Parallel()
	const coin = bulkhead.Money(1_000_000)
	clamped := func(fields string) int64 {
		budget := 200 * coin
		s := newShop(t, setup{main: reply(200, completion(goodUsage)), limits: &manifest.Limits{Daily: &manifest.Window{Cost: &budget}}, policy: func(p *control.TenantConfig) {
			p.Prices.Entries = []control.Price{
				{Provider: "main", Model: "tiny", Rates: bulkhead.Rates{0, 0, 0, coin, coin}},
				{Provider: "main", Model: "tiny", Tier: "priority", Rates: bulkhead.Rates{0, 0, 0, 4 * coin, 4 * coin}},
			}
		}})
		s.do(ask{body: `{"model":"solo","messages":[{"role":"user","content":"hi"}]` + fields + `}`})
		return s.last(1).Clamped
	}
	for fields, want := range map[string]int64{"": 50, `,"service_tier":"auto"`: 50, `,"service_tier":"default"`: 200, `,"service_tier":"flex"`: 200} {
		if got := clamped(fields); got != want {
			t.Errorf("with %q the answer may have %d tokens, want %d", fields, got, want)
		}
	}
}
