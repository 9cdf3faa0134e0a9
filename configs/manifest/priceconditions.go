package manifest

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// tiers are the service tiers that a price may name. What providers call standard, default or
// on demand has no name here. "us" is a place: that Anthropic's inference stays in the United States.
var tiers = [...]string{"batch", "fast", "flex", "priority", "scale", "us"}

// Validity returns the time for which the price holds, from its first millisecond to before its
// last, in Unix milliseconds.
func (p *Price) Validity() (from, until int64, err error) {
	from, until = math.MinInt64, math.MaxInt64
	for _, end := range [...]struct {
		text string
		at   *int64
	}{{p.From, &from}, {p.Until, &until}} {
		if end.text == "" {
			continue
		}
		t, err := time.Parse(time.DateOnly, end.text)
		if err != nil {
			if t, err = time.Parse(time.RFC3339, end.text); err != nil {
				return 0, 0, fmt.Errorf("%.40q is neither a day such as 2026-03-01 nor a time such as 2026-03-01T12:00:00Z", end.text)
			}
		}
		*end.at = t.UnixMilli()
	}
	if from >= until {
		return 0, 0, fmt.Errorf("the price ends at %s, before it begins at %s", p.Until, p.From)
	}
	return from, until, nil
}

// maxTerms bounds the prices of one model in a book.
const maxTerms = 256

// line is a price of a book with the time for which it holds.
type line struct {
	*Price
	index       int
	from, until int64
}

func (b *PriceBook) line(i int) (line, error) {
	from, until, err := b.Prices[i].Validity()
	return line{&b.Prices[i], i, from, until}, err
}

func (l line) overlaps(o line) bool {
	return l.Tier == o.Tier && l.Above == o.Above && l.from < o.until && o.from < l.until
}

// terms refuses prices of one model that hold for the same request, and those between which a
// request could have none: at any time, each service tier needs a price for each length.
func (b *PriceBook) terms(c *object) {
	models := map[[2]string][]line{}
	for i, p := range b.Prices {
		field, key := fmt.Sprintf("spec.prices[%d]", i), [2]string{p.Provider, p.Model}
		l, err := b.line(i)
		switch j := slices.IndexFunc(models[key], l.overlaps); {
		case err != nil:
			c.add(field, err.Error())
		case p.Above < 0:
			c.add(field+".above", "must not be negative")
		case p.Tier != "" && !slices.Contains(tiers[:], p.Tier):
			c.add(field+".tier", fmt.Sprintf("%.40q is none of %s", p.Tier, strings.Join(tiers[:], ", ")))
		case j >= 0:
			c.add(field, fmt.Sprintf("%s/%s is priced already by spec.prices[%d]", p.Provider, p.Model, models[key][j].index))
		case len(models[key]) == maxTerms:
			c.add(field, fmt.Sprintf("%s/%s has more than %d prices", p.Provider, p.Model, maxTerms))
			return
		default:
			models[key] = append(models[key], l)
		}
	}
	for _, lines := range models {
		for _, l := range lines {
			if !complete(lines, l.from) || !complete(lines, l.until) {
				c.add(fmt.Sprintf("spec.prices[%d]", l.index), fmt.Sprintf("%s/%s would have requests without a price: "+
					"want one without tier and above, and each tier with each length, at any time", l.Provider, l.Model))
				break
			}
		}
	}
}

// complete reports whether the lines that hold at a time have a price for every request, or none
// for any. They do not overlap.
func complete(lines []line, at int64) bool {
	tiers, lengths, n := map[string]bool{"": true}, map[int64]bool{0: true}, 0
	for _, l := range lines {
		if l.from <= at && at < l.until {
			tiers[l.Tier], lengths[l.Above] = true, true
			n++
		}
	}
	return n == 0 || n == len(tiers)*len(lengths)
}
