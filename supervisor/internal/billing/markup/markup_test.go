package markup_test

import (
	"math"
	"math/big"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/markup"
	"pgregory.net/rapid"
)

// When an amount is divided by weights, each part is within 10^-12 currency units of its exact share. Of two parts
// with equal weights, the later never gets more.
func TestWeightedSharesOfAnAmountAddUpToThatAmount(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		amount := rapid.Int64Range(0, math.MaxInt64).Draw(t, "amount")
		weights := rapid.SliceOfN(rapid.OneOf(rapid.Int64Range(0, 5), rapid.Int64Range(0, math.MaxInt64)), 1, 50).Draw(t, "weights")
		all := new(big.Int)
		for _, w := range weights {
			all.Add(all, big.NewInt(w))
		}
		parts := markup.Allocate(bulkhead.Money(amount), weights)
		if all.Sign() == 0 {
			if parts != nil {
				t.Fatalf("%v without a weight", parts)
			}
			return
		}
		sum := new(big.Int)
		for i, p := range parts {
			sum.Add(sum, big.NewInt(int64(p)))
			exact := new(big.Rat).SetFrac(new(big.Int).Mul(big.NewInt(amount), big.NewInt(weights[i])), all)
			if off := exact.Sub(exact, new(big.Rat).SetInt64(int64(p))); off.Abs(off).Cmp(big.NewRat(1, 1)) >= 0 {
				t.Errorf("part %d is off by %s", i, off.FloatString(3))
			}
			if i > 0 && weights[i] == weights[i-1] && p > parts[i-1] {
				t.Errorf("of equal weights the later one gets more: %v of %v", parts, weights)
			}
		}
		if sum.Cmp(big.NewInt(amount)) != 0 {
			t.Errorf("the parts are %s of %d", sum, amount)
		}
	})
}

func TestPercentRoundsHalfAwayFromZero(t *testing.T) {
	for _, c := range []struct{ of, percent, want string }{
		{"100", "7", "7.00"}, {"0.10", "5", "0.01"}, {"0.0999", "5", "0.00"}, {"10.01", "2.5", "0.25"},
		{"20000000000000", "0.5", "100000000000.00"}, {"-0.10", "5", "-0.01"},
	} {
		of, err := bulkhead.ParseTotal(c.of)
		if err != nil {
			t.Fatal(err)
		}
		percent, err := bulkhead.ParseMoney(c.percent)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := markup.Percent(of, percent); err != nil || got.String() != c.want {
			t.Errorf("%s %% of %s: %s, %v; want %s", c.percent, c.of, got, err, c.want)
		}
	}
}
