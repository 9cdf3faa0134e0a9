package console

import (
	"maps"
	"math"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestEveryPageRendersInChromium runs scripts/compat/browser/screens.mjs, which checks every page in Chromium.
func TestEveryPageRendersInChromium(t *testing.T) {
	if os.Getenv("BROWSER_SHOTS") == "" {
		t.Skip("needs Chromium and Node: run make browser")
	}
	f := newFixture(t)
	for tenant, receipts := range f.monthOfUsage() {
		f.recordRequests(receipts...)
		f.logs[tenant] = f.logs[tenant][len(receipts)-9:] // Keep the list of requests short.
	}
	f.withSampleData()

	node := exec.CommandContext(t.Context(), "node", "../../../scripts/compat/browser/screens.mjs", f.url, f.sampleRequestID, f.finalizedBillingMonth)
	node.Stdout, node.Stderr = os.Stdout, os.Stderr
	f.requireNoError(node.Run())
}

// monthOfUsage returns 30 days of receipts by tenant. Costs follow a daily cycle and drop on weekends, so that the
// charts look realistic, and every 13th request fails.
func (f *fixture) monthOfUsage() map[bulkhead.TenantID][]receipt.Receipt {
	teams := slices.Sorted(maps.Keys(f.keysByProject))
	teamWeights := []int64{4, 9, 2, 6, 3, 9, 12}
	failures := []bulkhead.Outcome{"failed", "timed_out", "failed", "cancelled"}

	receipts := map[bulkhead.TenantID][]receipt.Receipt{}
	var n int64
	for at := time.Now().UTC().AddDate(0, 0, -30); at.Before(time.Now()); at = at.Add(257 * time.Second) {
		team := n * n % 53 % 7
		dailyCycle := 1.3 + math.Cos(time.Since(at).Hours()*math.Pi/12-0.6)
		cents := dailyCycle * float64((100+n*37%60)*teamWeights[team]) / float64(5+at.YearDay()*3%4/2)
		if at.Weekday() == time.Saturday || at.Weekday() == time.Sunday {
			cents /= 2
		}

		r := f.successfulRequestUsageRecord(teams[team], at, int64(cents), n)
		if n%13 == 0 {
			r.Outcome = failures[n%4]
			r.Status, r.Code = 502, "upstream_error"
			r.Cost, r.Usage = 0, bulkhead.Usage{}
		}
		receipts[r.Tenant] = append(receipts[r.Tenant], r)
		n++
	}
	return receipts
}
