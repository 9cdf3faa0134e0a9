// Package markup calculates the charges that do not come from usage prices: percentage markups on a
// bill, and platform costs that tenants share. It uses exact arithmetic, so that statements and the
// CLI's preview agree and the shares of a cost add up to the cost.
package markup

import (
	"fmt"
	"math/big"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Percent returns the given percentage of amount, rounded to two decimals, half away from zero.
func Percent(amount bulkhead.Total, percent bulkhead.Money) (bulkhead.Total, error) {
	result, amountOK := new(big.Rat).SetString(amount.String())
	rate, percentOK := new(big.Rat).SetString(percent.String())
	if !amountOK || !percentOK {
		return amount, fmt.Errorf("cannot calculate %s %% of %s", percent, amount)
	}
	return bulkhead.ParseTotal(result.Mul(result, rate).Quo(result, big.NewRat(100, 1)).FloatString(2))
}

// AllocateRows divides a shared platform cost among the rows of a usage report, weighted by the
// column that cost.By names. See Allocate for rounding.
func AllocateRows(cost *manifest.SharedCost, columns []string, rows [][]string) []bulkhead.Money {
	weights, weightColumn := make([]int64, len(rows)), slices.Index(columns, cost.By)
	for i, row := range rows {
		weights[i], _ = strconv.ParseInt(row[weightColumn], 10, 64) // Reports have an integer in every valid By column.
	}
	return Allocate(cost.Monthly, weights)
}

// Allocate divides amount in proportion to weights, using the largest remainder method: each part is
// rounded down to a pico-unit, and the leftover units go to the parts with the largest remainders,
// earlier parts first. The parts add up to amount exactly. Neither amount nor a weight may be
// negative. Allocate returns nil if all weights are zero.
func Allocate(amount bulkhead.Money, weights []int64) []bulkhead.Money {
	sum := new(big.Int)
	for _, w := range weights {
		sum.Add(sum, big.NewInt(w))
	}
	if sum.Sign() == 0 {
		return nil
	}
	parts := make([]bulkhead.Money, len(weights))
	remainders := make([]*big.Int, len(weights))
	order := make([]int, len(weights))
	leftover := amount
	for i, w := range weights {
		part := new(big.Int).Mul(big.NewInt(int64(amount)), big.NewInt(w))
		part, remainders[i] = part.QuoRem(part, sum, new(big.Int))
		parts[i], order[i] = bulkhead.Money(part.Int64()), i
		leftover -= parts[i]
	}
	slices.SortStableFunc(order, func(a, b int) int { return remainders[b].Cmp(remainders[a]) })
	for _, i := range order[:leftover] {
		parts[i]++
	}
	return parts
}
