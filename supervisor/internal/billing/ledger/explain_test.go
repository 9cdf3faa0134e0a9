package ledger

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// listPrices holds each model's rates: input, cache read, cache write, output, reasoning and images.
var listPrices = map[string]*bulkhead.Rates{
	"small": {100, 10, 125, 400, 400, bulkhead.ClassImages: 5000},
	"large": {1000, 100, 1250, 4000, 4000, bulkhead.ClassImages: 50000},
}

func listPriceOf(r *Row) *bulkhead.Rates { return listPrices[r.Values[3]] }

// modelUsage is a month of equal requests to one model, at a multiple of the list price (0 is unpriced).
type modelUsage struct {
	model       string
	requests    int64
	perRequest  bulkhead.Usage
	priceFactor int64
}

func (u modelUsage) totals() *receipt.Totals {
	r := &receipt.Totals{Requests: u.requests, Served: u.requests}
	for range u.requests {
		r.Usage.Add(u.perRequest)
	}
	if u.priceFactor == 0 {
		r.Unpriced = u.requests
	}
	r.Cost = bulkhead.TotalOf(listPrices[u.model].Cost(r.Usage) * bulkhead.Money(u.priceFactor))
	return r
}

func TestCostExplanationNamesTheOneFactorThatChanged(t *testing.T) {
	chat := bulkhead.Usage{Input: 80, CacheRead: 20, Output: 50}
	for name, c := range map[string]struct {
		before, now []modelUsage
		want        string
	}{
		"requests": {[]modelUsage{{"small", 10, chat, 1}}, []modelUsage{{"small", 15, chat, 1}}, "more requests small 141000"},
		"a second model": {[]modelUsage{{"small", 10, chat, 1}},
			[]modelUsage{{"small", 10, chat, 1}, {"large", 1, chat, 1}}, "more requests large 282000"},
		"a costlier model": {[]modelUsage{{"small", 10, chat, 1}},
			[]modelUsage{{"large", 10, chat, 1}}, "more expensive models large 2538000"},
		"a cheaper model": {[]modelUsage{{"small", 10, chat, 1}, {"large", 10, chat, 1}},
			[]modelUsage{{"small", 16, chat, 1}, {"large", 4, chat, 1}}, "cheaper models small -1522800"},
		"and more requests": {[]modelUsage{{"small", 10, chat, 1}}, []modelUsage{{"large", 15, chat, 1}},
			"more expensive models large 2538000, more requests large 1410000"},
		"prompts": {[]modelUsage{{"small", 10, chat, 1}},
			[]modelUsage{{"small", 10, bulkhead.Usage{Input: 160, CacheRead: 40, Output: 50}, 1}}, "longer prompts small 82000"},
		"cache": {[]modelUsage{{"small", 10, chat, 1}},
			[]modelUsage{{"small", 10, bulkhead.Usage{Input: 100, Output: 50}, 1}}, "lower cache hit rate small 18000"},
		"responses": {[]modelUsage{{"small", 10, chat, 1}},
			[]modelUsage{{"small", 10, bulkhead.Usage{Input: 80, CacheRead: 20, Output: 30}, 1}}, "shorter responses small -80000"},
		"images": {[]modelUsage{{"small", 10, chat, 1}}, []modelUsage{{"small", 10,
			bulkhead.Usage{Input: 80, CacheRead: 20, Output: 50, Images: 1}, 1}}, "more images, audio or searches small 50000"},
		"price":        {[]modelUsage{{"small", 10, chat, 1}}, []modelUsage{{"small", 10, chat, 3}}, "higher prices small 564000"},
		"an old price": {[]modelUsage{{"small", 10, chat, 3}}, []modelUsage{{"small", 10, chat, 1}}, "lower prices small -564000"},
		"no price before": {[]modelUsage{{"small", 10, chat, 0}}, []modelUsage{{"small", 10, chat, 1}},
			"fewer requests without a price small 282000"},
		"nothing": {[]modelUsage{{"small", 10, chat, 1}}, []modelUsage{{"small", 10, chat, 1}}, ""},
	} {
		var rows []Row
		for model := range listPrices {
			r := Row{Values: []string{"fraud", "scoring", "main", model}, Currency: "USD", Previous: new(receipt.Totals)}
			for _, u := range c.before {
				if u.model == model {
					r.Previous = u.totals()
				}
			}
			for _, u := range c.now {
				if u.model == model {
					r.Totals = *u.totals()
				}
			}
			rows = append(rows, r)
		}
		var got []string
		for _, p := range costDrivers(rows, listPriceOf) {
			got = append(got, fmt.Sprintf("%s %s %s", p.Cause, p.Model, toPico(t, p.Cost)))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %s, want %s", name, strings.Join(got, ", "), c.want)
		}
	}
}

