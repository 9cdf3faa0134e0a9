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

// The possible verdicts on a difference between an invoice and the ledger. verdictExplanations describes them.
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

// verdictExplanations holds the explanation of each verdict. comparison.explainVerdict fills in the placeholders.
var verdictExplanations = map[Verdict]string{
	Rounding:      "equal except for rounding in the file",
	Settled:       "the cost is equal after the recorded corrections",
	Early:         "the provider may still add usage to these days",
	Price:         "the same tokens cost {times} times the recorded amount",
	Tier:          "the same tokens at {tier} cost {times} times the recorded amount",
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

// tokenAndCostTotals holds the totals of either the invoice or the ledger in a comparison.
type tokenAndCostTotals struct {
	Counts
	costsByCurrency map[string]*big.Rat // by currency
	lineCount       int64               // number of invoice lines or ledger rows
}

func (s *tokenAndCostTotals) add(o tokenAndCostTotals) {
	s.Counts = s.plus(o.Counts, 1)
	s.lineCount += o.lineCount
	for currency, amount := range o.costsByCurrency {
		if s.costsByCurrency == nil {
			s.costsByCurrency = map[string]*big.Rat{}
		}
		s.costsByCurrency[currency] = new(big.Rat).Add(s.amount(currency), amount)
	}
}

// amount returns the cost in a currency, which is zero if there is none.
func (s *tokenAndCostTotals) amount(currency string) *big.Rat {
	return cmp.Or(s.costsByCurrency[currency], new(big.Rat))
}

// currencies returns the sorted currencies in which any of the given totals (the invoice's or the ledger's) has a
// cost, or [""] if there are none. It ignores the zero cost without a currency that unpriced usage has.
func currencies(sides ...tokenAndCostTotals) (all []string) {
	for _, s := range sides {
		for currency, amount := range s.costsByCurrency {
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

// Total returns the number of tokens in all categories together.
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
	days                []string // the days that were merged into this comparison
	isNonModelCharge    bool     // the charge is for something other than model usage, such as a tax
	hasTokens           bool     // the invoice has token counts
	invoice, ledger     tokenAndCostTotals
	duplicateLineTotals tokenAndCostTotals // the invoice lines that are duplicates
	serviceTiers        []string
	maxRoundingError    *big.Rat // the largest total error that rounding in the invoice can cause
	invoiceFileHash     string   // SHA-256 of the invoice file that has the cost
	// Sums of the ledger's values besides tokens and cost, such as the number of unpriced requests.
	ledgerCounters    LedgerRow
	unknownChargeRows []*LedgerRow // the ledger rows with provider calls that may or may not have been charged
	verdict           Verdict
}

func (c *comparison) addInvoiceLine(l *Line) {
	s := tokenAndCostTotals{Counts: l.Counts, lineCount: 1}
	if l.Cost != nil {
		s.costsByCurrency = map[string]*big.Rat{l.Currency: l.Cost}
	}
	c.invoice.add(s)
	if l.IsDuplicate {
		c.duplicateLineTotals.add(s)
	}
	c.isNonModelCharge = l.Model == ""
	c.hasTokens = c.hasTokens || l.HasTokens
	c.maxRoundingError = new(big.Rat).Add(cmp.Or(c.maxRoundingError, new(big.Rat)), cmp.Or(l.Rounding, new(big.Rat)))
	c.addTier(l.Tier)
}

func (c *comparison) addTier(tiers ...string) {
	for _, t := range tiers {
		if t != "" && !slices.Contains(c.serviceTiers, t) {
			c.serviceTiers = append(c.serviceTiers, t)
		}
	}
}

func (c *comparison) addLedgerRow(r *LedgerRow) {
	write := r.CacheWrite + r.CacheWriteHour
	c.ledger.add(tokenAndCostTotals{
		Counts:          Counts{r.Input - r.CacheRead - write, r.CacheRead, write, r.Output},
		costsByCurrency: map[string]*big.Rat{r.Currency: toRat(r.Cost.Plus(r.Corrections))},
		lineCount:       1,
	})
	c.addLedgerCounters(r)
	if r.Unknown > 0 {
		c.unknownChargeRows = append(c.unknownChargeRows, r)
	}
}

func (c *comparison) addLedgerCounters(r *LedgerRow) {
	s := &c.ledgerCounters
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
	c.duplicateLineTotals.add(d.duplicateLineTotals)
	c.addTier(d.serviceTiers...)
	c.addLedgerCounters(&d.ledgerCounters)
}

// toRat converts a ledger amount to a rational number of currency units.
func toRat(t bulkhead.Total) *big.Rat {
	r, _ := new(big.Rat).SetString(t.String())
	return r
}

// tokenDifference returns the invoice's tokens minus the ledger's. It is zero if the invoice has lines
// but no token counts.
func (c *comparison) tokenDifference() Counts {
	if !c.hasTokens && c.invoice.lineCount > 0 {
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
	hasCost := c.invoice.costsByCurrency != nil
	sameCost := hasCost && distance(worst).Cmp(big.NewRat(c.invoice.lineCount, 1_000_000)) < 0 // within a millionth per line

	otherCurrencies := hasCost && len(all) > 1 && !slices.Equal(currencies(c.invoice), currencies(c.ledger))
	onlyDuplicates := c.duplicateLineTotals.lineCount > 0 && tokenDiff == c.duplicateLineTotals.Counts &&
		(!hasCost || costDiff.Cmp(c.duplicateLineTotals.amount(worst)) == 0)
	switch {
	case c.isNonModelCharge:
		return OnlyInCost
	case otherCurrencies:
		return Currency
	case onlyDuplicates:
		return Duplicate
	case sameTokens && (!hasCost || sameCost):
		return Matched
	case sameTokens && distance(worst).Cmp(c.maxRoundingError) < 0:
		return Rounding
	case sameTokens && c.ledgerCounters.Unpriced > 0:
		return Unpriced
	case sameTokens && c.hasTokens:
		return Price
	}

	withinUnknownCost := hasCost && len(all) == 1 && costDiff.Sign() > 0 && costDiff.Cmp(toRat(c.ledgerCounters.UnknownCost)) <= 0
	return c.classifyUsage(sameCost, withinUnknownCost)
}

// classifyUsage returns the verdict for a day on which the token counts of the invoice and the ledger differ,
// or the invoice has none. withinUnknownCost tells whether interrupted upstream attempts could account for the
// invoice's extra cost.
func (c *comparison) classifyUsage(sameCost, withinUnknownCost bool) Verdict {
	tokenDiff := c.tokenDifference()
	sameTokens := tokenDiff == Counts{}
	extraTokens := tokenDiff.Total()
	switch {
	case !sameTokens && extraTokens == 0 && tokenDiff[Output] == 0:
		return CachedSplit
	case sameCost && !c.ledgerCounters.Corrections.IsZero():
		return Settled
	case extraTokens > 0 && c.ledgerCounters.Suspect > 0:
		return Bounded
	case withinUnknownCost && slices.Min(tokenDiff[:]) >= 0:
		return Unknown
	case !sameTokens && max(extraTokens, -extraTokens) <= c.ledgerCounters.Estimated:
		return Estimated
	case extraTokens > 0 || c.ledger.lineCount == 0:
		return MissingOurs
	case sameTokens:
		return Money
	}
	return MissingTheirs
}

// explainVerdict explains the verdict v in one sentence, with the numbers of c in the given currency.
func (c *comparison) explainVerdict(v Verdict, currency string) string {
	itoa := func(n int64) string { return strconv.FormatInt(n, 10) }
	tokenDiff := c.tokenDifference()

	times := "infinitely many"
	if recorded := c.ledger.amount(currency); recorded.Sign() > 0 {
		times = new(big.Rat).Quo(c.invoice.amount(currency), recorded).FloatString(3)
	}
	missing := "all usage of this model"
	if c.ledger.lineCount > 0 && c.invoice.lineCount > 0 {
		missing = itoa(max(tokenDiff.Total(), -tokenDiff.Total())) + " tokens"
	}
	return strings.NewReplacer(
		"{times}", times,
		"{missing}", missing,
		"{tier}", strings.Join(c.serviceTiers, ", "),
		"{invoice}", strings.Join(currencies(c.invoice), " and "),
		"{ledger}", strings.Join(currencies(c.ledger), " and "),
		"{cached}", itoa(tokenDiff[CacheRead]),
		"{duplicates}", itoa(c.duplicateLineTotals.lineCount),
		"{unpriced}", itoa(c.ledgerCounters.Unpriced),
		"{unknown}", itoa(c.ledgerCounters.Unknown),
		"{suspect}", itoa(c.ledgerCounters.Suspect),
		"{estimated}", itoa(c.ledgerCounters.Estimated),
	).Replace(verdictExplanations[v])
}

// finding returns the report entry for this comparison of invoice and ledger, with the costs in one currency.
func (c *comparison) finding(name string, v Verdict, currency string) Finding {
	// Compare tokens if they differ or if the invoice is a usage export without costs.
	invoiced, recorded := c.invoice.amount(currency), c.ledger.amount(currency)
	if len(c.invoice.costsByCurrency) == 0 || c.tokenDifference() != (Counts{}) {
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
		Model: name, Verdict: v, Reason: c.explainVerdict(v, currency), First: c.days[0], Last: c.days[len(c.days)-1], Days: len(c.days),
		InvoiceTokens: c.invoice.Counts, LedgerTokens: c.ledger.Counts,
		InvoiceCost: toTotal(c.invoice.costsByCurrency[currency]), LedgerCost: toTotal(c.ledger.costsByCurrency[currency]),
		Currency: currency, DiffPercent: diff.Mul(diff, big.NewRat(100, 1)).FloatString(2),
	}
}
