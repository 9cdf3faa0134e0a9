package tenants

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"pgregory.net/rapid"
)

// The price book entry that a usage receipt refers to must apply to the request and must reproduce its cost exactly,
// even after the price book has been replaced.
func TestRequestCostCanBeRecomputedFromRecordedPriceBookVersion(t *testing.T) {
	type charge struct {
		provider, version, tier string
		began                   time.Time
		usage                   bulkhead.Usage
		cost                    bulkhead.Money
	}
	n := newManagerFixture(t, Config{},
		manifest.Object{Ref: ref(manifest.KindProvider, "acme", "own"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{Ref: ref(manifest.KindProvider, "", "all"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{
			Ref:  ref(manifest.KindRoute, "acme", "fast"),
			Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "own", Model: "m"}, {Provider: "all", Model: "m"}}},
		},
	)
	march := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	rapid.Check(t, func(rt *rapid.T) {
		amount := rapid.Custom(func(rt *rapid.T) string { return bulkhead.Money(rapid.Int64Range(0, 1e7).Draw(rt, "price")).String() })
		book := func(provider string) manifest.Object {
			b := &manifest.PriceBook{Currency: "USD"}
			for _, term := range rapid.SampledFrom([][][2]string{{{}}, {{"", "2026-03-01"}, {"2026-03-01", ""}}}).Draw(rt, "terms") {
				for _, tier := range rapid.SampledFrom([][]string{{""}, {"", "flex", "priority"}}).Draw(rt, "tiers") {
					for _, above := range []int64{0, 1000} {
						read := amount.Draw(rt, "read")
						b.Prices = append(b.Prices, manifest.Price{
							Provider: provider, Model: "m", Per: 1, Input: amount.Draw(rt, "in"), Output: amount.Draw(rt, "out"), CacheRead: &read,
							From: term[0], Until: term[1], Tier: tier, Above: above,
						})
					}
				}
			}
			o := manifest.Object{Ref: ref(manifest.KindPriceBook, "", "default"), Spec: b}
			if provider == "own" {
				o.Tenant = "acme"
			}
			if wrong := o.Check(); wrong != nil {
				rt.Fatal(wrong)
			}
			return o
		}
		var charges []charge
		for range rapid.IntRange(1, 5).Draw(rt, "books") {
			n.propose(&command.Apply{Upsert: []manifest.Object{book("own"), book("all")}})
			prices := map[string]control.PriceSchedule{}
			for _, e := range n.tenantConfig().Prices.Entries {
				prices[e.Provider] = append(prices[e.Provider], e)
			}
			for range 10 {
				c := charge{
					provider: rapid.SampledFrom([]string{"own", "all"}).Draw(rt, "provider"), tier: rapid.SampledFrom([]string{"", "flex", "priority", "scale"}).Draw(rt, "tier"),
					began: march.Add(time.Duration(rapid.Int64Range(-2, 2).Draw(rt, "ms")) * time.Millisecond),
					usage: bulkhead.Usage{Input: rapid.Int64Range(0, 3).Draw(rt, "input"), CacheRead: rapid.Int64Range(997, 1000).Draw(rt, "cached"), Output: rapid.Int64Range(0, 1e6).Draw(rt, "output")},
				}
				schedule := prices[c.provider].At(c.began)
				p := schedule.Lookup(c.tier, c.usage.InputTokens())
				c.version, c.cost = p.PriceBook, p.Cost(c.usage)
				charges = append(charges, c)
				if most := schedule.MaxRates(c.usage.InputTokens(), c.tier != "priority"); most.Cost(c.usage) < c.cost {
					rt.Errorf("%+v costs more than is reserved: %s", c, most.Cost(c.usage))
				}
			}
		}
		books := map[string]state.PriceBookVersion{}
		n.cluster.State().View().RangePriceBooks(func(b state.PriceBookVersion) bool {
			books[state.PriceBookLabel(b.Ref, b.Generation)] = b
			return true
		})
		for _, c := range charges {
			version, line, _ := strings.Cut(c.version, "#")
			b, ok := books[version]
			i, err := strconv.Atoi(line)
			if !ok || err != nil {
				rt.Fatalf("%s: %v, %v", c.version, ok, err)
			}
			p := b.Spec.Prices[i-1]
			rates, err := p.Rates()
			if err != nil || p.Provider != c.provider || rates.Cost(c.usage) != c.cost {
				rt.Errorf("%+v is charged again as %s by %+v: %v", c, rates.Cost(c.usage), p, err)
			}
			from, until, _ := p.Validity()
			at := c.began.UnixMilli()
			inTerm := from <= at && at < until
			sizeMatches := (p.Above == 1000) == (c.usage.InputTokens() > 1000)
			tierMatches := p.Tier == c.tier || p.Tier == ""
			if !inTerm || !sizeMatches || !tierMatches {
				rt.Errorf("%+v was priced by a line that does not apply: %+v", c, p)
			}
		}
	})
}
