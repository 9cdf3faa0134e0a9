package fakeprovider

import (
	"math/big"
	"time"
)

// Meter is a position of a price list.
type Meter int

// The meters. No token is in two of them.
const (
	Fresh     Meter = iota // prompt, neither read from a cache nor written to one
	Cached                 // prompt, read from a cache
	Written                // prompt, written to a cache for five minutes
	WrittenHr              // prompt, written to a cache for an hour
	Visible                // answer
	Hidden                 // reasoning; it has the price of the answer
	Searches               // in the web, which the provider ran for the answer: no tokens
	Meters
)

// Tariff is what a model costs, in dollars for a million of what each meter counts, as a decimal number.
type Tariff [Meters]string

// The models and their public prices. A cached token of OpenAI's costs half of a fresh one or less;
// Anthropic's cost a tenth, and one and a quarter or two fresh ones when they are written.
func tariffs() map[string]Tariff {
	return map[string]Tariff{
		"gpt-4o-2024-08-06":          {"2.50", "1.25", "0", "0", "10.00", "10.00", "0"},
		"gpt-4o-mini-2024-07-18":     {"0.15", "0.075", "0", "0", "0.60", "0.60", "0"},
		"o3-mini-2025-01-31":         {"1.10", "0.55", "0", "0", "4.40", "4.40", "0"},
		"claude-sonnet-4-5-20250929": {"3.00", "0.30", "3.75", "6.00", "15.00", "15.00", "10000"},
		"claude-haiku-4-5-20251001":  {"1.00", "0.10", "1.25", "2.00", "5.00", "5.00", "10000"},
	}
}

// Charge is an entry of the provider's books: one request that arrived.
type Charge struct {
	ID     string // X-Client-Request-Id
	At     time.Time
	Model  string
	Fault  Fault
	Tokens [Meters]int64 // all zero if it is free
}

// Free reports whether nothing is charged.
func (c *Charge) Free() bool { return c.Tokens == [Meters]int64{} }

// Price returns what a meter's count of a model costs, in dollars.
func Price(model string, m Meter, tokens int64) *big.Rat {
	p, ok := new(big.Rat).SetString(tariffs()[model][m])
	if !ok {
		panic("no price of " + model)
	}
	return p.Mul(p, big.NewRat(tokens, 1_000_000))
}

// Price returns what the request costs, in dollars.
func (c *Charge) Price() *big.Rat {
	sum := new(big.Rat)
	for m, n := range c.Tokens {
		if n > 0 {
			sum.Add(sum, Price(c.Model, Meter(m), n))
		}
	}
	return sum
}
