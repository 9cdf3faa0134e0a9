package manifest

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// NoPrice is the value of PriceChange.Old or PriceChange.New if that price book lacks the price.
const NoPrice bulkhead.Money = -1

// PriceChange is a difference between two price books in the price of one usage class, such
// as a model's output tokens.
type PriceChange struct {
	Price    *Price // the entry in the newer price book, or in the older one if it was removed
	Class    bulkhead.Class
	Old, New bulkhead.Money // price of one token or unit, or NoPrice
}

// IsTenfold reports whether the price rose or fell by more than a factor of ten, which suggests a typo.
func (c *PriceChange) IsTenfold() bool {
	return c.Old > 0 && c.New > 0 && (c.New > c.Old.Times(10) || c.Old > c.New.Times(10))
}

// Conditions describes the requests to which the price applies, such as "tier flex, above 200000".
// It returns "" for an unconditional price.
func (p *Price) Conditions() string {
	var out []string
	if p.Tier != "" {
		out = append(out, "tier "+p.Tier)
	}
	if p.Above != 0 {
		out = append(out, "above "+strconv.FormatInt(p.Above, 10))
	}
	if p.From != "" {
		out = append(out, "from "+p.From)
	}
	if p.Until != "" {
		out = append(out, "until "+p.Until)
	}
	return strings.Join(out, ", ")
}

// ComparePrices returns the differences between two valid price books: first the changed and added
// prices in the order of newer, then the removed ones. Each price is compared with the last price
// in older that has the same conditions and an overlapping validity period. A class that has the
// price of its fallback class in both price books is not listed separately.
func ComparePrices(older, newer *PriceBook) (out []PriceChange) {
	oldLines := map[providerModelKey][]priceEntry{}
	for i, p := range older.Prices {
		l, _ := older.entryAt(i) // cannot fail for a valid price book
		key := providerModelKey{p.Provider, p.Model}
		oldLines[key] = append(oldLines[key], l)
	}

	matched := map[int]bool{} // indexes in older.Prices
	for i, p := range newer.Prices {
		var before *Price
		l, _ := newer.entryAt(i)
		for _, old := range oldLines[providerModelKey{p.Provider, p.Model}] {
			if l.overlaps(old) {
				before = old.Price
				matched[old.index] = true
			}
		}
		out = append(out, diffPrices(before, l.Price)...)
	}

	for i := range older.Prices {
		if !matched[i] {
			out = append(out, diffPrices(&older.Prices[i], nil)...)
		}
	}
	return out
}

// diffPrices returns a change for each usage class (input, output and so on) whose price differs between
// before and after. Either before or after may be nil.
func diffPrices(before, after *Price) (out []PriceChange) {
	oldRates, newRates := ratesOrNoPrice(before), ratesOrNoPrice(after)
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		oldRate, newRate := oldRates[c], newRates[c]
		fallback := c.PriceFallback()
		inherited := fallback != c && oldRate == oldRates[fallback] && newRate == newRates[fallback]
		free := c.Kind() == bulkhead.NonTokenUnits && max(oldRate, newRate) <= 0
		if oldRate != newRate && !inherited && !free {
			out = append(out, PriceChange{cmp.Or(after, before), c, oldRate, newRate})
		}
	}
	return out
}

// ratesOrNoPrice returns the per-token price of each usage class (input, output and so on) in p, which
// must be valid. If p is nil, every class gets the value NoPrice.
func ratesOrNoPrice(p *Price) (rates bulkhead.Rates) {
	if p != nil {
		rates, _ = p.Rates()
		return rates
	}
	for c := range rates {
		rates[c] = NoPrice
	}
	return rates
}
