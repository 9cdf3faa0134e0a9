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

// list is the price of each model: input, cache_read, cache_write, output, reasoning, and one picture.
var list = map[string]*bulkhead.Rates{
	"small": {100, 10, 125, 400, 400, bulkhead.ClassImages: 5000},
	"large": {1000, 100, 1250, 4000, 4000, bulkhead.ClassImages: 50000},
}

func listed(r *Row) *bulkhead.Rates { return list[r.Values[3]] }

// use is what a model of a project did in a month: requests of one size, at a multiple of the list's price.
type use struct {
	model    string
	requests int64
	each     bulkhead.Usage
	times    int64
}

func (u use) figures() *receipt.Totals {
	r := &receipt.Totals{Requests: u.requests, Served: u.requests}
	for range u.requests {
		r.Usage.Add(u.each)
	}
	if u.times == 0 {
		r.Unpriced = u.requests
	}
	r.Cost = bulkhead.TotalOf(list[u.model].Cost(r.Usage) * bulkhead.Money(u.times))
	return r
}

// TestExplainKnownCauses: months that differ in one thing have one cause, of the whole difference.
func TestExplainKnownCauses(t *testing.T) {
	chat := bulkhead.Usage{Input: 80, CacheRead: 20, Output: 50}
	for name, c := range map[string]struct {
		before, now []use
		want        string
	}{
		"requests":          {[]use{{"small", 10, chat, 1}}, []use{{"small", 15, chat, 1}}, "more requests small 141000"},
		"a second model":    {[]use{{"small", 10, chat, 1}}, []use{{"small", 10, chat, 1}, {"large", 1, chat, 1}}, "more requests large 282000"},
		"a dearer model":    {[]use{{"small", 10, chat, 1}}, []use{{"large", 10, chat, 1}}, "dearer models large 2538000"},
		"a cheaper model":   {[]use{{"small", 10, chat, 1}, {"large", 10, chat, 1}}, []use{{"small", 16, chat, 1}, {"large", 4, chat, 1}}, "cheaper models small -1522800"},
		"and more requests": {[]use{{"small", 10, chat, 1}}, []use{{"large", 15, chat, 1}}, "dearer models large 2538000, more requests large 1410000"},
		"prompts":           {[]use{{"small", 10, chat, 1}}, []use{{"small", 10, bulkhead.Usage{Input: 160, CacheRead: 40, Output: 50}, 1}}, "longer prompts small 82000"},
		"cache":             {[]use{{"small", 10, chat, 1}}, []use{{"small", 10, bulkhead.Usage{Input: 100, Output: 50}, 1}}, "less of the prompts from a cache small 18000"},
		"answers":           {[]use{{"small", 10, chat, 1}}, []use{{"small", 10, bulkhead.Usage{Input: 80, CacheRead: 20, Output: 30}, 1}}, "shorter answers small -80000"},
		"pictures":          {[]use{{"small", 10, chat, 1}}, []use{{"small", 10, bulkhead.Usage{Input: 80, CacheRead: 20, Output: 50, Images: 1}, 1}}, "more pictures, sound or searches small 50000"},
		"price":             {[]use{{"small", 10, chat, 1}}, []use{{"small", 10, chat, 3}}, "higher prices small 564000"},
		"an old price":      {[]use{{"small", 10, chat, 3}}, []use{{"small", 10, chat, 1}}, "lower prices small -564000"},
		"no price before":   {[]use{{"small", 10, chat, 0}}, []use{{"small", 10, chat, 1}}, "fewer requests without a price small 282000"},
		"nothing":           {[]use{{"small", 10, chat, 1}}, []use{{"small", 10, chat, 1}}, ""},
	} {
		var rows []Row
		for model := range list {
			r := Row{Values: []string{"fraud", "scoring", "main", model}, Currency: "USD", Previous: new(receipt.Totals)}
			for _, u := range c.before {
				if u.model == model {
					r.Previous = u.figures()
				}
			}
			for _, u := range c.now {
				if u.model == model {
					r.Totals = *u.figures()
				}
			}
			rows = append(rows, r)
		}
		var got []string
		for _, p := range costDrivers(rows, listed) {
			got = append(got, fmt.Sprintf("%s %s %s", p.Cause, p.Model, pico(t, p.Cost)))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %s, want %s", name, strings.Join(got, ", "), c.want)
		}
	}
}

// pico reads an amount as whole pico-units.
func pico(t *testing.T, amount bulkhead.Total) *big.Int {
	t.Helper()
	r, ok := new(big.Rat).SetString(amount.String())
	if !ok || !r.Mul(r, big.NewRat(1_000_000_000_000, 1)).IsInt() {
		t.Fatalf("amount %s", amount)
	}
	return r.Num()
}

// TestRatesOf: the tenant's own book comes first, then the platform's, then all classes count alike.
func TestRatesOf(t *testing.T) {
	c := newCluster(t, "acme", "globex")
	book := func(tenant bulkhead.TenantID, input string) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: manifest.DefaultPriceBook},
			Spec: &manifest.PriceBook{Currency: "USD", Prices: []manifest.Price{{Provider: "main", Model: "m", Per: 1, Input: input, Output: "9"}}}}
	}
	main := func(tenant bulkhead.TenantID) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: tenant, Name: "main"}, Spec: &manifest.Provider{Adapter: "echo"}}
	}
	c.must(t, &command.Apply{Upsert: []manifest.Object{main(""), main("acme"), book("", "2"), book("acme", "3")}})
	rates := currentRates(c.State().View())
	for row, want := range map[[2]string]bulkhead.Money{{"acme", "m"}: 3e12, {"globex", "m"}: 2e12, {"acme", "other"}: 1} {
		if got := rates(&Row{Values: []string{row[0], "scoring", "main", row[1]}})[bulkhead.ClassInput]; got != want {
			t.Errorf("%v: %d, want %d", row, got, want)
		}
	}
}

// TestExplainAddsUp: whatever two months had, the parts are the difference, to the last pico-unit.
func TestExplainAddsUp(t *testing.T) {
	for seed := range uint64(1000) {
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
			for range rnd.IntN(4) { // more than an int64 holds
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
			want[r.Currency].Add(want[r.Currency], pico(t, r.Cost))
			want[r.Currency].Sub(want[r.Currency], pico(t, r.Previous.Cost))
		}
		for _, p := range costDrivers(rows, listed) {
			want[p.Currency].Sub(want[p.Currency], pico(t, p.Cost))
		}
		for currency, rest := range want {
			if rest.Sign() != 0 {
				t.Fatalf("seed %d: %s pico-%s of the difference are in no part", seed, rest, currency)
			}
		}
	}
}
