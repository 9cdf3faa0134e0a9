package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// reportRowsOfTenantGlobex returns the rows of several reports that concern the tenant globex.
func reportRowsOfTenantGlobex(t *testing.T, l *Ledger) string {
	var out []string
	for _, q := range []Query{
		{By: Dimensions(), Tenant: "globex"}, {By: []string{"tenant"}},
		{By: []string{"tenant", "month"}, From: "2000-01"}, {By: []string{"cost_center", "tenant"}},
	} {
		rows, err := l.Report(q)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range rows {
			if slices.Contains(r.Values, "globex") {
				text, err := json.Marshal(r)
				if err != nil {
					t.Fatal(err)
				}
				out = append(out, string(text))
			}
		}
	}
	return strings.Join(out, "\n")
}

// A compromised worker signs 10,000 receipts per round with invented keys, projects, models, providers,
// days and currencies, long names and maximal numbers. The replicated state must stay bounded and flag
// the tenant, and another tenant's reports must not change.
func TestCompromisedWorkerCannotBloatClusterStateOrAlterOtherTenantsReports(t *testing.T) {
	if testing.Short() {
		t.Skip("needs 30,000 receipts to reach and stay at the cardinality limit")
	}
	synctest.Test(t, func(t *testing.T) { // In virtual time, the rate limit on usage batches causes no real waiting.
		c := newCluster(t, "acme", "globex")
		l := NewLedger(c)
		good, bad := c.startWorker(t, "globex"), c.startWorker(t, "acme")
		commit := func(w *fakeWorker, edits ...func(*receipt.Receipt)) error {
			before := *w
			_, err := l.Commit(t.Context(), w.tenant, w.signBatch(t, edits...))
			if err != nil {
				*w = before
			}
			return err
		}
		for i := range 30 {
			if err := commit(good, func(r *receipt.Receipt) { r.Day = fmt.Sprintf("2000-01-%02d", i+1) }); err != nil {
				t.Fatal(err)
			}
		}
		size := func() int64 {
			n, err := c.state.View().WriteTo(io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
		before, empty := reportRowsOfTenantGlobex(t, l), size()

		if err := commit(bad, func(r *receipt.Receipt) { r.Project, r.Env = "invented", "prod" }); !errors.Is(err, ErrRejected) {
			t.Errorf("a project without a key: %v", err)
		}
		const rounds, batches, each = 3, 10, 1000
		long := func(text string, i int) string { return fmt.Sprintf("%s-%06d-%s", text, i, strings.Repeat("x", 110)) }
		var sizes []int64
		for round := range rounds {
			for b := range batches {
				edits := make([]func(*receipt.Receipt), each)
				for i := range edits {
					n := (round*batches+b)*each + i
					edits[i] = func(r *receipt.Receipt) {
						r.Key = bulkhead.KeyID(fmt.Sprint("key_", n))
						r.Project = fmt.Sprint("invented-", n)
						r.Env = "prod"
						r.Account = "bot"
						r.Model = long("model", n)
						r.UpstreamModel = long("upstream", n)
						r.Provider = fmt.Sprint("provider-", n)
						r.Day, r.Currency = fmt.Sprintf("%04d-%02d-%02d", 1000+n%9000, 1+n%12, 1+n%28), "AA"+string(rune('A'+n%15))
						r.Usage = bulkhead.Usage{Input: bulkhead.MaxTokens, Output: bulkhead.MaxTokens, CacheWriteHour: bulkhead.MaxTokens}
						r.Cost = math.MaxInt64
					}
				}
				if err := commit(bad, edits...); err != nil {
					t.Fatal(err)
				}
			}
			sizes = append(sizes, size()-empty)
		}
		if last := sizes[rounds-1]; last > 8<<20 || last > sizes[rounds-2]+last/50 {
			t.Errorf("every node keeps %v bytes after as many rounds", sizes)
		}
		t.Logf("%d receipts in each of %d rounds; every node keeps %v bytes", batches*each, rounds, sizes)
		if got := c.state.View().TenantsAtCardinalityLimit(); !slices.Equal(got, []bulkhead.TenantID{"acme"}) {
			t.Errorf("the alarm names %v", got)
		}
		if after := reportRowsOfTenantGlobex(t, l); after != before {
			t.Errorf("the other tenant's report changed from\n%s\nto\n%s", before, after)
		}
		rows, err := l.Report(Query{By: []string{"tenant"}, Tenant: "acme"})
		if err != nil {
			t.Fatal(err)
		}
		var requests int64
		for _, r := range rows {
			requests += r.Requests
			if r.Cost.Cmp(bulkhead.Total{}) <= 0 || r.InputTokens <= 0 {
				t.Errorf("its own numbers have overflowed: %s %s, %d tokens", r.Cost, r.Currency, r.InputTokens)
			}
		}
		if got, err := l.Report(Query{By: []string{"project"}}); err != nil || len(got) == 0 ||
			slices.ContainsFunc(got, func(r Row) bool { return r.Values[1] != "" }) {
			t.Errorf("invented projects are on the bill: %+v, %v", got, err)
		}
		if requests != rounds*batches*each {
			t.Errorf("%d of its requests are on the bill, want %d", requests, rounds*batches*each)
		}
		if err := commit(good, keepDefaultReceipt); err != nil {
			t.Errorf("the other tenant's next request: %v", err)
		}
	})
}
