package ledger

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// CostDriver is one cause of the difference between two bills.
type CostDriver struct {
	Cause    string         `json:"cause" doc:"in words, such as longer answers"`
	Tenant   string         `json:"tenant"`
	Project  string         `json:"project"`
	Model    string         `json:"model" doc:"of dearer and cheaper models the one that won most requests"`
	Cost     bulkhead.Total `json:"cost" doc:"what it adds to the bill, a decimal; all of a currency add up to the difference"`
	Currency string         `json:"currency"`
}

// The causes, in the order of their steps; those without a name here are between them.
const (
	requests = 0
	models   = 1
	prices   = 6
	unpriced = 7 // instead of prices, where some were missing
)

// words say of each cause that it adds to the bill, and that it takes from it.
var words = [...][2]string{
	{"more requests", "fewer requests"},
	{"dearer models", "cheaper models"},
	{"longer prompts", "shorter prompts"},
	{"less of the prompts from a cache", "more of the prompts from a cache"},
	{"longer answers", "shorter answers"},
	{"more pictures, sound or searches", "fewer pictures, sound or searches"},
	{"higher prices", "lower prices"},
	{"fewer requests without a price", "more requests without a price"},
}

// Explain says why the bill of q's time differs from the one of the time before: the parts of
// the difference, the largest first. q.By, q.Sort and q.Compare do not count. Errors are as of
// Report.
//
// The method is price-volume-mix analysis by successive substitution: one factor after the other,
// in the order of words, takes its present value while the later ones keep the old one. A part is
// the difference between two such sums, so all add up exactly; in another order they would have
// other sizes (Dietzenbacher and Los, Structural Decomposition Techniques: Sense and Sensitivity,
// Economic Systems Research 10, 1998). Three rules are our own:
//   - Requests are those that were served. As many as some models of a project lost and others won
//     have changed the model; only the others are more or fewer.
//   - A model that is new in a project, or gone, has only these two causes.
//   - The present price book says how the classes of usage weigh against each other, also before.
func (l *Ledger) Explain(q Query) ([]CostDriver, error) {
	q.By, q.Sort, q.Compare = []string{"tenant", "project", "provider", "upstream_model"}, "", true
	rows, err := l.Report(q)
	if err != nil {
		return nil, err
	}
	return explain(rows, ratesOf(l.cluster.State().View())), nil
}

// explain wants rows by tenant, project, provider and the provider's model.
func explain(rows []Row, rates func(*Row) *bulkhead.Rates) []CostDriver {
	type project struct{ tenant, name, currency string }
	of := func(r *Row) project { return project{r.Values[0], r.Values[1], r.Currency} }
	won, lost := map[project]int64{}, map[project]int64{} // requests, by models with more and with fewer
	most, winner := map[project]int64{}, map[project]string{}
	for _, r := range rows {
		p, more := of(&r), r.Served-r.Previous.Served
		won[p] += max(0, more)
		lost[p] += max(0, -more)
		if more > most[p] {
			most[p], winner[p] = more, r.Values[3]
		}
	}
	type place struct {
		project
		model string
		cause int
	}
	sums := map[place]bulkhead.Total{}
	add := func(at place, change bulkhead.Total) { sums[at] = sums[at].Plus(change) }
	for _, r := range rows {
		p, last, steps := of(&r), r.Previous.Cost, r.substitute(rates(&r))
		all := max(1, won[p])
		if r.Served < r.Previous.Served {
			all = lost[p]
		}
		moved := steps[0].Minus(last).MulRat(big.NewRat(min(won[p], lost[p]), all))
		add(place{p, winner[p], models}, moved)
		add(place{p, r.Values[3], requests}, steps[0].Minus(last).Minus(moved))
		for i, next := range steps[1:] {
			cause := models + 1 + i
			if cause == prices && r.Unpriced+r.Previous.Unpriced > 0 {
				cause = unpriced
			}
			add(place{p, r.Values[3], cause}, next.Minus(steps[i]))
		}
	}
	out := []CostDriver{}
	for at, change := range sums {
		sign := change.Cmp(bulkhead.Total{})
		if sign != 0 {
			out = append(out, CostDriver{words[at.cause][(1-sign)/2], at.tenant, at.name, at.model, change, at.currency})
		}
	}
	slices.SortFunc(out, func(a, b CostDriver) int {
		return cmp.Or(b.Cost.Abs().Cmp(a.Cost.Abs()), cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)))
	})
	return out
}

