package manifest

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// maxPerToken bounds the price of one token: 100 units of the currency. Beyond
// it a bill would leave the range of Money within a hundred thousand tokens.
const maxPerToken = bulkhead.Money(100_000_000_000_000)

// maxPer bounds Price.Per.
const maxPer = 1_000_000_000_000

// Rates parses the price exactly, and applies the fallbacks. A price that is no whole
// number of pico-units per token is an error, never rounded.
func (p *Price) Rates() (bulkhead.Rates, error) {
	t, bad := p.rates()
	if bad != nil {
		return t, fmt.Errorf("price of %s/%s: %s: %s", p.Provider, p.Model, bad[0].class, bad[0].reason)
	}
	return t, nil
}

type priceError struct{ class, reason string }

// texts are the prices as they are written, in the order of the classes; nil = none.
func (p *Price) texts() [bulkhead.NumClasses]*string {
	return [...]*string{
		&p.Input, p.CacheRead, p.CacheWrite, &p.Output, p.Reasoning,
		p.CacheWriteHour, p.AudioInput, p.ImageInput, p.AudioOutput, p.ImageOutput,
		p.Images, p.AudioSeconds, p.Characters, p.SearchUnits, p.WebSearches,
	}
}

func (p *Price) rates() (t bulkhead.Rates, bad []priceError) {
	if p.Per < 1 || p.Per > maxPer {
		return t, []priceError{{"per", fmt.Sprintf("want 1 to %d tokens", int64(maxPer))}}
	}
	for i, text := range p.texts() {
		c, per := bulkhead.Class(i), p.Per
		if c.Kind() == bulkhead.NonTokenUnits {
			per = 1
		}
		if text == nil {
			t[c] = t[c.PriceFallback()] // its row comes first
			continue
		}
		m, err := perToken(*text, per)
		if err != "" {
			bad = append(bad, priceError{c.Name(), err})
		}
		t[c] = m
	}
	return t, bad
}

func perToken(s string, per int64) (bulkhead.Money, string) {
	if s == "" {
		return 0, "is missing; a price of 0 must be written"
	}
	m, err := bulkhead.ParseMoney(s)
	switch {
	case err != nil:
		return 0, err.Error()
	case m < 0:
		return 0, "must not be negative"
	case int64(m)%per != 0:
		return 0, fmt.Sprintf("%s per %d is not a whole number of pico-units (1e-12) a token", s, per)
	case m/bulkhead.Money(per) > maxPerToken:
		return 0, fmt.Sprintf("more than %s a token", maxPerToken)
	}
	return m / bulkhead.Money(per), ""
}
