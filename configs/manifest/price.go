package manifest

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// maxPricePerToken is the highest price of one token: 100 currency units. At a higher price, a hundred
// thousand tokens would overflow bulkhead.Money.
const maxPricePerToken = bulkhead.Money(100_000_000_000_000)

// maxTokensPerQuotedPrice is the largest allowed value of Price.Per, the number of tokens that a quoted price covers.
const maxTokensPerQuotedPrice = 1_000_000_000_000

// Rates returns the price of one token or unit of each usage class (input, output, cache read and so
// on). Classes without a price get that of their fallback class. A price that is not a whole number of
// pico-units (1e-12 of the currency) per token is an error and is never rounded.
func (p *Price) Rates() (bulkhead.Rates, error) {
	t, bad := p.parseRates()
	if bad != nil {
		return t, fmt.Errorf("price of %s/%s: %s: %s", p.Provider, p.Model, bad[0].usageClassName, bad[0].reason)
	}
	return t, nil
}

// priceError describes an invalid field of a Price.
type priceError struct{ usageClassName, reason string }

// priceTextsByUsageClass returns the price of each usage class (input, output, cache read and so on) as the text in
// the manifest, indexed by bulkhead.Class. Omitted prices are nil.
func (p *Price) priceTextsByUsageClass() (texts [bulkhead.NumClasses]*string) {
	for class, field := range p.optionalAmounts() {
		if field != nil {
			texts[class] = *field
		}
	}
	texts[bulkhead.ClassInput] = &p.Input
	texts[bulkhead.ClassOutput] = &p.Output
	return texts
}

// optionalAmounts returns the address of the field that prices each usage class, indexed by bulkhead.Class. It is nil
// for input and output, which are required.
func (p *Price) optionalAmounts() [bulkhead.NumClasses]**string {
	return [...]**string{
		nil, &p.CacheRead, &p.CacheWrite, nil, &p.Reasoning,
		&p.CacheWriteHour, &p.AudioInput, &p.ImageInput, &p.AudioOutput, &p.ImageOutput,
		&p.Images, &p.AudioSeconds, &p.Characters, &p.SearchUnits, &p.WebSearches,
	}
}

// parseRates converts the decimal prices in p to the price of one token or unit of each usage class. It
// also returns an error for each invalid field.
func (p *Price) parseRates() (t bulkhead.Rates, bad []priceError) {
	if p.Per < 1 || p.Per > maxTokensPerQuotedPrice {
		return t, []priceError{{"per", fmt.Sprintf("must be between 1 and %d tokens", int64(maxTokensPerQuotedPrice))}}
	}
	for i, text := range p.priceTextsByUsageClass() {
		c, per := bulkhead.Class(i), p.Per
		if c.Kind() == bulkhead.NonTokenUnits {
			per = 1
		}
		if text == nil {
			t[c] = t[c.PriceFallback()] // inherit another class's price, which an earlier iteration has set
			continue
		}
		m, problem := parsePricePerToken(*text, per)
		if problem != "" {
			bad = append(bad, priceError{c.Name(), problem})
		}
		t[c] = m
	}
	return t, bad
}

// parsePricePerToken converts the decimal price s of per tokens to the price of one token. If s is invalid,
// problem gives the reason.
func parsePricePerToken(s string, per int64) (price bulkhead.Money, problem string) {
	if s == "" {
		return 0, "is missing; a price of 0 must be stated explicitly"
	}
	m, err := bulkhead.ParseMoney(s)
	switch {
	case err != nil:
		return 0, err.Error()
	case m < 0:
		return 0, "must not be negative"
	case int64(m)%per != 0:
		return 0, fmt.Sprintf("%s per %d is not a whole number of pico-units (1e-12) per token", s, per)
	case m/bulkhead.Money(per) > maxPricePerToken:
		return 0, fmt.Sprintf("exceeds %s per token", maxPricePerToken)
	}
	return m / bulkhead.Money(per), ""
}

// SetAmount sets the decimal price of a usage class, which refers to Per tokens or to one other unit.
func (p *Price) SetAmount(class bulkhead.Class, amount string) {
	switch class {
	case bulkhead.ClassInput:
		p.Input = amount
	case bulkhead.ClassOutput:
		p.Output = amount
	default:
		*p.optionalAmounts()[class] = &amount
	}
}

// PriceField returns the name by which plans and warnings refer to a model's prices in a price book, such as
// "spec.prices[openai/gpt-5]". Unlike a list index, it does not change when other prices are added.
func PriceField(provider, model string) string {
	return "spec.prices[" + provider + "/" + model + "]"
}
