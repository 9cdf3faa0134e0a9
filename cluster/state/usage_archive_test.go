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

// archiveMonth returns the command that registers a month's final archive file, and the rows in that file.
func archiveMonth(fx *fixture, tenant bulkhead.TenantID, month string) (*command.ArchiveUsage, []UsageRow) {
	c, in := archiveDays(fx, tenant, month+"-31")
	c.Final = true
	return c, in
}

// archiveDays returns the command that registers an archive file with the tenant's usage through the day
// until, and the rows in that file.
func archiveDays(fx *fixture, tenant bulkhead.TenantID, until string) (*command.ArchiveUsage, []UsageRow) {
	var in []UsageRow
	digest := fx.state.View().UsageUntil(tenant, until, func(r *UsageRow) { in = append(in, *r) })
	month := until[:7]
	return &command.ArchiveUsage{
		Tenant: tenant, Month: month, Until: until, Digest: digest,
		File: strings.Repeat("0a", 32), Size: 7, First: month + "-01", Last: until, Salt: make([]byte, 32),
	}, in
}

// completeArchive returns the command that completes the archiving that c began, which deletes the rows from the state.
func completeArchive(c *command.ArchiveUsage) *command.ArchiveUsage {
	done := *c
	done.Moved = true
	return &done
}

func sumRows(rows []UsageRow) (f receipt.Totals) {
	for i := range rows {
		f.Add(&rows[i].Totals)
	}
	return f
}

// TestArchivingUsageCountsEveryReceiptOnce checks that rows leave the state only when their archive file
// is complete, and that receipts that arrive in the meantime are neither lost nor counted twice.
func TestArchivingUsageCountsEveryReceiptOnce(t *testing.T) {
	t.Parallel()
	fx, w := newBillingFixture(t)
	on := func(day string) receipt.Receipt { return w.nextReceipt(func(r *receipt.Receipt) { r.Day = day }) }
	w.commit(on("2023-10-31"), on("2023-10-02"), on("2023-11-01"))
	c, in := archiveMonth(fx, "acme", "2023-10")
	if len(in) != 2 {
		t.Fatalf("October has %+v", in)
	}
	fx.mustReject("usage_changed", completeArchive(c)) // the file was never registered
	none, _ := archiveMonth(fx, "acme", "2023-09")
	fx.mustReject("usage_changed", none)
	bare := *c
	bare.Salt = nil // the salt is needed to decrypt the file and to erase it
	fx.mustReject("invalid_command", &bare)
	fx.mustApply(c)
	w.commit(on("2023-10-31"))
	fx.mustReject("usage_changed", c)
	before, _ := archiveDays(fx, "acme", "2023-10-30")
	// the file was prepared before the latest usage, so it lacks rows that would be deleted
	fx.mustReject("usage_changed", before)
	c, in = archiveMonth(fx, "acme", "2023-10")
	fx.mustApply(c) // replaces the first file, as if that were lost, and includes the receipt committed since
	if len(in) != 3 {
		t.Errorf("October has %+v", in)
	}
	w.commit(on("2023-10-31")) // stays in the state
	other := completeArchive(c)
	other.File = strings.Repeat("0b", 32)
	fx.mustReject("usage_changed", other)
	fx.mustApply(completeArchive(c))
	fx.mustReject("usage_changed", c)
	left := usageRows(fx.state)
	if all := append(slices.Clone(left), in...); len(left) != 2 || sumRows(left).Requests != 2 || sumRows(all).Requests != 5 {
		t.Errorf("left %+v, closed %+v", left, in)
	}
	w.commit(on("2023-10-31")) // arrives after the month is final, so it is archived with the next month
	again, _ := archiveMonth(fx, "acme", "2023-10")
	fx.mustReject("usage_changed", again) // the month's archive file is final and cannot be replaced
	if _, in := archiveMonth(fx, "acme", "2023-11"); len(in) != 2 || sumRows(in).Requests != 3 {
		t.Errorf("November has %+v", in)
	}
	if got := fx.state.View().UsageArchives("acme"); len(got) != 1 || !got[0].Moved || got[0].Month != "2023-10" {
		t.Errorf("closed: %+v", got)
	}
}

