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
	monthForm = "2006-01"
	saltSize  = 32 // size of an archive file's salt in bytes

	// maxArchivedTotals limits the totals that archiving a month or erasing a tenant leaves in the
	// state, because a compromised worker can invent model names.
	maxSettled = 256

	keepShared = 12 // number of months whose shared costs are kept; longer than any statement takes
)

// UsageArchives returns a tenant's usage archive files: first the pending file, if any, whose Moved
// is false, and then the current file of each month in order. If tenant is empty, it returns the
// files of all tenants, grouped by tenant.
func (v *View) UsageArchives(tenant bulkhead.TenantID) []command.ArchiveUsage {
	return values(v.closings, ofTenant(tenant))
}

// ArchivedTotals returns the totals that the state keeps for the rows in a month's archive file.
// They have no project, key or client model, and are dated on the first day of the month.
func (v *View) ArchivedTotals(c *command.ArchiveUsage) []UsageRow {
	var out []UsageRow
	v.settled.prefix(string(c.Tenant)+"\x00", func(key string, p packed) bool {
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
	if c, ok := v.closings.get(closingKey(tenant, until[:len(monthForm)])); ok {
		sum.Write([]byte(c.File))
	}
	v.usage.prefix(string(tenant)+"\x00", func(key string, p packed) bool {
		if r := new(UsageRow).unpack(key, p); r.Day <= until {
			buf = appendRow(buf[:0], r)
			sum.Write(buf)
			fn(r)
		}
		return true
	})
	return sum.Sum(nil)
}

// archiveUsage handles both proposals of command.ArchiveUsage. The first registers the tenant's
// pending file and marks the rows in it. The second makes that file current and deletes the marked
// rows. Their totals by cost center and provider stay in the state, because only those remain after
// an erasure.
func (t *tx) closeUsage(cmd *command.ArchiveUsage) error {
	if err := checkClosing(cmd); err != nil {
		return err
	}
	key, nextKey := closingKey(cmd.Tenant, cmd.Month), closingKey(cmd.Tenant, nextFile)
	current, hasCurrent := t.closings.get(key)
	pending, hasPending := t.closings.get(nextKey)

	alreadyArchived := hasCurrent && (current.Final || current.Until > cmd.Until)
	notRegistered := cmd.Moved && (!hasPending || pending.File != cmd.File)
	superseded := hasPending && pending.Until > cmd.Until
	if alreadyArchived || notRegistered || superseded {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The month has already been archived, or with a different file.")
	}

	if cmd.Moved {
		t.deleteArchivedRows(cmd)
		t.closings = t.closings.del(nextKey).put(key, cmd)
		return nil
	}

	var rows []*UsageRow
	digest := t.UsageUntil(cmd.Tenant, cmd.Until, func(r *UsageRow) { rows = append(rows, r) })
	onlyAddsStatement := hasCurrent && cmd.Final
	if !bytes.Equal(digest, cmd.Digest) || (len(rows) == 0 && !onlyAddsStatement) {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The tenant's usage up to this day does not match the file.")
	}
	t.markArchivedRows(rows)
	t.closings = t.closings.put(nextKey, cmd)
	return nil
}

// markArchivedRows marks the rows as contained in the tenant's pending archive file. Usage that is
// committed later then goes into new rows.
func (t *tx) markArchivedRows(rows []*UsageRow) {
	for _, r := range rows {
		if r.ArchiveMark != "" {
			continue
		}
		t.usage = t.usage.del(r.key())
		r.ArchiveMark = nextFile
		if marked := t.booked(tree[*UsageRow]{}, r); marked != nil { // marked for an earlier file that was lost
			r.Add(&marked.Totals)
		}
		t.usage = t.usage.put(r.key(), r.pack())
	}
}

// deleteArchivedRows replaces the tenant's marked rows with their monthly totals.
func (t *tx) deleteArchivedRows(cmd *command.ArchiveUsage) {
	room := maxSettled - len(t.ArchivedTotals(cmd))
	t.UsageOf(cmd.Tenant, func(r UsageRow) bool {
		if r.ArchiveMark != "" {
			t.usage = t.usage.del(r.key())
			t.addSettled(&r, cmd.Month, &room)
		}
		return true
	})
}

// addToArchivedTotals adds r to the month's totals, which have no project, key or client model.
// *room is the number of totals that may still be created. Once it is used up, r is added to the
// total of the provider OtherName.
func (t *tx) addSettled(r *UsageRow, month string, room *int) {
	bare := &UsageRow{Tenant: r.Tenant, CostCenter: r.CostCenter, Hosting: r.Hosting, Dimensions: receipt.Dimensions{
		Day: month + "-01", Currency: r.Currency, Profile: r.Profile, Provider: r.Provider, UpstreamModel: r.UpstreamModel,
	}}
	if _, known := t.settled.get(bare.key()); !known {
		*room--
		if *room < 0 {
			bare.Dimensions, bare.Hosting = receipt.Dimensions{Day: bare.Day, Currency: r.Currency, Provider: OtherName}, ""
		}
	}
	if old, ok := t.settled.get(bare.key()); ok {
		bare = new(UsageRow).unpack(bare.key(), old)
	}
	bare.Add(&r.Totals)
	t.settled = t.settled.put(bare.key(), bare.pack())
}

// SharedCosts returns the tenants' shares of the platform's costs for a month (YYYY-MM). It reports
// false if they have not been recorded or are no longer retained.
func (v *View) SharedCosts(month string) (*command.ShareCosts, bool) { return v.shared.get(month) }

func (t *tx) shareCosts(cmd *command.ShareCosts) error {
	month, err := sharedKey(nil, cmd)
	if err != nil {
		return err
	}
	if _, ok := t.shared.get(month); ok {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The month's costs were shared already.")
	}
	t.shared = t.shared.put(month, cmd)
	if t.shared.len() > keepShared {
		t.shared = t.shared.del(t.shared.first())
	}
	return nil
}

// sharedCostsKey validates the month of c and returns it as the tree key.
func sharedKey(_ *View, c *command.ShareCosts) (string, error) {
	if _, err := time.Parse(monthForm, c.Month); err != nil {
		return "", invalid("month", "The month must have the form YYYY-MM.")
	}
	return c.Month, nil
}

// anonymizeUsage replaces all usage of an erased tenant with monthly totals. It also removes the
// tenant's archive files from the state, together with the salts that are needed to decrypt them.
func (t *tx) forgetUsage(tenant bulkhead.TenantID) {
	prefix, room := string(tenant)+"\x00", maxSettled
	t.usage.prefix(prefix, func(key string, p packed) bool {
		r := new(UsageRow).unpack(key, p)
		t.usage = t.usage.del(key)
		t.addSettled(r, r.Day[:len(monthForm)], &room)
		return true
	})
	t.settled.prefix(prefix, func(key string, p packed) bool {
		t.settled, t.usage = t.settled.del(key), t.usage.put(key, p)
		return true
	})
	t.closings = t.closings.delPrefix(prefix)
	t.archived = t.archived.delPrefix(prefix)
}

// detachUsage moves the usage of a deleted tenant to "(NAME)", which is not a valid tenant name, so
// that a new tenant with the same name does not inherit it.
func (t *tx) partUsage(tenant bulkhead.TenantID) {
	t.usage.prefix(string(tenant)+"\x00", func(key string, p packed) bool {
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

func checkClosing(c *command.ArchiveUsage) error {
	_, err := time.Parse(monthForm, c.Month)
	switch {
	case !bulkhead.ValidName(string(c.Tenant)):
		return invalid("tenant", "The tenant name is not valid.")
	case err != nil || len(c.Until) != len(time.DateOnly) || !strings.HasPrefix(c.Until, c.Month+"-"):
		return invalid("until", "The day must have the form YYYY-MM-DD and lie in the given month.")
	case !validSum(c.File) || len(c.Digest) != sha256.Size || c.Size < 1:
		return invalid("file", "A file must have a SHA-256 digest as its name and must not be empty.")
	case len(c.Salt) != saltSize || len(c.First) != len(time.DateOnly) || len(c.Last) != len(time.DateOnly):
		return invalid("salt", "The file must have a salt, a first day and a last day.")
	}
	return nil
}

// validSum reports whether s is a SHA-256 in lower-case hex.
func validSum(s string) bool {
	return len(s) == 2*sha256.Size && strings.Trim(s, "0123456789abcdef") == ""
}

// usageArchiveRecordKey validates a usage archive from a snapshot and returns its tree key.
func closingOf(_ *View, c *command.ArchiveUsage) (string, error) {
	month := c.Month
	if !c.Moved {
		month = nextFile
	}
	return closingKey(c.Tenant, month), checkClosing(c)
}

// pendingArchive replaces the month in the tree key of a tenant's pending archive file. It is also
// the UsageRow.ArchiveMark of the rows in that file.
const nextFile = "+"

// usageArchiveKey returns the tree key of a month's archive file. Files are sorted by tenant and
// month.
func closingKey(tenant bulkhead.TenantID, month string) string {
	return string(tenant) + "\x00" + month
}
