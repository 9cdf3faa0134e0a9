package state

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	monthLayout = "2006-01"
	saltSize    = 32 // size of an archive file's salt in bytes

	// maxArchivedSummaryRows is the maximum number of rows of monthly usage totals that archiving a month or
	// erasing a tenant leaves in the state, because a compromised worker can invent model names.
	maxArchivedSummaryRows = 256

	// number of months whose shared costs are kept; longer than it takes to issue any statement
	sharedCostsRetentionMonths = 12
)

// UsageArchives returns a tenant's usage archive files: first the pending file, if any, whose Moved
// is false, and then the current file of each month in order. If tenant is empty, it returns the
// files of all tenants, grouped by tenant.
func (v *View) UsageArchives(tenant bulkhead.TenantID) []command.ArchiveUsage {
	return values(v.usageArchives, tenantPrefix(tenant))
}

// ArchivedTotals returns the totals that the state keeps for the rows in a month's archive file. They are not
// broken down by project, API key or requested model, and are dated on the first day of the month.
func (v *View) ArchivedTotals(c *command.ArchiveUsage) []UsageRow {
	var out []UsageRow
	v.archivedUsageTotals.scanPrefix(string(c.Tenant)+"\x00", func(key string, p packedTotals) bool {
		if r := new(UsageRow).unpack(key, p); strings.HasPrefix(r.Day, c.Month) {
			out = append(out, *r)
		}
		return true
	})
	return out
}

// UsageUntil calls fn for the tenant's usage rows up to and including the day until (YYYY-MM-DD),
// in the order of Usage. It returns the SHA-256 of the name of the month's current archive file
// followed by the encoded rows.
func (v *View) UsageUntil(tenant bulkhead.TenantID, until string, fn func(row *UsageRow)) []byte {
	sum := sha256.New()
	var buf []byte
	if c, ok := v.usageArchives.get(usageArchiveKey(tenant, until[:len(monthLayout)])); ok {
		sum.Write([]byte(c.File))
	}
	v.usage.scanPrefix(string(tenant)+"\x00", func(key string, p packedTotals) bool {
		if r := new(UsageRow).unpack(key, p); r.Day <= until {
			buf = appendRow(buf[:0], r)
			sum.Write(buf)
			fn(r)
		}
		return true
	})
	return sum.Sum(nil)
}

// archiveUsage moves usage rows from the state to an archive file. It runs twice for each file. The first
// command registers the file as pending and marks the rows that it contains. The second makes it the month's
// current file and deletes the marked rows. Their totals by cost center and provider stay in the state,
// because they must outlive an erasure of the tenant, which destroys the files.
func (t *tx) archiveUsage(cmd *command.ArchiveUsage) error {
	if err := checkUsageArchive(cmd); err != nil {
		return err
	}
	key, nextKey := usageArchiveKey(cmd.Tenant, cmd.Month), usageArchiveKey(cmd.Tenant, pendingArchiveMarker)
	current, hasCurrent := t.usageArchives.get(key)
	pending, hasPending := t.usageArchives.get(nextKey)

	alreadyArchived := hasCurrent && (current.Final || current.Until > cmd.Until)
	notRegistered := cmd.Moved && (!hasPending || pending.File != cmd.File)
	superseded := hasPending && pending.Until > cmd.Until
	if alreadyArchived || notRegistered || superseded {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The month has already been archived, or with a different file.")
	}

	if cmd.Moved {
		t.deleteArchivedRows(cmd)
		t.usageArchives = t.usageArchives.del(nextKey).put(key, cmd)
		return nil
	}

	var rows []*UsageRow
	digest := t.UsageUntil(cmd.Tenant, cmd.Until, func(r *UsageRow) { rows = append(rows, r) })
	onlyAddsStatement := hasCurrent && cmd.Final
	if !bytes.Equal(digest, cmd.Digest) || (len(rows) == 0 && !onlyAddsStatement) {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The tenant's usage up to this day does not match the file.")
	}
	t.markRowsPendingArchival(rows)
	t.usageArchives = t.usageArchives.put(nextKey, cmd)
	return nil
}

// markRowsPendingArchival marks the rows as contained in the tenant's pending archive file. Usage that is
// committed later then goes into new rows.
func (t *tx) markRowsPendingArchival(rows []*UsageRow) {
	for _, r := range rows {
		if r.ArchiveMark != "" {
			continue
		}
		t.usage = t.usage.del(r.key())
		r.ArchiveMark = pendingArchiveMarker
		if marked := t.findUsageRow(tree[*UsageRow]{}, r); marked != nil {
			// an earlier archive file, since lost, already contained such a row
			r.Add(&marked.Totals)
		}
		t.usage = t.usage.put(r.key(), r.pack())
	}
}

// deleteArchivedRows deletes the tenant's usage rows that have been copied to an archive file, and keeps only
// their monthly totals.
func (t *tx) deleteArchivedRows(cmd *command.ArchiveUsage) {
	room := maxArchivedSummaryRows - len(t.ArchivedTotals(cmd))
	t.UsageOf(cmd.Tenant, func(r UsageRow) bool {
		if r.ArchiveMark != "" {
			t.usage = t.usage.del(r.key())
			t.addToArchivedTotals(&r, cmd.Month, &room)
		}
		return true
	})
}