// toPico converts an amount to pico-units.
func toPico(t *testing.T, amount bulkhead.Total) *big.Int {
	t.Helper()
	r, ok := new(big.Rat).SetString(amount.String())
	if !ok || !r.Mul(r, big.NewRat(1_000_000_000_000, 1)).IsInt() {
		t.Fatalf("amount %s", amount)
	}
	return r.Num()
}

func TestCostChangesAreExplainedWithThePricesOfEachTenantsProvider(t *testing.T) {
	c := newCluster(t, "acme", "globex")
	book := func(tenant bulkhead.TenantID, input string) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: manifest.DefaultPriceBook},
			Spec: &manifest.PriceBook{Currency: "USD",
				Prices: []manifest.Price{{Provider: "main", Model: "m", Per: 1, Input: input, Output: "9"}}}}
	}
	main := func(tenant bulkhead.TenantID) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: tenant, Name: "main"},
			Spec: &manifest.Provider{Adapter: "echo"}}
	}
	c.mustPropose(t, &command.Apply{Upsert: []manifest.Object{main(""), main("acme"), book("", "2"), book("acme", "3")}})
	rates := currentRates(c.State().View())
	for row, want := range map[[2]string]bulkhead.Money{{"acme", "m"}: 3e12, {"globex", "m"}: 2e12, {"acme", "other"}: 1} {
		if got := rates(&Row{Values: []string{row[0], "scoring", "main", row[1]}})[bulkhead.ClassInput]; got != want {
			t.Errorf("%v: %d, want %d", row, got, want)
		}
	}
}

func TestCausesOfCostChangeAddUpToCostDifferenceBetweenPeriods(t *testing.T) {
	seeds := uint64(1000)
	if testing.Short() {
		seeds = 100
	}
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(seed, 14))
		month := func() *receipt.Totals {
			r := new(receipt.Totals)
			if rnd.IntN(4) == 0 {
				return r
			}
			r.Served = rnd.Int64N(1 << rnd.IntN(40))
			for c := range bulkhead.Class(bulkhead.NumClasses) {
				if rnd.IntN(2) == 0 {
					*r.Usage.Counter(c) = rnd.Int64N(1 << rnd.IntN(62))
				}
			}
			r.Unpriced = rnd.Int64N(2)
			for range rnd.IntN(4) { // The sum can exceed the range of an int64.
				r.Cost = r.Cost.Add(bulkhead.Money(rnd.Int64()))
			}
			return r
		}
		want := map[string]*big.Int{"USD": new(big.Int), "EUR": new(big.Int)}
		var rows []Row
		for i := range 1 + rnd.IntN(12) {
			r := Row{Totals: *month(), Previous: month(), Currency: []string{"USD", "EUR"}[rnd.IntN(2)]}
			r.Values = []string{fmt.Sprint("team", i%2), fmt.Sprint("project", i%3), "main", []string{"small", "large"}[rnd.IntN(2)]}
			rows = append(rows, r)
			want[r.Currency].Add(want[r.Currency], toPico(t, r.Cost))
			want[r.Currency].Sub(want[r.Currency], toPico(t, r.Previous.Cost))
		}
		for _, p := range costDrivers(rows, listPriceOf) {
			want[p.Currency].Sub(want[p.Currency], toPico(t, p.Cost))
		}
		for currency, rest := range want {
			if rest.Sign() != 0 {
				t.Fatalf("seed %d: %s pico-%s of the difference are in no part", seed, rest, currency)
			}
		}
	}
}
