package invoice

import (
	"cmp"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Verdict classifies a difference between an invoice and the ledger.
type Verdict string

// The verdicts. The reasons table explains each of them.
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

// reasons holds the explanation of each verdict. comparison.reason fills in the placeholders.
var reasons = map[Verdict]string{
	Rounding:      "equal except for rounding in the file",
	Settled:       "the cost is equal after the recorded corrections",
	Early:         "the provider may still add usage to these days",
	Price:         "the same tokens cost {times} times the amount in the price book",
	Tier:          "the same tokens at {tier} cost {times} times the amount in the price book",
	Unpriced:      "{unpriced} requests had no price",
	Currency:      "charged in {invoice}, recorded in {ledger}",
	Money:         "the file has no token counts; compare the provider's usage export too",
	CachedSplit:   "the same prompt tokens, but the provider counts {cached} more as cached",
	Clock:         "the same total tokens, but on the previous or next day",
	Duplicate:     "the file has {duplicates} duplicate rows",
	Unknown:       "{unknown} attempts were interrupted; their maximum cost covers the difference",
	Bounded:       "in {suspect} responses the provider reported more tokens than the model allows; the excess was not recorded",
	Estimated:     "{estimated} tokens are estimates, because the provider's responses had no usage",
	MissingOurs:   "the ledger is missing {missing}; is the provider account also used outside the gateway?",
	MissingTheirs: "the file is missing {missing}; is it complete?",
	OnlyInCost:    "a charge that is not for a model, such as a tool, session, seat or tax",
}

// OK reports whether the verdict needs no investigation.
func (v Verdict) OK() bool { return slices.Contains([]Verdict{Matched, Rounding, Settled, Early}, v) }

// side holds the totals of either the invoice or the ledger in a comparison.
type side struct {
	Counts
	costs map[string]*big.Rat // by currency
	lines int64               // number of invoice lines or ledger rows
}

func (s *side) add(o side) {
	s.Counts = s.plus(o.Counts, 1)
	s.lines += o.lines
	for currency, amount := range o.costs {
		if s.costs == nil {
			s.costs = map[string]*big.Rat{}
		}
		s.costs[currency] = new(big.Rat).Add(s.amount(currency), amount)
	}
}

// amount returns the cost in a currency, which is zero if there is none.
func (s *side) amount(currency string) *big.Rat { return cmp.Or(s.costs[currency], new(big.Rat)) }

// currencies returns the sorted currencies in which the sides have a cost, or [""] if there are none.
// It ignores the zero cost without a currency that unpriced usage has.
func currencies(sides ...side) (all []string) {
	for _, s := range sides {
		for currency, amount := range s.costs {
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

// comparison holds the invoice and ledger totals of one model, either for one day or for all days
// that have the same verdict.
type comparison struct {
	days            []string // the days that were merged into this comparison
	isNonModel      bool     // the charge is not for a model
	hasTokens       bool     // the invoice has token counts
	invoice, ledger side
	duplicates      side // the invoice lines that are duplicates
	tiers           []string
	rounding        *big.Rat     // the largest total error that rounding in the invoice can cause
	evidence        string       // SHA-256 of the invoice file that has the cost
	counters        LedgerRow    // sums of the ledger's other counters, such as Unpriced
	unresolved      []*LedgerRow // the ledger rows that have attempts with an unknown charge
	verdict         Verdict
}

func (c *comparison) addLine(l *Line) {
	s := side{Counts: l.Counts, lines: 1}
	if l.Cost != nil {
		s.costs = map[string]*big.Rat{l.Currency: l.Cost}
	}
	c.invoice.add(s)
	if l.IsDuplicate {
		c.duplicates.add(s)
	}
	c.isNonModel = l.Model == ""
	c.hasTokens = c.hasTokens || l.HasTokens
	c.rounding = new(big.Rat).Add(cmp.Or(c.rounding, new(big.Rat)), cmp.Or(l.Rounding, new(big.Rat)))
	c.addTier(l.Tier)
}

func (c *comparison) addTier(tiers ...string) {
	for _, t := range tiers {
		if t != "" && !slices.Contains(c.tiers, t) {
			c.tiers = append(c.tiers, t)
		}
	}
}

func (c *comparison) addRow(r *LedgerRow) {
	write := r.CacheWrite + r.CacheWriteHour
	c.ledger.add(side{
		Counts: Counts{r.Input - r.CacheRead - write, r.CacheRead, write, r.Output},
		costs:  map[string]*big.Rat{r.Currency: toRat(r.Cost.Plus(r.Corrections))},
		lines:  1,
	})
	c.addCounters(r)
	if r.Unknown > 0 {
		c.unresolved = append(c.unresolved, r)
	}
}

func (c *comparison) addCounters(r *LedgerRow) {
	s := &c.counters
	s.Unpriced += r.Unpriced
	s.Unknown += r.Unknown
	s.Estimated += r.Estimated
	s.Suspect += r.Suspect
	s.UnknownCost = s.UnknownCost.Plus(r.UnknownCost)
	s.Corrections = s.Corrections.Plus(r.Corrections)
}

// merge adds d, the comparison of one day, to c.
func (c *comparison) merge(d *comparison, day string) {
	c.days = append(c.days, day)
	c.hasTokens = c.hasTokens || d.hasTokens
	c.invoice.add(d.invoice)
	c.ledger.add(d.ledger)
	c.duplicates.add(d.duplicates)
	c.addTier(d.tiers...)
	c.addCounters(&d.counters)
}

// toRat converts a ledger amount to a rational number of currency units.
func toRat(t bulkhead.Total) *big.Rat {
	r, _ := new(big.Rat).SetString(t.String())
	return r
}

// tokenDifference returns the invoice's tokens minus the ledger's. It is zero if the invoice has lines
// but no token counts.
func (c *comparison) tokenDifference() Counts {
	if !c.hasTokens && c.invoice.lines > 0 {
		return Counts{}
	}
	return c.invoice.plus(c.ledger.Counts, -1)
}

// costDifference returns the invoice's cost minus the ledger's, in one currency.
func (c *comparison) costDifference(currency string) *big.Rat {
	return new(big.Rat).Sub(c.invoice.amount(currency), c.ledger.amount(currency))
}

// classify returns the verdict for one day. It tries the possible explanations from the most to the
// least certain.
func (c *comparison) classify() Verdict {
	all := currencies(c.invoice, c.ledger)
	distance := func(currency string) *big.Rat { return new(big.Rat).Abs(c.costDifference(currency)) }
	worst := slices.MaxFunc(all, func(a, b string) int { return distance(a).Cmp(distance(b)) })

	tokenDiff, costDiff := c.tokenDifference(), c.costDifference(worst)
	sameTokens := tokenDiff == Counts{}
	hasCost := c.invoice.costs != nil
	sameCost := hasCost && distance(worst).Cmp(big.NewRat(c.invoice.lines, 1_000_000)) < 0 // within a millionth per line

	otherCurrencies := hasCost && len(all) > 1 && !slices.Equal(currencies(c.invoice), currencies(c.ledger))
	onlyDuplicates := c.duplicates.lines > 0 && tokenDiff == c.duplicates.Counts &&
		(!hasCost || costDiff.Cmp(c.duplicates.amount(worst)) == 0)
	switch {
	case c.isNonModel:
		return OnlyInCost
	case otherCurrencies:
		return Currency
	case onlyDuplicates:
		return Duplicate
	case sameTokens && (!hasCost || sameCost):
		return Matched
	case sameTokens && distance(worst).Cmp(c.rounding) < 0:
		return Rounding
	case sameTokens && c.counters.Unpriced > 0:
		return Unpriced
	case sameTokens && c.hasTokens:
		return Price
	}

	withinUnknownCost := hasCost && len(all) == 1 && costDiff.Sign() > 0 && costDiff.Cmp(toRat(c.counters.UnknownCost)) <= 0
	return c.classifyUsage(sameCost, withinUnknownCost)
}

// classifyUsage continues classify for a day on which the token counts differ or the invoice has none.
// withinUnknownCost tells whether interrupted attempts could account for the invoice's extra cost.
func (c *comparison) classifyUsage(sameCost, withinUnknownCost bool) Verdict {
	tokenDiff := c.tokenDifference()
	sameTokens := tokenDiff == Counts{}
	extraTokens := tokenDiff.Total()
	switch {
	case !sameTokens && extraTokens == 0 && tokenDiff[Output] == 0:
		return CachedSplit
	case sameCost && !c.counters.Corrections.IsZero():
		return Settled
	case extraTokens > 0 && c.counters.Suspect > 0:
		return Bounded
	case withinUnknownCost && slices.Min(tokenDiff[:]) >= 0:
		return Unknown
	case !sameTokens && max(extraTokens, -extraTokens) <= c.counters.Estimated:
		return Estimated
	case extraTokens > 0 || c.ledger.lines == 0:
		return MissingOurs
	case sameTokens:
		return Money
	}
	return MissingTheirs
}

// reason explains the verdict v in one sentence, with the numbers of c in the given currency.
func (c *comparison) reason(v Verdict, currency string) string {
	itoa := func(n int64) string { return strconv.FormatInt(n, 10) }
	tokenDiff := c.tokenDifference()

	times := "infinitely many"
	if recorded := c.ledger.amount(currency); recorded.Sign() > 0 {
		times = new(big.Rat).Quo(c.invoice.amount(currency), recorded).FloatString(3)
	}
	missing := "all usage of this model"
	if c.ledger.lines > 0 && c.invoice.lines > 0 {
		missing = itoa(max(tokenDiff.Total(), -tokenDiff.Total())) + " tokens"
	}
	return strings.NewReplacer(
		"{times}", times,
		"{missing}", missing,
		"{tier}", strings.Join(c.tiers, ", "),
		"{invoice}", strings.Join(currencies(c.invoice), " and "),
		"{ledger}", strings.Join(currencies(c.ledger), " and "),
		"{cached}", itoa(tokenDiff[CacheRead]),
		"{duplicates}", itoa(c.duplicates.lines),
		"{unpriced}", itoa(c.counters.Unpriced),
		"{unknown}", itoa(c.counters.Unknown),
		"{suspect}", itoa(c.counters.Suspect),
		"{estimated}", itoa(c.counters.Estimated),
	).Replace(reasons[v])
}

// finding summarizes c for one currency.
func (c *comparison) finding(name string, v Verdict, currency string) Finding {
	// Compare tokens if they differ or if the invoice is a usage export without costs.
	invoiced, recorded := c.invoice.amount(currency), c.ledger.amount(currency)
	if len(c.invoice.costs) == 0 || c.tokenDifference() != (Counts{}) {
		invoiced, recorded = big.NewRat(c.invoice.Total(), 1), big.NewRat(c.ledger.Total(), 1)
	}
	diff := new(big.Rat).Sub(invoiced, recorded)
	larger := invoiced
	if recorded.Cmp(invoiced) > 0 {
		larger = recorded
	}
	if larger.Sign() > 0 {
		diff.Quo(diff, larger)
	}
	return Finding{
		Model: name, Verdict: v, Reason: c.reason(v, currency), First: c.days[0], Last: c.days[len(c.days)-1], Days: len(c.days),
		InvoiceTokens: c.invoice.Counts, LedgerTokens: c.ledger.Counts,
		InvoiceCost: toTotal(c.invoice.costs[currency]), LedgerCost: toTotal(c.ledger.costs[currency]),
		Currency: currency, DiffPercent: diff.Mul(diff, big.NewRat(100, 1)).FloatString(2),
	}
}
