package bulkhead_test

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestEachUsageCounterIsSummedAsInputOutputOrNeitherAndPricedAtItsOwnRate(t *testing.T) {
	for c := range bulkhead.Class(bulkhead.NumClasses) {
		var u bulkhead.Usage
		*u.Counter(c) = 7
		var want [3]int64
		if want[c.Kind()] = 7; want[bulkhead.PromptTokens] != u.InputTokens() || want[bulkhead.GeneratedTokens] != u.OutputTokens() {
			t.Errorf("%s: %d in, %d out", c.Name(), u.InputTokens(), u.OutputTokens())
		}
		var r bulkhead.Rates
		if r[c] = 3; r.Cost(u) != 21 {
			t.Errorf("%s: costs %d", c.Name(), r.Cost(u))
		}
		into := c
		if c > bulkhead.ClassReasoning {
			into = c.PriceFallback()
		}
		if folded := u.Collapsed(); folded.Total() != u.Total() || *folded.Counter(into) != u.Total() {
			t.Errorf("%s: folded into %+v", c.Name(), folded)
		}
	}
}
