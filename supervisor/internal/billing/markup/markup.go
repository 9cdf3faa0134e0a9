// Package markup has the arithmetic of amounts that are no prices of usage: mark-ups on a bill, and costs that
// several share.
package markup

import (
	"fmt"
	"math/big"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Percent returns so many hundredths of an amount, rounded to a hundredth of the currency's unit; halves go away from 0.
func Percent(of bulkhead.Total, percent bulkhead.Money) (bulkhead.Total, error) {
	share, ok := new(big.Rat).SetString(of.String())
	part, fine := new(big.Rat).SetString(percent.String())
	if !ok || !fine {
		return of, fmt.Errorf("%s %% of %s is no number", percent, of)
	}
	return bulkhead.ParseTotal(share.Mul(share, part).Quo(share, big.NewRat(100, 1)).FloatString(2))
}

// AllocateRows divides a cost of the platform's own between the rows of a usage report, whose columns are named; see Share.
func AllocateRows(cost *manifest.SharedCost, columns []string, rows [][]string) []bulkhead.Money {
	weights, at := make([]int64, len(rows)), slices.Index(columns, cost.By)
	for i, row := range rows {
		weights[i], _ = strconv.ParseInt(row[at], 10, 64) // a report has it
	}
	return Allocate(cost.Monthly, weights)
}

// Allocate divides an amount in proportion to weights. The parts add up to it exactly: each is rounded down to a whole
// pico-unit, and what is left goes to those that lost most, the first ones before others. Neither the amount nor a
// weight may be negative. Without a weight above 0 it returns nil.
func Allocate(amount bulkhead.Money, weights []int64) []bulkhead.Money {
	sum := new(big.Int)
	for _, w := range weights {
		sum.Add(sum, big.NewInt(w))
	}
	if sum.Sign() == 0 {
		return nil
	}
	parts, lost, order := make([]bulkhead.Money, len(weights)), make([]*big.Int, len(weights)), make([]int, len(weights))
	left := amount
	for i, w := range weights {
		part := new(big.Int).Mul(big.NewInt(int64(amount)), big.NewInt(w))
		part, lost[i] = part.QuoRem(part, sum, new(big.Int))
		parts[i], order[i] = bulkhead.Money(part.Int64()), i
		left -= parts[i]
	}
	slices.SortStableFunc(order, func(a, b int) int { return lost[b].Cmp(lost[a]) })
	for _, i := range order[:left] {
		parts[i]++
	}
	return parts
}
