package manifest

import (
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// NoPrice stands for the amount that a book does not have.
const NoPrice bulkhead.Money = -1

// PriceChange is the price of one class that differs between two books.
type PriceChange struct {
	Price    *Price // as in the newer book; as in the older one if it is gone
	Class    bulkhead.Class
	Old, New bulkhead.Money // of one token or unit, or NoPrice
}

// IsTenfold reports whether the price is more than ten times what it was, or less than a tenth.
func (c *PriceChange) IsTenfold() bool {
	return c.Old > 0 && c.New > 0 && (c.New > c.Old.Times(10) || c.Old > c.New.Times(10))
}

// Conditions says in words for which requests the price holds; "" = for all.
func (p *Price) Conditions() string {
	var out []string
	for _, t := range [...][2]string{{"tier", p.Tier}, {"above", strconv.FormatInt(p.Above, 10)}, {"from", p.From}, {"until", p.Until}} {
		if t[1] != "" && t[1] != "0" {
			out = append(out, t[0]+" "+t[1])
		}
	}
	return strings.Join(out, ", ")
}

// ComparePrices returns what differs between two books, in the order of the newer one, then what is gone. A price
// is compared with the last one for the same requests that held at the same time. Classes that follow another
// in both books have no row of their own.
func ComparePrices(older, newer *PriceBook) (out []PriceChange) {
	was, stays := map[[2]string][]line{}, map[int]bool{}
	for i, p := range older.Prices {
		l, _ := older.line(i) // both books were checked
		was[[2]string{p.Provider, p.Model}] = append(was[[2]string{p.Provider, p.Model}], l)
	}
	for i, p := range newer.Prices {
		var before *Price
		l, _ := newer.line(i)
		for _, old := range was[[2]string{p.Provider, p.Model}] {
			if l.overlaps(old) {
				before, stays[old.index] = old.Price, true
			}
		}
		out = append(out, changes(before, l.Price)...)
	}
	for i := range older.Prices {
		if !stays[i] {
			out = append(out, changes(&older.Prices[i], nil)...)
		}
	}
	return out
}

func changes(before, now *Price) (out []PriceChange) {
	var about *Price
	var rates [2]bulkhead.Rates
	for i, p := range [...]*Price{before, now} {
		if p == nil {
			for c := range rates[i] {
				rates[i][c] = NoPrice
			}
			continue
		}
		about = p
		rates[i], _ = p.Rates()
	}
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		was, is := rates[0][c], rates[1][c]
		follows := c.PriceFallback() != c && was == rates[0][c.PriceFallback()] && is == rates[1][c.PriceFallback()]
		free := c.Kind() == bulkhead.NonTokenUnits && max(was, is) <= 0
		if was != is && !follows && !free {
			out = append(out, PriceChange{about, c, was, is})
		}
	}
	return out
}
