package invoice

import (
	"cmp"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Verdict classes a difference.
type Verdict string

// The verdicts. The table of reasons says what each means.
const (
	Matched       Verdict = "matched"
	Rounding      Verdict = "rounding"
	Settled       Verdict = "settled"
	Early         Verdict = "early"
	Price         Verdict = "price"
	Tier          Verdict = "tier"
	Unpriced      Verdict = "unpriced"
	Currency      Verdict = "currency"
	Money         Verdict = "money"
	CachedSplit   Verdict = "cached split"
	Clock         Verdict = "clock"
	Duplicate     Verdict = "duplicate"
	Unknown       Verdict = "unknown"
	Bounded       Verdict = "bounded"
	Estimated     Verdict = "estimated"
	MissingOurs   Verdict = "missing ours"
	MissingTheirs Verdict = "missing theirs"
	OnlyInCost    Verdict = "only in cost"
)

// reasons say what a verdict means for the days that have it; see cell.why for the names in braces.
var reasons = map[Verdict]string{
	Rounding:      "the same but for the file's rounding",
	Settled:       "the same money with the corrections that were booked",
	Early:         "the provider may still add to these days",
	Price:         "the same tokens cost {times} times what the price book says",
	Tier:          "the same tokens at {tier} cost {times} times what the price book says",
	Unpriced:      "{unpriced} requests had no price",
	Currency:      "charged in {there}, booked in {here}",
	Money:         "the file has no tokens: compare the provider's usage, too",
	CachedSplit:   "the same prompts, of which {cached} tokens more came from the cache there",
	Clock:         "the same tokens in all, but on the day before or after",
	Duplicate:     "the file has {again} rows twice",
	Unknown:       "{unknown} attempts broke off; what they may have cost covers the difference",
	Bounded:       "in {suspect} answers the provider claimed more than the model can take, which was not booked",
	Estimated:     "{estimated} tokens are of requests that the provider did not count when it answered",
	MissingOurs:   "the gateway has not counted {lacks}: is there another key for the account?",
	MissingTheirs: "the file does not have {lacks}: is it complete?",
	OnlyInCost:    "charged beside models: a tool, a session, a seat or a tax",
}

// OK reports whether nothing has to be looked into.
func (v Verdict) OK() bool { return slices.Contains([]Verdict{Matched, Rounding, Settled, Early}, v) }

// side is one side of a cell.
type side struct {
	Counts
	money map[string]*big.Rat // by currency
	lines int64
}

func (s *side) add(o side) {
	s.Counts = s.plus(o.Counts, 1)
	s.lines += o.lines
	for currency, amount := range o.money {
		if s.money == nil {
			s.money = map[string]*big.Rat{}
		}
		s.money[currency] = new(big.Rat).Add(s.amount(currency), amount)
	}
}

// amount returns the money in a currency.
func (s *side) amount(currency string) *big.Rat { return cmp.Or(s.money[currency], new(big.Rat)) }

// currencies returns those of the sides' money, "" alone if there is none. Nothing in no currency is what had no price.
func currencies(sides ...side) (all []string) {
	for _, s := range sides {
		for currency, amount := range s.money {
			if currency != "" || amount.Sign() != 0 {
				all = append(all, currency)
			}
		}
	}
	if all == nil {
		return []string{""}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Total returns the sum of the meters.
func (c Counts) Total() (sum int64) {
	for _, n := range c {
		sum += n
	}
	return sum
}

func (c Counts) plus(d Counts, sign int64) Counts {
	for m := range c {
		c[m] += sign * d[m]
	}
	return c
}

// cell is a model on a day, or on the days with the same verdict.
type cell struct {
	days        []string // of the latter
	item        bool     // there is no model
	counted     bool     // the files have tokens
	there, here side
	again       side // what the files have twice
	tiers       []string
	rounding    *big.Rat
	evidence    string       // SHA-256 of the file with the money
	sum         LedgerRow    // sums of what the ledger's rows have beside tokens and cost, such as Unpriced
	open        []*LedgerRow // the rows with attempts whose charge is not known
	verdict     Verdict
}

func (c *cell) addLine(l *Line) {
	s := side{Counts: l.Counts, lines: 1}
	if l.Cost != nil {
		s.money = map[string]*big.Rat{l.Currency: l.Cost}
	}
	if c.there.add(s); l.IsDuplicate {
		c.again.add(s)
	}
	c.item, c.counted = l.Model == "", c.counted || l.HasTokens
	c.rounding = new(big.Rat).Add(cmp.Or(c.rounding, new(big.Rat)), cmp.Or(l.Rounding, new(big.Rat)))
	c.addTier(l.Tier)
}

func (c *cell) addTier(tiers ...string) {
	for _, t := range tiers {
		if t != "" && !slices.Contains(c.tiers, t) {
			c.tiers = append(c.tiers, t)
		}
	}
}

func (c *cell) addRow(r *LedgerRow) {
	write := r.CacheWrite + r.CacheWriteHour
	c.here.add(side{Counts{r.Input - r.CacheRead - write, r.CacheRead, write, r.Output}, map[string]*big.Rat{r.Currency: exact(r.Cost.Plus(r.Corrections))}, 1})
	if c.addSum(r); r.Unknown > 0 {
		c.open = append(c.open, r)
	}
}

func (c *cell) addSum(r *LedgerRow) {
	s := &c.sum
	s.Unpriced, s.Unknown, s.Estimated, s.Suspect = s.Unpriced+r.Unpriced, s.Unknown+r.Unknown, s.Estimated+r.Estimated, s.Suspect+r.Suspect
	s.UnknownCost, s.Corrections = s.UnknownCost.Plus(r.UnknownCost), s.Corrections.Plus(r.Corrections)
}

// join adds a day with the same verdict.
func (c *cell) join(d *cell, day string) {
	c.days, c.counted = append(c.days, day), c.counted || d.counted
	c.there.add(d.there)
	c.here.add(d.here)
	c.again.add(d.again)
	c.addTier(d.tiers...)
	c.addSum(&d.sum)
}

// exact returns an amount of the ledger as a number of units of its currency.
func exact(t bulkhead.Total) *big.Rat {
	r, _ := new(big.Rat).SetString(t.String())
	return r
}

// difference returns how many tokens more the files have than the ledger; nothing if they have none.
func (c *cell) difference() Counts {
	if !c.counted && c.there.lines > 0 {
		return Counts{}
	}
	return c.there.plus(c.here.Counts, -1)
}

// above returns how much more is charged than is booked in a currency.
func (c *cell) above(in string) *big.Rat {
	return new(big.Rat).Sub(c.there.amount(in), c.here.amount(in))
}

// judge classes the difference of a day: tokens first, then money. What explains it is asked in the
// order of how sure it is.
func (c *cell) judge() Verdict {
	all := currencies(c.there, c.here)
	off := func(currency string) *big.Rat { return new(big.Rat).Abs(c.above(currency)) }
	worst := slices.MaxFunc(all, func(a, b string) int { return off(a).Cmp(off(b)) })
	d, above := c.difference(), c.above(worst)
	more, size := d.Total(), off(worst)
	same, paid := d == (Counts{}), c.there.money != nil
	near := paid && size.Cmp(big.NewRat(c.there.lines, 1_000_000)) < 0
	within := paid && len(all) == 1 && above.Sign() > 0 && above.Cmp(exact(c.sum.UnknownCost)) <= 0 && slices.Min(d[:]) >= 0
	switch {
	case c.item:
		return OnlyInCost
	case paid && len(all) > 1 && !slices.Equal(currencies(c.there), currencies(c.here)):
		return Currency
	case c.again.lines > 0 && d == c.again.Counts && (!paid || above.Cmp(c.again.amount(worst)) == 0):
		return Duplicate
	case same && (!paid || near):
		return Matched
	case same && size.Cmp(c.rounding) < 0:
		return Rounding
	case same && c.sum.Unpriced > 0:
		return Unpriced
	case same && c.counted:
		return Price
	case !same && more == 0 && d[Output] == 0:
		return CachedSplit
	case near && !c.sum.Corrections.IsZero():
		return Settled
	case more > 0 && c.sum.Suspect > 0:
		return Bounded
	case within:
		return Unknown
	case !same && max(more, -more) <= c.sum.Estimated:
		return Estimated
	case more > 0 || c.here.lines == 0:
		return MissingOurs
	case same:
		return Money
	}
	return MissingTheirs
}

// why says in a sentence what a verdict means for the days of c and a currency.
func (c *cell) why(v Verdict, currency string) string {
	d, times, lacks := c.difference(), "endless", "anything of this model"
	if booked := c.here.amount(currency); booked.Sign() > 0 {
		times = new(big.Rat).Quo(c.there.amount(currency), booked).FloatString(3)
	}
	n := func(n int64) string { return strconv.FormatInt(n, 10) }
	if c.here.lines > 0 && c.there.lines > 0 {
		lacks = n(max(d.Total(), -d.Total())) + " tokens"
	}
	return strings.NewReplacer(
		"{times}", times, "{lacks}", lacks, "{tier}", strings.Join(c.tiers, ", "), "{there}", strings.Join(currencies(c.there), " and "), "{here}", strings.Join(currencies(c.here), " and "), "{cached}", n(d[CacheRead]),
		"{again}", n(c.again.lines), "{unpriced}", n(c.sum.Unpriced), "{unknown}", n(c.sum.Unknown), "{suspect}", n(c.sum.Suspect), "{estimated}", n(c.sum.Estimated),
	).Replace(reasons[v])
}

func (c *cell) finding(name string, v Verdict, currency string) Finding {
	most, here := c.there.amount(currency), c.here.amount(currency)
	if len(c.there.money) == 0 || c.difference() != (Counts{}) { // files of usage have no money
		most, here = big.NewRat(c.there.Total(), 1), big.NewRat(c.here.Total(), 1)
	}
	off := new(big.Rat).Sub(most, here)
	if here.Cmp(most) > 0 {
		most = here
	}
	if most.Sign() > 0 {
		off.Quo(off, most)
	}
	return Finding{
		Model: name, Verdict: v, Reason: c.why(v, currency), First: c.days[0], Last: c.days[len(c.days)-1], Days: len(c.days),
		InvoiceTokens: c.there.Counts, LedgerTokens: c.here.Counts, InvoiceCost: total(c.there.money[currency]), LedgerCost: total(c.here.money[currency]),
		Currency: currency, DiffPercent: off.Mul(off, big.NewRat(100, 1)).FloatString(2),
	}
}
