package control

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// PriceSchedule lists all prices of one model of a provider. They differ in validity period, service
// tier or prompt size. An empty schedule means that the model is unpriced.
type PriceSchedule []Price

// NewPrice parses an entry of a price book. It does not set Price.PriceBook.
func NewPrice(spec *manifest.Price) (Price, error) {
	price := Price{Provider: spec.Provider, Model: spec.Model, Above: spec.Above, Tier: spec.Tier}
	var err error
	price.Rates, err = spec.Rates()
	if err != nil {
		return price, err
	}

	from, until, err := spec.Validity()
	if spec.From != "" {
		price.From = from
	}
	if spec.Until != "" {
		price.Until = until
	}
	return price, err
}

// At returns the entries of s that are valid for a request that started at the given time.
func (s PriceSchedule) At(started time.Time) PriceSchedule {
	at := started.UnixMilli()
	invalid := func(p Price) bool {
		expired := p.Until != 0 && at >= p.Until
		return at < p.From || expired
	}
	if !slices.ContainsFunc(s, invalid) {
		return s
	}
	return slices.DeleteFunc(slices.Clone(s), invalid)
}

// Lookup returns the price of a request that was served in the given tier and has promptTokens
// input tokens, or nil if there is none. s must be a result of At. The empty tier is the standard
// tier, whose prices also apply to tiers without a price of their own.
func (s PriceSchedule) Lookup(tier string, promptTokens int64) (best *Price) {
	for i := range s {
		p := &s[i]
		matchesTier := p.Tier == tier || p.Tier == ""
		if matchesTier && p.appliesToPromptSize(promptTokens) && (best == nil || p.moreSpecificThan(best)) {
			best = p
		}
	}
	return best
}

// MaxRates returns, for each usage class (such as input or output tokens), the highest rate that can apply to a
// request with at most promptTokens input tokens. If standardTier is set, it ignores premium service tiers, but still
// considers the regional tier "us".
func (s PriceSchedule) MaxRates(promptTokens int64, standardTier bool) (highest bulkhead.Rates) {
	for i := range s {
		p := &s[i]
		premium := p.Tier != "" && p.Tier != "flex" && p.Tier != "us"
		if !p.appliesToPromptSize(promptTokens) || (standardTier && premium) {
			continue
		}
		for class, rate := range p.Rates {
			highest[class] = max(highest[class], rate)
		}
	}
	return highest
}

// appliesToPromptSize reports whether a prompt has enough tokens for the price p to apply; see Price.Above.
func (p *Price) appliesToPromptSize(promptTokens int64) bool {
	return p.Above == 0 || promptTokens > p.Above
}

// moreSpecificThan reports whether p takes precedence over other when both apply to a request. A named tier wins over
// the standard tier, and within a tier the higher prompt size threshold (Price.Above) wins.
func (p *Price) moreSpecificThan(other *Price) bool {
	if p.Tier != other.Tier {
		return p.Tier != ""
	}
	return p.Above > other.Above
}
