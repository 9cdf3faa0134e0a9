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

// TestBrowser lets scripts/compat/browser/screens.mjs look at a bank with a month of usage.
func TestBrowser(t *testing.T) {
	if os.Getenv("BROWSER_SHOTS") == "" {
		t.Skip("it needs Chromium and Node: run make browser")
	}
	b := newBank(t)
	teams, logs := slices.Sorted(maps.Keys(b.keys)), map[bulkhead.TenantID][]receipt.Receipt{}
	for n, at := int64(0), time.Now().UTC().AddDate(0, 0, -30); at.Before(time.Now()); n, at = n+1, at.Add(257*time.Second) {
		team := int(n * n % 53 % 7)
		cents := (1.3 + math.Cos(time.Since(at).Hours()*math.Pi/12-0.6)) * float64((100+n*37%60)*[]int64{4, 9, 2, 6, 3, 9, 12}[team]) / float64(5+at.YearDay()*3%4/2)
		if at.Weekday()%6 == 0 {
			cents /= 2
		}
		r := b.served(teams[team], at, int64(cents), n)
		if n%13 == 0 {
			r.Outcome, r.Status, r.Code, r.Cost, r.Usage = []bulkhead.Outcome{"failed", "timed_out", "failed", "cancelled"}[n%4], 502, "upstream_error", 0, bulkhead.Usage{}
		}
		logs[r.Tenant] = append(logs[r.Tenant], r)
	}
	for id, receipts := range logs {
		b.book(receipts...)
		b.logs[id] = b.logs[id][len(receipts)-9:]
	}
	b.furnish()
	node := exec.CommandContext(t.Context(), "node", "../../../scripts/compat/browser/screens.mjs", b.url, b.request, b.month)
	node.Stdout, node.Stderr = os.Stdout, os.Stderr
	b.must(node.Run())
}