// TestMonthOfUsageCanBeArchivedIncrementally checks that each file of a month takes the rows that are still in
// the state, and that the final file may add no rows.
func TestMonthOfUsageCanBeArchivedIncrementally(t *testing.T) {
	t.Parallel()
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt(func(r *receipt.Receipt) { r.Day = "2023-11-10" }), w.nextReceipt())
	first, in := archiveDays(fx, "acme", "2023-11-12")
	fx.mustApply(first)
	fx.mustApply(completeArchive(first))
	if len(in) != 1 || len(usageRows(fx.state)) != 1 {
		t.Errorf("closed %+v, left %+v", in, usageRows(fx.state))
	}
	fx.mustReject("usage_changed", first) // no rows remain up to that day
	w.commit(w.nextReceipt(func(r *receipt.Receipt) { r.Day = "2023-11-10" }))
	// the new rows equal the archived ones, but repeating the command would discard the file that holds those
	fx.mustReject("usage_changed", first)
	back, _ := archiveDays(fx, "acme", "2023-11-11")
	fx.mustReject("usage_changed", back)
	next, in := archiveDays(fx, "acme", "2023-11-14")
	next.File = strings.Repeat("0b", 32)
	fx.mustApply(next)
	if files := fx.state.View().UsageArchives("acme"); len(in) != 2 || len(files) != 2 || files[0].File != next.File || files[1].File != first.File {
		t.Errorf("while the file with %+v is pending, the archives are %+v", in, files)
	}
	if again := restoredCopy(t, fx.state); checksumOf(t, again.View()) != checksumOf(t, fx.state.View()) || len(again.View().UsageArchives("acme")) != 2 {
		t.Error("a snapshot loses files")
	}
	fx.mustApply(completeArchive(next))
	last, in := archiveMonth(fx, "acme", "2023-11")
	fx.mustApply(last)
	fx.mustApply(completeArchive(last))
	fx.mustReject("usage_changed", last)
	if files := fx.state.View().UsageArchives("acme"); len(in) != 0 || len(files) != 1 || !files[0].Final || len(usageRows(fx.state)) != 0 {
		t.Errorf("in the end: %+v", files)
	}
	fx.erase("acme")
	if left := usageRows(fx.state); sumRows(left).Requests != 3 {
		t.Errorf("an erasure leaves %+v", left)
	}
}

// TestNumberOfSummaryRowsForArchivedUsageIsBounded checks that model names invented by a compromised worker
// do not stay in the state forever.
func TestNumberOfSummaryRowsForArchivedUsageIsBounded(t *testing.T) {
	t.Parallel()
	fx, w := newBillingFixture(t)
	const invented = 2 * maxArchivedSummaryRows
	for _, day := range []string{"2023-10-31", "2023-11-01"} {
		var batch []receipt.Receipt
		for i := range invented {
			batch = append(batch, w.nextReceipt(func(r *receipt.Receipt) { r.Day, r.UpstreamModel = day, fmt.Sprint(i) }))
		}
		w.commit(batch...)
	}
	c, _ := archiveMonth(fx, "acme", "2023-10")
	fx.mustApply(c)
	fx.mustApply(completeArchive(c))
	fx.erase("acme")
	if left := usageRows(fx.state); len(left) != 2*(maxArchivedSummaryRows+1) || sumRows(left).Requests != 2*invented {
		t.Errorf("%d totals with %d requests", len(left), sumRows(left).Requests)
	}
}

// TestErasureLeavesOnlyMonthlyTotals checks that, for both archived and open months, an erased tenant
// leaves only totals without a project, key, service account or requested model.
func TestErasureLeavesOnlyMonthlyTotals(t *testing.T) {
	t.Parallel()
	fx, w := newBillingFixture(t)
	w.commit(w.nextReceipt(func(r *receipt.Receipt) { r.Day = "2023-10-31" }), w.nextReceipt(), w.nextReceipt())
	before := sumRows(usageRows(fx.state))
	c, _ := archiveMonth(fx, "acme", "2023-10")
	fx.mustApply(c)
	fx.mustApply(completeArchive(c))
	fx.mustApply(setDataKey("acme", "w"))
	fx.mustApply(beginErasure("acme"))
	e, _ := fx.state.View().Erasure("acme")
	fx.finishErasure(e)
	left := usageRows(fx.state)
	after := sumRows(left)
	if len(left) != 2 || after.Requests != before.Requests || after.Cost.Cmp(before.Cost) != 0 || after.Usage != before.Usage {
		t.Errorf("left %+v, want the sums of %+v", left, before)
	}
	for _, r := range left {
		anonymous := r.Project+r.Env+r.Account+r.Key+r.Model == ""
		if !anonymous || r.CostCenter != "CC-1" || r.Provider != "main" || !strings.HasSuffix(r.Day, "-01") {
			t.Errorf("%+v", r)
		}
	}
	if got := fx.state.View().UsageArchives(""); len(got) != 0 {
		t.Errorf("the salts of the archive files still exist: %+v", got)
	}
	for n := range int64(3) { // later tenants with the same name are not charged
		fx.mustApply(createTenant("acme"))
		if _, in := archiveMonth(fx, "acme", "2023-12"); len(in) != 0 {
			t.Errorf("a new tenant begins with %+v", in)
		}
		checkRequests(t, fx.state, func(r UsageRow) string { return r.Tenant }, map[string]int64{"(acme)": before.Requests + n})
		key := fmt.Sprint("k", n+2)
		fx.mustApply(createKey("acme", key))
		w := newFakeWorker(fx, "acme", key)
		w.commit(w.nextReceipt())
		fx.erase("acme")
	}
}
