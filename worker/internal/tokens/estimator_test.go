package tokens

import (
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// The bound is a guess until the provider has counted a similar prompt. Afterwards a higher count
// takes effect at once, a lower count slowly, and an identical body gets its exact count.
func TestUpperBoundOfPromptTokensAdaptsToCountsReportedByProvider(t *testing.T) {
	e, now := NewEstimator(), time.Now()
	promptOf := func(size int, summary scan.Summary) Prompt {
		summary.PromptBytes = int64(size)
		return e.Prompt("main", "tiny", e.HashBody([]byte(strings.Repeat("a", size))), &summary)
	}
	text := func(size int) Prompt { return promptOf(size, scan.Summary{}) }
	wantBound := func(name string, p Prompt, low, high int64) {
		t.Helper()
		if upper, likely := e.Bound(p, now); upper < low || upper > high || likely > upper {
			t.Errorf("%s: bound %d, likely %d, want %d to %d", name, upper, likely, low, high)
		}
	}

	first := text(250_000)
	similar := text(251_000)
	larger := text(900_000)
	wantBound("250 kB of English before any response", first, 62_500, 130_000)
	e.Observe(first, 62_000, now)
	wantBound("identical prompt", first, 62_000, 62_000)
	wantBound("similar prompt", similar, 62_750, 80_000)
	wantBound("another size class", larger, 450_000, 460_000)

	e.Observe(similar, 200_000, now)
	wantBound("after a higher count", text(250_500), 200_000, 260_000)
	for i := range 1000 {
		p := first
		p.hash = uint64(i)
		e.Observe(p, 62_000, now)
	}
	wantBound("after many lower counts", text(250_500), 62_625, 80_000)

	e.Observe(first, 1<<40, now) // an absurd token count, with which no limit would admit this prompt again
	now = now.Add(learnedTokenRatioTTL + 1)
	wantBound("a wrong report expires", first, 62_500, 130_000)

	stored := promptOf(100, scan.Summary{StoredObjectField: "conversation"})
	e.Observe(stored, 10, now)
	wantBound("a stored object may have grown", stored, maxProviderAddedTokens, maxProviderAddedTokens+1000)
	if n := e.Estimate(stored); n != 25 {
		t.Errorf("estimate %d, want 25", n)
	}
	e.Observe(stored, 50_000, now)
	wantBound("a short prompt after a long conversation", text(101), 50, 600)

	for _, n := range []int64{0, -1} {
		e.Observe(larger, n, now)
		wantBound("a count below 1 is ignored", larger, 450_000, 460_000)
	}
}

func TestEstimatorMemoryIsBounded(t *testing.T) {
	e := NewEstimator()
	for i := range 3 * maxEstimatorMapEntries {
		e.Observe(Prompt{hash: uint64(i), class: promptClass{tokenCountSizeClass: i}, estimatedTokens: 1}, 1, time.Now())
	}
	if len(e.recentTokensByHash) > maxEstimatorMapEntries || len(e.olderTokensByHash) > maxEstimatorMapEntries || len(e.ratios) > maxEstimatorMapEntries {
		t.Errorf("%d, %d and %d entries kept", len(e.recentTokensByHash), len(e.olderTokensByHash), len(e.ratios))
	}
}
