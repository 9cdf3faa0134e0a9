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
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

func TestApportionRoundsEachShareAndKeepsTheTotal(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		weights := make([]uint64, 1+random.IntN(12))
		var sum float64
		for i := range weights {
			weights[i] = random.Uint64N(1 << random.IntN(58))
			sum += float64(weights[i])
		}
		if sum == 0 {
			weights[0], sum = 1, 1
		}
		total := random.Uint64N(1 << random.IntN(45))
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

var hostedModel = &control.Provider{Name: "tiny", Hosted: true}

func payerOf(key string) limits.Scope {
	return limits.Scope{Key: bulkhead.KeyID(key), Project: "p-" + key}
}

// formatShares returns shares as a sorted list of KEY=MILLISECONDS.
func formatShares(shares []accounting.SliceShare) string {
	var out []string
	for _, s := range shares {
		out = append(out, fmt.Sprintf("%s=%d", s.Key, s.Millis))
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func TestGPUTimeIsSplitBetweenKeysByTheirUseOfTheModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		usage := new(gpuUsage)
		want := func(name, shares string) {
			t.Helper()
			if got := formatShares(usage.splitGPUTimeByPayer("tiny", 10_000)); got != shares {
				t.Errorf("%s: %s, want %s", name, got, shares)
			}
		}
		want("no requests ever", "=10000")
		a := usage.begin(hostedModel, payerOf("a"))
		time.Sleep(2 * time.Second)
		b := usage.begin(hostedModel, payerOf("b"))
		time.Sleep(2 * time.Second) // two requests share the GPU, so each is charged one second
		a(true)
		time.Sleep(time.Second)
		b(true)
		time.Sleep(5 * time.Second)
		want("two overlapping requests", "=5000 a=3000 b=2000")
		want("the next interval", "=10000")

		long := usage.begin(hostedModel, payerOf("a"))
		time.Sleep(10 * time.Second)
		want("a request that is still running", "a=10000")
		time.Sleep(4 * time.Second)
		long(true)
		usage.begin(hostedModel, payerOf("b"))(true)
		time.Sleep(6 * time.Second)
		want("the end of that request", "=6000 a=4000")

		refused := usage.begin(hostedModel, payerOf("a"))
		time.Sleep(time.Second)
		refused(false)
		usage.begin(&control.Provider{Name: "main"}, payerOf("a"))(true)
		want("requests that the model did not serve", "=10000")
		if len(usage.usageByProvider) != 1 {
			t.Errorf("%d providers are measured, want only the hosted model", len(usage.usageByProvider))
		}

		late := usage.begin(hostedModel, payerOf("a"))
		time.Sleep(25 * time.Second)
		late(true)
		want("first of three late intervals", "a=10000")
		want("the second", "a=10000")
		want("the third", "=5000 a=5000")
	})
}

func TestGPUTimeSharesAddUpToTheBilledInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(3, 4))
		usage := new(gpuUsage)
		var running []func(bool)
		for range 5000 {
			time.Sleep(time.Duration(random.Int64N(int64(3 * time.Second))))
			switch n := random.IntN(10); {
			case n < 5:
				running = append(running, usage.begin(hostedModel, payerOf(string(rune('a'+random.IntN(20))))))
			case n < 9 && len(running) > 0:
				i := random.IntN(len(running))
				running[i](random.IntN(4) > 0)
				running = slices.Delete(running, i, i+1)
			default:
				millis := 1 + random.Int64N(20_000)
				left := millis
				for _, s := range usage.splitGPUTimeByPayer("tiny", millis) {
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
