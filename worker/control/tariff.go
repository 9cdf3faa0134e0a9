package control

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// PriceSchedule has the prices of one model of a provider. An empty one means that the model is unpriced.
type PriceSchedule []Price

// NewPrice returns a price of a book, without its Book. It fails if the price is not valid.
func NewPrice(p *manifest.Price) (e Price, err error) {
	e = Price{Provider: p.Provider, Model: p.Model, Above: p.Above, Tier: p.Tier}
	if e.Rates, err = p.Rates(); err != nil {
		return e, err
	}
	from, until, err := p.Validity()
	if p.From != "" {
		e.From = from
	}
	if p.Until != "" {
		e.Until = until
	}
	return e, err
}

// At returns the prices for requests that began at a time.
func (t PriceSchedule) At(began time.Time) PriceSchedule {
	at := began.UnixMilli()
	gone := func(p Price) bool { return at < p.From || p.Until != 0 && at >= p.Until }
	if !slices.ContainsFunc(t, gone) {
		return t
	}
	return slices.DeleteFunc(slices.Clone(t), gone)
}

// Lookup returns the price, among those for one time, of a request with a prompt of so many tokens that
// was served in a tier; "" = the usual one, which also prices tiers without prices. nil = unpriced.
func (t PriceSchedule) Lookup(tier string, prompt int64) (best *Price) {
	for i := range t {
		p := &t[i]
		if p.reaches(prompt) && (p.Tier == tier || p.Tier == "") &&
			(best == nil || p.Tier != best.Tier && p.Tier != "" || p.Tier == best.Tier && p.Above > best.Above) {
			best = p
		}
	}
	return best
}

// MaxRates returns the highest price of each class that a request can have whose prompt has at most
// so many tokens. usual says that it is served in no tier that costs more than usual, but perhaps in another place.
func (t PriceSchedule) MaxRates(prompt int64, usual bool) (worst bulkhead.Rates) {
	for i := range t {
		if t[i].reaches(prompt) && (!usual || t[i].Tier == "" || t[i].Tier == "flex" || t[i].Tier == "us") {
			for c, rate := range t[i].Rates {
				worst[c] = max(worst[c], rate)
			}
		}
	}
	return worst
}

func (p *Price) reaches(prompt int64) bool { return p.Above == 0 || prompt > p.Above }
