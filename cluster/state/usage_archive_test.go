package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// closeMonth returns the command that names the last file of a month and the rows that it gets.
func closeMonth(m *machine, tenant bulkhead.TenantID, month string) (*command.ArchiveUsage, []UsageRow) {
	c, in := closeDays(m, tenant, month+"-31")
	c.Final = true
	return c, in
}

// closeDays returns the command that names a file with the tenant's usage until a day, and the
// rows that it gets.
func closeDays(m *machine, tenant bulkhead.TenantID, until string) (*command.ArchiveUsage, []UsageRow) {
	var in []UsageRow
	digest := m.st.View().UsageUntil(tenant, until, func(r *UsageRow) { in = append(in, *r) })
	return &command.ArchiveUsage{Tenant: tenant, Month: until[:7], Until: until, Digest: digest, File: strings.Repeat("0a", 32), Size: 7, First: until[:7] + "-01", Last: until, Salt: make([]byte, 32)}, in
}

func moved(c *command.ArchiveUsage) *command.ArchiveUsage {
	done := *c
	done.Moved = true
	return &done
}

func total(rows []UsageRow) (f receipt.Totals) {
	for i := range rows {
		f.Add(&rows[i].Totals)
	}
	return f
}

// TestCloseUsage: rows leave the state once, when the file that has them is named, and no later
// receipt is lost or counted twice.
func TestCloseUsage(t *testing.T) {
	t.Parallel()
	m, w := ledger(t)
	on := func(day string) receipt.Receipt { return w.receipt(func(r *receipt.Receipt) { r.Day = day }) }
	w.book(on("2023-10-31"), on("2023-10-02"), on("2023-11-01"))
	c, in := closeMonth(m, "acme", "2023-10")
	if len(in) != 2 {
		t.Fatalf("October has %+v", in)
	}
	m.refused("usage_changed", moved(c)) // no node was asked to fetch it
	none, _ := closeMonth(m, "acme", "2023-09")
	m.refused("usage_changed", none)
	bare := *c
	bare.Salt = nil // its file could not be read, or not be forgotten
	m.refused("invalid_command", &bare)
	m.must(c)
	w.book(on("2023-10-31"))
	m.refused("usage_changed", c)
	before, _ := closeDays(m, "acme", "2023-10-30")
	m.refused("usage_changed", before) // it would delete rows that it lacks
	c, in = closeMonth(m, "acme", "2023-10")
	if m.must(c); len(in) != 3 { // if the file before was lost: with what came since
		t.Errorf("October has %+v", in)
	}
	w.book(on("2023-10-31")) // stays
	other := moved(c)
	other.File = strings.Repeat("0b", 32)
	m.refused("usage_changed", other)
	m.must(moved(c))
	m.refused("usage_changed", c)
	left := rows(m.st)
	if all := append(slices.Clone(left), in...); len(left) != 2 || total(left).Requests != 2 || total(all).Requests != 5 {
		t.Errorf("left %+v, closed %+v", left, in)
	}
	w.book(on("2023-10-31")) // very late: it is a correction of the next month
	again, _ := closeMonth(m, "acme", "2023-10")
	m.refused("usage_changed", again) // it would forget the file of the closed month
	if _, in := closeMonth(m, "acme", "2023-11"); len(in) != 2 || total(in).Requests != 3 {
		t.Errorf("November has %+v", in)
	}
	if got := m.st.View().UsageArchives("acme"); len(got) != 1 || !got[0].Moved || got[0].Month != "2023-10" {
		t.Errorf("closed: %+v", got)
	}
}

