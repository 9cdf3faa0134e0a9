package manifest

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// serviceTiers lists the service tiers that a price can name. The standard tier is represented by the
// empty string. "us" stands for Anthropic's surcharge for inference within the United States.
var serviceTiers = [...]string{"batch", "fast", "flex", "priority", "scale", "us"}

// Validity returns the half-open interval [from, until) in which the price applies, in Unix
// milliseconds. An omitted bound is returned as the smallest or largest int64.
func (p *Price) Validity() (from, until int64, err error) {
	from, err = parsePriceValidityTime(p.From, math.MinInt64)
	if err != nil {
		return 0, 0, err
	}
	until, err = parsePriceValidityTime(p.Until, math.MaxInt64)
	if err != nil {
		return 0, 0, err
	}
	if from >= until {
		return 0, 0, fmt.Errorf("the price ends at %s, before it begins at %s", p.Until, p.From)
	}
	return from, until, nil
}

// parsePriceValidityTime converts a date or an RFC 3339 time to Unix milliseconds. It returns fallback for "".
func parsePriceValidityTime(text string, fallback int64) (int64, error) {
	if text == "" {
		return fallback, nil
	}
	for _, layout := range [...]string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.UnixMilli(), nil
		}
	}
	return 0, fmt.Errorf("%.40q is neither a day such as 2026-03-01 nor a time such as 2026-03-01T12:00:00Z", text)
}

// providerModelKey identifies a provider's model in a price book.
type providerModelKey struct{ provider, model string }

// maxPricesPerModel is the maximum number of prices that one model can have in a price book.
const maxPricesPerModel = 256

// priceEntry is an entry of a price book together with its index and its parsed validity period.
type priceEntry struct {
	*Price
	index                   int
	fromMillis, untilMillis int64
}

// entryAt returns the price at index i with its parsed validity period.
func (b *PriceBook) entryAt(i int) (priceEntry, error) {
	from, until, err := b.Prices[i].Validity()
	return priceEntry{&b.Prices[i], i, from, until}, err
}

// overlaps reports whether two prices of the same model could apply to the same request.
func (l priceEntry) overlaps(o priceEntry) bool {
	return l.Tier == o.Tier && l.Above == o.Above && l.fromMillis < o.untilMillis && o.fromMillis < l.untilMillis
}

// checkPriceOverlapsAndGaps verifies that exactly one price applies to each request for a priced model. Prices must not
// overlap, and at any time every service tier must have a price for every prompt length threshold.
func (b *PriceBook) checkPriceOverlapsAndGaps(c *objectChecker) {
	models := map[providerModelKey][]priceEntry{}
	for i, p := range b.Prices {
		field := fmt.Sprintf("spec.prices[%d]", i)
		key := providerModelKey{p.Provider, p.Model}
		l, err := b.entryAt(i)
		j := slices.IndexFunc(models[key], l.overlaps)
		switch {
		case err != nil:
			c.addProblem(field, err.Error())
		case p.Above < 0:
			c.addProblem(field+".above", "must not be negative")
		case p.Tier != "" && !slices.Contains(serviceTiers[:], p.Tier):
			c.addProblem(field+".tier",
				fmt.Sprintf("%.40q is not a service tier; use one of %s", p.Tier, strings.Join(serviceTiers[:], ", ")))
		case j >= 0:
			c.addProblem(field, fmt.Sprintf("%s/%s is already priced by spec.prices[%d]", p.Provider, p.Model, models[key][j].index))
		case len(models[key]) == maxPricesPerModel:
			c.addProblem(field, fmt.Sprintf("%s/%s has more than %d prices", p.Provider, p.Model, maxPricesPerModel))
			return
		default:
			models[key] = append(models[key], l)
		}
	}
	for _, lines := range models {
		for _, l := range lines {
			if !pricesCoverAllRequestsOrNone(lines, l.fromMillis) || !pricesCoverAllRequestsOrNone(lines, l.untilMillis) {
				c.addProblem(fmt.Sprintf("spec.prices[%d]", l.index), fmt.Sprintf("%s/%s would have requests without a price: "+
					"at any time, it needs a price without tier and above, and one for each combination of the two",
					l.Provider, l.Model))
				break
			}
		}
	}
}

// pricesCoverAllRequestsOrNone reports whether the prices that are valid at the given time cover either every request
// or none. The prices must not overlap.
func pricesCoverAllRequestsOrNone(lines []priceEntry, at int64) bool {
	tiers := map[string]bool{"": true}
	lengths := map[int64]bool{0: true}
	n := 0
	for _, l := range lines {
		if l.fromMillis <= at && at < l.untilMillis {
			tiers[l.Tier], lengths[l.Above] = true, true
			n++
		}
	}
	return n == 0 || n == len(tiers)*len(lengths)
}
