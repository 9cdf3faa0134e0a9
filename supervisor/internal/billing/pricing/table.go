package pricing

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Table holds the prices of one provider by model name. A free provider has an entry for control.AnyModel. The
// PriceBook field of each price names its source.
type Table map[string]control.PriceSchedule

// At returns the prices that apply to a request for a model at the given time. It is empty if the model is unpriced.
func (t Table) At(model string, at time.Time) control.PriceSchedule {
	if schedule := t[model].At(at); len(schedule) > 0 {
		return schedule
	}
	return t[control.AnyModel].At(at)
}

// Standard returns the price of a short prompt in the standard service tier at the given time, or nil if the model
// is unpriced.
func (t Table) Standard(model string, at time.Time) *control.Price {
	return t.At(model, at).Lookup("", 0)
}

// Entries returns all prices, sorted by model.
func (t Table) Entries() []control.Price {
	var entries []control.Price
	for _, model := range slices.Sorted(maps.Keys(t)) {
		entries = append(entries, t[model]...)
	}
	return entries
}

// fillFrom adds the prices of fallback for the models and periods that t does not cover.
func (t Table) fillFrom(fallback Table) {
	for model, schedule := range fallback {
		t[model] = append(t[model], uncovered(schedule, t[model])...)
	}
}

// uncovered returns the prices in schedule, restricted to the periods in which covering has no price.
func uncovered(schedule, covering control.PriceSchedule) control.PriceSchedule {
	for _, cover := range covering {
		// Validation guarantees that a model has a standard price whenever it has any price.
		if cover.Tier != "" || cover.Above != 0 {
			continue
		}

		var remaining control.PriceSchedule
		for _, price := range schedule {
			if price.From < cover.From {
				earlier := price
				earlier.Until = min(validUntil(price), cover.From)
				remaining = append(remaining, earlier)
			}
			if validUntil(price) > validUntil(cover) {
				later := price
				later.From = max(price.From, cover.Until)
				remaining = append(remaining, later)
			}
		}
		schedule = remaining
	}
	return schedule
}

// validUntil returns the end of a price's validity in Unix milliseconds, or the largest int64 if it has no end.
func validUntil(price control.Price) int64 { return cmp.Or(price.Until, math.MaxInt64) }