// TestCloseDays: the files of a month follow each other, each with the rows that the state still has;
// the last one needs none.
func TestCloseDays(t *testing.T) {
	t.Parallel()
	m, w := ledger(t)
	w.book(w.receipt(func(r *receipt.Receipt) { r.Day = "2023-11-10" }), w.receipt())
	first, in := closeDays(m, "acme", "2023-11-12")
	m.must(first)
	m.must(moved(first))
	if len(in) != 1 || len(rows(m.st)) != 1 {
		t.Errorf("closed %+v, left %+v", in, rows(m.st))
	}
	m.refused("usage_changed", first) // nothing is left until then
	w.book(w.receipt(func(r *receipt.Receipt) { r.Day = "2023-11-10" }))
	m.refused("usage_changed", first) // the same rows again, but it would forget the file that has the others
	back, _ := closeDays(m, "acme", "2023-11-11")
	m.refused("usage_changed", back)
	next, in := closeDays(m, "acme", "2023-11-14")
	next.File = strings.Repeat("0b", 32)
	m.must(next)
	if files := m.st.View().UsageArchives("acme"); len(in) != 2 || len(files) != 2 || files[0].File != next.File || files[1].File != first.File {
		t.Errorf("while the nodes fetch the next file with %+v, the state names %+v", in, files)
	}
	if again := restored(t, m.st); sumOf(t, again.View()) != sumOf(t, m.st.View()) || len(again.View().UsageArchives("acme")) != 2 {
		t.Error("a snapshot loses files")
	}
	m.must(moved(next))
	last, in := closeMonth(m, "acme", "2023-11")
	m.must(last)
	m.must(moved(last))
	m.refused("usage_changed", last)
	if files := m.st.View().UsageArchives("acme"); len(in) != 0 || len(files) != 1 || !files[0].Final || len(rows(m.st)) != 0 {
		t.Errorf("in the end: %+v", files)
	}
	m.erase("acme")
	if left := rows(m.st); total(left).Requests != 3 {
		t.Errorf("an erasure leaves %+v", left)
	}
}

// TestSettledIsBounded: what a hostile worker has invented does not stay in the state for ever.
func TestSettledIsBounded(t *testing.T) {
	t.Parallel()
	m, w := ledger(t)
	const invented = 2 * maxSettled
	for _, day := range []string{"2023-10-31", "2023-11-01"} {
		var batch []receipt.Receipt
		for i := range invented {
			batch = append(batch, w.receipt(func(r *receipt.Receipt) { r.Day, r.UpstreamModel = day, fmt.Sprint(i) }))
		}
		w.book(batch...)
	}
	c, _ := closeMonth(m, "acme", "2023-10")
	m.must(c)
	m.must(moved(c))
	m.erase("acme")
	if left := rows(m.st); len(left) != 2*(maxSettled+1) || total(left).Requests != 2*invented {
		t.Errorf("%d sums of %d requests", len(left), total(left).Requests)
	}
}

// TestErasureLeavesSums: of closed and open months of an erased tenant only sums stay that name
// neither project, key, service nor model of clients.
func TestErasureLeavesSums(t *testing.T) {
	t.Parallel()
	m, w := ledger(t)
	w.book(w.receipt(func(r *receipt.Receipt) { r.Day = "2023-10-31" }), w.receipt(), w.receipt())
	before := total(rows(m.st))
	c, _ := closeMonth(m, "acme", "2023-10")
	m.must(c)
	m.must(moved(c))
	m.must(dataKey("acme", "w"))
	m.must(beginErasure("acme"))
	e, _ := m.st.View().Erasure("acme")
	m.finish(e)
	left := rows(m.st)
	after := total(left)
	if len(left) != 2 || after.Requests != before.Requests || after.Cost.Cmp(before.Cost) != 0 || after.Usage != before.Usage {
		t.Errorf("left %+v, want the sums of %+v", left, before)
	}
	for _, r := range left {
		if r.Project+r.Env+r.Account+r.Key+r.Model != "" || r.CostCenter != "CC-1" || r.Provider != "main" || !strings.HasSuffix(r.Day, "-01") {
			t.Errorf("%+v", r)
		}
	}
	if got := m.st.View().UsageArchives(""); len(got) != 0 {
		t.Errorf("the salts of its files are still there: %+v", got)
	}
	for n := range int64(3) { // whoever has the name next is not charged
		m.must(team("acme"))
		if _, in := closeMonth(m, "acme", "2023-12"); len(in) != 0 {
			t.Errorf("a new tenant begins with %+v", in)
		}
		wantRequests(t, m.st, func(r UsageRow) string { return r.Tenant }, map[string]int64{"(acme)": before.Requests + n})
		key := fmt.Sprint("k", n+2)
		m.must(testKey("acme", key))
		w := newWorker(m, "acme", key)
		w.book(w.receipt())
		m.erase("acme")
	}
}
