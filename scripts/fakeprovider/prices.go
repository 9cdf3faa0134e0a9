package fakeprovider

import (
	"math/big"
	"time"
)

// Meter is a separately priced kind of usage.
type Meter int

// The separately priced kinds of usage. Each token belongs to exactly one of them.
const (
	UncachedInput Meter = iota // input that is neither read from nor written to a cache
	CacheRead                  // input read from a cache
	CacheWrite5m               // input written to a five-minute cache
	CacheWrite1h               // input written to a one-hour cache
	Output                     // output, without reasoning
	Reasoning                  // reasoning, which is priced like output
	WebSearches                // web searches that the provider ran; counts calls, not tokens
	NumMeters                  // the number of meters
)

// priceSchedule holds a model's price for each meter, as decimal USD per million units.
type priceSchedule [NumMeters]string

// listPrices returns the providers' public prices by model.
func listPrices() map[string]priceSchedule {
	return map[string]priceSchedule{
		"gpt-4o-2024-08-06":          {"2.50", "1.25", "0", "0", "10.00", "10.00", "0"},
		"gpt-4o-mini-2024-07-18":     {"0.15", "0.075", "0", "0", "0.60", "0.60", "0"},
		"o3-mini-2025-01-31":         {"1.10", "0.55", "0", "0", "4.40", "4.40", "0"},
		"claude-sonnet-4-5-20250929": {"3.00", "0.30", "3.75", "6.00", "15.00", "15.00", "10000"},
		"claude-haiku-4-5-20251001":  {"1.00", "0.10", "1.25", "2.00", "5.00", "5.00", "10000"},
	}
}

// Charge is the provider's billing record for one request.
type Charge struct {
	ID     string // the request's X-Client-Request-Id header
	At     time.Time
	Model  string
	Fault  Fault
	Tokens [NumMeters]int64 // billed count of each kind of usage; all zero if the request is free
}

// Free reports whether nothing is charged.
func (c *Charge) Free() bool { return c.Tokens == [NumMeters]int64{} }

// Price returns the cost in USD of the given number of tokens (or web searches) of the usage kind m. It
// panics if the model is unknown.
func Price(model string, m Meter, tokens int64) *big.Rat {
	p, ok := new(big.Rat).SetString(listPrices()[model][m])
	if !ok {
		panic("no price of " + model)
	}
	return p.Mul(p, big.NewRat(tokens, 1_000_000))
}

// Price returns the cost of the request in USD.
func (c *Charge) Price() *big.Rat {
	sum := new(big.Rat)
	for m, n := range c.Tokens {
		if n > 0 {
			sum.Add(sum, Price(c.Model, Meter(m), n))
		}
	}
	return sum
}