// addToArchivedTotals adds the usage row r to the month's totals, which are not broken down by project, API
// key or requested model. *room is the number of totals that may still be created. Once it is used up, r is
// added to a catch-all total whose provider is OtherName.
func (t *tx) addToArchivedTotals(r *UsageRow, month string, room *int) {
	bare := &UsageRow{Tenant: r.Tenant, CostCenter: r.CostCenter, Hosting: r.Hosting, Dimensions: receipt.Dimensions{
		Day: month + "-01", Currency: r.Currency, Profile: r.Profile, Provider: r.Provider, UpstreamModel: r.UpstreamModel,
	}}
	if _, known := t.archivedUsageTotals.get(bare.key()); !known {
		*room--
		if *room < 0 {
			bare.Dimensions, bare.Hosting = receipt.Dimensions{Day: bare.Day, Currency: r.Currency, Provider: OtherName}, ""
		}
	}
	if old, ok := t.archivedUsageTotals.get(bare.key()); ok {
		bare = new(UsageRow).unpack(bare.key(), old)
	}
	bare.Add(&r.Totals)
	t.archivedUsageTotals = t.archivedUsageTotals.put(bare.key(), bare.pack())
}

// SharedCosts returns the tenants' shares of the platform's costs for a month (YYYY-MM). It reports
// false if they have not been recorded or are no longer retained.
func (v *View) SharedCosts(month string) (*command.ShareCosts, bool) { return v.sharedCosts.get(month) }

func (t *tx) shareCosts(cmd *command.ShareCosts) error {
	month, err := sharedCostsKey(nil, cmd)
	if err != nil {
		return err
	}
	if _, ok := t.sharedCosts.get(month); ok {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The month's costs have already been shared.")
	}
	t.sharedCosts = t.sharedCosts.put(month, cmd)
	if t.sharedCosts.len() > sharedCostsRetentionMonths {
		t.sharedCosts = t.sharedCosts.del(t.sharedCosts.firstKey())
	}
	return nil
}

// sharedCostsKey validates the month of c and returns it as the tree key.
func sharedCostsKey(_ *View, c *command.ShareCosts) (string, error) {
	if _, err := time.Parse(monthLayout, c.Month); err != nil {
		return "", invalidCommandError("month", "The month must have the form YYYY-MM.")
	}
	return c.Month, nil
}

// anonymizeUsage replaces all usage of an erased tenant with monthly totals. It also removes the
// tenant's archive files from the state, together with the salts that are needed to decrypt them.
func (t *tx) anonymizeUsage(tenant bulkhead.TenantID) {
	prefix, room := string(tenant)+"\x00", maxArchivedSummaryRows
	t.usage.scanPrefix(prefix, func(key string, p packedTotals) bool {
		r := new(UsageRow).unpack(key, p)
		t.usage = t.usage.del(key)
		t.addToArchivedTotals(r, r.Day[:len(monthLayout)], &room)
		return true
	})
	t.archivedUsageTotals.scanPrefix(prefix, func(key string, p packedTotals) bool {
		t.archivedUsageTotals, t.usage = t.archivedUsageTotals.del(key), t.usage.put(key, p)
		return true
	})
	t.usageArchives = t.usageArchives.delPrefix(prefix)
	t.receiptArchives = t.receiptArchives.delPrefix(prefix)
}

// detachUsageOfDeletedTenant moves the usage of a deleted tenant to "(NAME)", which is not a valid tenant name, so
// that a new tenant with the same name does not inherit it.
func (t *tx) detachUsageOfDeletedTenant(tenant bulkhead.TenantID) {
	t.usage.scanPrefix(string(tenant)+"\x00", func(key string, p packedTotals) bool {
		r := new(UsageRow).unpack(key, p)
		t.usage = t.usage.del(key)
		r.Tenant = "(" + r.Tenant + ")"
		if old, ok := t.usage.get(r.key()); ok { // usage of an even earlier tenant with this name
			r.Add(&new(UsageRow).unpack(r.key(), old).Totals)
		}
		t.usage = t.usage.put(r.key(), r.pack())
		return true
	})
}

func checkUsageArchive(c *command.ArchiveUsage) error {
	_, err := time.Parse(monthLayout, c.Month)
	switch {
	case !bulkhead.ValidName(string(c.Tenant)):
		return invalidCommandError("tenant", "The tenant name is not valid.")
	case err != nil || len(c.Until) != len(time.DateOnly) || !strings.HasPrefix(c.Until, c.Month+"-"):
		return invalidCommandError("until", "The day must have the form YYYY-MM-DD and lie in the given month.")
	case !validChecksum(c.File) || len(c.Digest) != sha256.Size || c.Size < 1:
		return invalidCommandError("file", "A file must have a SHA-256 digest as its name and must not be empty.")
	case len(c.Salt) != saltSize || len(c.First) != len(time.DateOnly) || len(c.Last) != len(time.DateOnly):
		return invalidCommandError("salt", "The file must have a salt, a first day and a last day.")
	}
	return nil
}

// validChecksum reports whether s is a SHA-256 in lower-case hex.
func validChecksum(s string) bool {
	return len(s) == 2*sha256.Size && strings.Trim(s, "0123456789abcdef") == ""
}

// usageArchiveRecordKey validates a usage archive from a snapshot and returns its tree key.
func usageArchiveRecordKey(_ *View, c *command.ArchiveUsage) (string, error) {
	month := c.Month
	if !c.Moved {
		month = pendingArchiveMarker
	}
	return usageArchiveKey(c.Tenant, month), checkUsageArchive(c)
}

// pendingArchiveMarker marks an archive file of usage that is registered but whose rows have not left the
// state yet. It replaces the month in the tree key of that file, and it is the UsageRow.ArchiveMark of those
// rows.
const pendingArchiveMarker = "+"

// usageArchiveKey returns the tree key of a month's archive file. Files are sorted by tenant and
// month.
func usageArchiveKey(tenant bulkhead.TenantID, month string) string {
	return string(tenant) + "\x00" + month
}
