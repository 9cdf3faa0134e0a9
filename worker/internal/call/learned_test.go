package call

import (
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// TestLearnedBounds: a prompt is bounded by a guess until the provider has counted one
// like it, then by the highest count. A higher one counts at once, lower ones slowly, and
// an identical body exactly.
func TestLearnedBounds(t *testing.T) {
	l, now := newLearned(), time.Now()
	of := func(text int, doc scan.Summary) prompt {
		doc.PromptBytes = int64(text)
		return l.prompt("main", "tiny", l.sum([]byte(strings.Repeat("a", text))), &doc)
	}
	wants := func(what string, p prompt, low, high int64) {
		t.Helper()
		if n, likely := l.bound(p, now); n < low || n > high || likely > n {
			t.Errorf("%s: bound %d, likely %d, want %d to %d", what, n, likely, low, high)
		}
	}
	a, like, larger := of(250_000, scan.Summary{}), of(251_000, scan.Summary{}), of(900_000, scan.Summary{})
	wants("250 kB of English before any answer", a, 62_500, 130_000)
	l.learn(a, 62_000, now)
	wants("the same again", a, 62_000, 62_000)
	wants("one like it", like, 62_750, 80_000)
	wants("another size", larger, 450_000, 460_000)

	l.learn(like, 200_000, now) // other text, or the provider adds some
	wants("after a higher count", of(250_500, scan.Summary{}), 200_000, 260_000)
	for i := range 1000 {
		l.learn(of(252_000+i, scan.Summary{}), 62_000, now)
	}
	wants("long after it", of(250_500, scan.Summary{}), 62_625, 80_000)

	l.learn(a, 1<<40, now) // nobody could ask for it any more
	now = now.Add(learnedFor + 1)
	wants("a wrong report is forgotten", a, 62_500, 130_000)

	stored := of(100, scan.Summary{StoredObjectField: "conversation"})
	l.learn(stored, 10, now)
	wants("what the provider stores may have grown", stored, addedTokens, addedTokens+1000)
	if n := l.estimate(stored); n != 25 {
		t.Errorf("estimate %d, want 25", n)
	}
	l.learn(stored, 50_000, now)
	wants("a short prompt after a long conversation", of(101, scan.Summary{}), 50, 600)
	for _, n := range []int64{0, -1} {
		l.learn(larger, n, now)
		wants("no count", larger, 450_000, 460_000)
	}
	for i := range 3 * learnedSize {
		l.learn(prompt{body: uint64(i), alike: alike{tokens: i}, estimate: 1}, 1, now)
	}
	if len(l.recent) > learnedSize || len(l.older) > learnedSize || len(l.ratios) > learnedSize {
		t.Errorf("%d, %d and %d entries kept", len(l.recent), len(l.older), len(l.ratios))
	}
}
