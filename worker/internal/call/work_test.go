package call

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

func TestApportion(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		weights := make([]uint64, 1+rnd.IntN(12))
		var sum float64
		for i := range weights {
			weights[i] = rnd.Uint64N(1 << rnd.IntN(58))
			sum += float64(weights[i])
		}
		if sum == 0 {
			weights[0], sum = 1, 1
		}
		total := rnd.Uint64N(1 << rnd.IntN(45))
		left := total
		for i, part := range apportion(total, weights) {
			exact := float64(weights[i]) / sum * float64(total)
			if diff := float64(part) - exact; diff >= 1.01 || diff <= -1.01 {
				t.Fatalf("%d of %d over %v: part %d is not %f", part, total, weights, i, exact)
			}
			left -= part
		}
		if left != 0 {
			t.Fatalf("%d over %v: %d are left", total, weights, int64(left))
		}
	}
}

var hosted = &control.Provider{Name: "tiny", Hosted: true}

func newWork() *work { return &work{models: map[string]*worked{}} }

func keyOf(id string) *control.Key { return &control.Key{ID: bulkhead.KeyID(id), Project: "p-" + id} }

// told writes shares as KEY=MILLISECONDS, sorted.
func told(shares []accounting.SliceShare) string {
	var out []string
	for _, s := range shares {
		out = append(out, fmt.Sprintf("%s=%d", s.Key, s.Millis))
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func TestWorkIsSplitByTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWork()
		want := func(what, shares string) {
			t.Helper()
			if got := told(w.split("tiny", 10_000)); got != shares {
				t.Errorf("%s: %s, want %s", what, got, shares)
			}
		}
		want("no requests ever", "=10000")
		a := w.begin(hosted, keyOf("a"))
		time.Sleep(2 * time.Second)
		b := w.begin(hosted, keyOf("b"))
		time.Sleep(2 * time.Second) // both: one second for each
		a(true)
		time.Sleep(time.Second)
		b(true)
		time.Sleep(5 * time.Second)
		want("two, at times at once", "=5000 a=3000 b=2000")
		want("and once more", "=10000")

		long := w.begin(hosted, keyOf("a"))
		time.Sleep(10 * time.Second)
		want("one that runs on", "a=10000")
		time.Sleep(4 * time.Second)
		long(true)
		w.begin(hosted, keyOf("b"))(true)
		time.Sleep(6 * time.Second)
		want("its end", "=6000 a=4000")

		refused := w.begin(hosted, keyOf("a"))
		time.Sleep(time.Second)
		refused(false)
		w.begin(&control.Provider{Name: "main"}, keyOf("a"))(true)
		want("nothing that the model did", "=10000")
		if len(w.models) != 1 {
			t.Errorf("%d providers are measured, want the hosted one", len(w.models))
		}

		late := w.begin(hosted, keyOf("a"))
		time.Sleep(25 * time.Second)
		late(true)
		want("three intervals at once, the first", "a=10000")
		want("the second", "a=10000")
		want("the third", "=5000 a=5000")
	})
}

// TestWorkAddsUp: whatever runs, each interval is split without a rest.
func TestWorkAddsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(3, 4))
		w := newWork()
		var running []func(bool)
		for range 5000 {
			time.Sleep(time.Duration(rnd.Int64N(int64(3 * time.Second))))
			switch n := rnd.IntN(10); {
			case n < 5:
				running = append(running, w.begin(hosted, keyOf(string(rune('a'+rnd.IntN(20))))))
			case n < 9 && len(running) > 0:
				i := rnd.IntN(len(running))
				running[i](rnd.IntN(4) > 0)
				running = slices.Delete(running, i, i+1)
			default:
				millis := 1 + rnd.Int64N(20_000)
				left := millis
				for _, s := range w.split("tiny", millis) {
					if s.Millis <= 0 {
						t.Fatalf("a share of %d ms", s.Millis)
					}
					left -= s.Millis
				}
				if left != 0 {
					t.Fatalf("%d ms: %d are left", millis, left)
				}
			}
		}
	})
}