// substitute returns what the row would have cost after each step: with the present number of requests,
// then also length of prompts, their share from a cache, answers, units and prices.
func (r *Row) substitute(rates *bulkhead.Rates) (sums [6]bulkhead.Total) {
	was := r.Previous
	for i := range sums {
		sums[i] = r.Cost
	}
	if r.Served == 0 || was.Served == 0 { // new, or gone
		return sums
	}
	// What each side of the usage is worth, at the rates.
	before, now, all := worth(&was.Usage, rates), worth(&r.Usage, rates), new(big.Rat)
	grown := big.NewRat(r.Served, was.Served)
	for side, w := range before {
		all.Add(all, w)
		before[side] = new(big.Rat).Mul(w, grown)
	}
	longer := now[bulkhead.PromptTokens]
	if old := was.Usage.InputTokens(); old > 0 {
		longer = big.NewRat(r.Usage.InputTokens(), old)
		longer.Mul(longer, before[bulkhead.PromptTokens]).Quo(longer, grown)
	}
	sums[0] = was.Cost.MulRat(grown)
	for i, step := range [...]struct {
		side  bulkhead.ClassKind
		worth *big.Rat
	}{{bulkhead.PromptTokens, longer}, {bulkhead.PromptTokens, now[bulkhead.PromptTokens]}, {bulkhead.GeneratedTokens, now[bulkhead.GeneratedTokens]}, {bulkhead.NonTokenUnits, now[bulkhead.NonTokenUnits]}} {
		before[step.side] = step.worth
		sums[i+1] = sums[0]
		if all.Sign() > 0 {
			sum := new(big.Rat).Add(before[0], before[1])
			sums[i+1] = was.Cost.MulRat(sum.Add(sum, before[2]).Quo(sum, all))
		}
	}
	return sums
}

// worth returns what prompts, answers and units cost at the rates, in the order of the sides.
func worth(u *bulkhead.Usage, rates *bulkhead.Rates) (out [3]*big.Rat) {
	for side := range out {
		out[side] = new(big.Rat)
	}
	for c, rate := range rates {
		class := bulkhead.Class(c)
		cost := new(big.Int).Mul(big.NewInt(int64(rate)), big.NewInt(*u.Counter(class)))
		out[class.Kind()].Add(out[class.Kind()], new(big.Rat).SetInt(cost))
	}
	return out
}

// ratesOf returns a function that finds the present rates of a row's model. All classes of one without a
// price count alike.
func ratesOf(v *state.View) func(*Row) *bulkhead.Rates {
	known, alike := map[string]*bulkhead.Rates{}, new(bulkhead.Rates)
	for c := range alike {
		alike[c] = 1
	}
	for _, tenant := range append(v.Tenants(), "") { // those with a book of their own, and the platform
		o, _, _ := v.Object(manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: manifest.DefaultPriceBook})
		book, ok := o.Spec.(*manifest.PriceBook)
		for i := 0; ok && i < len(book.Prices); i++ {
			if rates, err := book.Prices[i].Rates(); err == nil && book.Prices[i].Tier == "" && book.Prices[i].Above == 0 { // the usual one
				known[string(tenant)+"/"+book.Prices[i].Provider+"/"+book.Prices[i].Model] = &rates
			}
		}
	}
	return func(r *Row) *bulkhead.Rates {
		model := "/" + r.Values[2] + "/" + r.Values[3]
		return cmp.Or(known[r.Values[0]+model], known[model], alike)
	}
}
