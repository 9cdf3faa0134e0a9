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
	saltSize  = 32 // of a file, in bytes

	// maxSettled is how many sums a closing or an erasure may add: a worker can invent models.
	maxSettled = 256

	keepShared = 12 // months whose shared costs are kept, longer than any statement takes
)

// UsageArchives lists the files with closed days of a tenant, or of all tenants for "", one tenant after the
// other: first the next file, if there is one, which is not Moved, then those in force, the oldest month first.
func (v *View) UsageArchives(tenant bulkhead.TenantID) []command.ArchiveUsage {
	return values(v.closings, ofTenant(tenant))
}

// ArchivedTotals returns what the state keeps of the rows in a month's file: sums that name neither project, key nor
// the clients' model, as of the month's first day.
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

// UsageUntil calls fn for the tenant's usage rows until a day (YYYY-MM-DD), sorted as by Usage. It
// returns the SHA-256 of their encodings behind the name of the month's file in force.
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

// closeUsage records the tenant's next file and marks the rows that are in it or, in the second step,
// puts the file in force and deletes these rows. Their sums by cost centre and provider stay: they
// are all that is left after an erasure.
func (t *tx) closeUsage(cmd *command.ArchiveUsage) error {
	if err := checkClosing(cmd); err != nil {
		return err
	}
	key, nextKey := closingKey(cmd.Tenant, cmd.Month), closingKey(cmd.Tenant, nextFile)
	old, ok := t.closings.get(key)
	next, named := t.closings.get(nextKey)
	if ok && (old.Final || old.Until > cmd.Until) || cmd.Moved && (!named || next.File != cmd.File) || named && next.Until > cmd.Until {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The month is closed already, or with another file.")
	}
	if cmd.Moved {
		room := maxSettled - len(t.ArchivedTotals(cmd))
		t.UsageOf(cmd.Tenant, func(r UsageRow) bool {
			if r.ArchiveMark != "" {
				t.usage = t.usage.del(r.key())
				t.addSettled(&r, cmd.Month, &room)
			}
			return true
		})
		t.closings = t.closings.del(nextKey).put(key, cmd)
		return nil
	}
	var rows []*UsageRow
	digest := t.UsageUntil(cmd.Tenant, cmd.Until, func(r *UsageRow) { rows = append(rows, r) })
	if !bytes.Equal(digest, cmd.Digest) || len(rows) == 0 && !(ok && cmd.Final) {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The tenant has other usage until this day than the file.")
	}
	for _, r := range rows {
		if r.ArchiveMark != "" {
			continue
		}
		t.usage, r.ArchiveMark = t.usage.del(r.key()), nextFile
		if sum := t.booked(tree[*UsageRow]{}, r); sum != nil { // in a file that was lost
			r.Add(&sum.Totals)
		}
		t.usage = t.usage.put(r.key(), r.pack())
	}
	t.closings = t.closings.put(nextKey, cmd)
	return nil
}

// addSettled adds a row to the sums that name neither project, key nor model. Without room for
// another sum, which it counts down, it adds the row to the one of the provider Other.
func (t *tx) addSettled(r *UsageRow, month string, room *int) {
	bare := &UsageRow{Tenant: r.Tenant, CostCenter: r.CostCenter, Hosting: r.Hosting, Dimensions: receipt.Dimensions{
		Day: month + "-01", Currency: r.Currency, Profile: r.Profile, Provider: r.Provider, UpstreamModel: r.UpstreamModel,
	}}
	if _, known := t.settled.get(bare.key()); !known {
		if *room--; *room < 0 {
			bare.Dimensions, bare.Hosting = receipt.Dimensions{Day: bare.Day, Currency: r.Currency, Provider: OtherName}, ""
		}
	}
	if old, ok := t.settled.get(bare.key()); ok {
		bare = new(UsageRow).unpack(bare.key(), old)
	}
	bare.Add(&r.Totals)
	t.settled = t.settled.put(bare.key(), bare.pack())
}

// SharedCosts returns what tenants pay of the platform's own costs of a month (YYYY-MM). It reports false if that was
// not decided, or is forgotten.
func (v *View) SharedCosts(month string) (*command.ShareCosts, bool) { return v.shared.get(month) }

func (t *tx) shareCosts(cmd *command.ShareCosts) error {
	month, err := sharedKey(nil, cmd)
	if err != nil {
		return err
	}
	if _, ok := t.shared.get(month); ok {
		return bulkhead.NewError(bulkhead.CodeUsageChanged, "The month's costs were shared already.")
	}
	if t.shared = t.shared.put(month, cmd); t.shared.len() > keepShared {
		t.shared = t.shared.del(t.shared.first())
	}
	return nil
}

func sharedKey(_ *View, c *command.ShareCosts) (string, error) {
	if _, err := time.Parse(monthForm, c.Month); err != nil {
		return "", invalid("month", "Want a month as YYYY-MM.")
	}
	return c.Month, nil
}

// forgetUsage replaces all usage of an erased tenant by its settled sums, and forgets its files in
// the archive with their salts.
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
	t.closings.prefix(prefix, func(key string, _ *command.ArchiveUsage) bool { t.closings = t.closings.del(key); return true })
	t.archived.prefix(prefix, func(key string, _ *command.ArchiveReceipts) bool { t.archived = t.archived.del(key); return true })
}

// partUsage moves the usage of a deleted tenant to its name in parentheses, which no tenant can have.
func (t *tx) partUsage(tenant bulkhead.TenantID) {
	t.usage.prefix(string(tenant)+"\x00", func(key string, p packed) bool {
		r := new(UsageRow).unpack(key, p)
		t.usage = t.usage.del(key)
		r.Tenant = "(" + r.Tenant + ")"
		if old, ok := t.usage.get(r.key()); ok { // of a still earlier one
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
		return invalid("tenant", "Not the name of a tenant.")
	case err != nil || len(c.Until) != len(time.DateOnly) || !strings.HasPrefix(c.Until, c.Month+"-"):
		return invalid("until", "Want a day as YYYY-MM-DD, and its month as YYYY-MM.")
	case !validSum(c.File) || len(c.Digest) != sha256.Size || c.Size < 1:
		return invalid("file", "A file is named by its SHA-256.")
	case len(c.Salt) != saltSize || len(c.First) != len(time.DateOnly) || len(c.Last) != len(time.DateOnly):
		return invalid("salt", "The file needs a salt, and its first and last day.")
	}
	return nil
}

// validSum reports whether s is a SHA-256 in lower-case hex.
func validSum(s string) bool {
	return len(s) == 2*sha256.Size && strings.Trim(s, "0123456789abcdef") == ""
}

func closingOf(_ *View, c *command.ArchiveUsage) (string, error) {
	month := c.Month
	if !c.Moved {
		month = nextFile
	}
	return closingKey(c.Tenant, month), checkClosing(c)
}

// nextFile stands for the month in the tree key of a tenant's next file, and marks the rows in it.
const nextFile = "+"

// closingKey returns the tree key of the file in force of a month, sorted by tenant and month.
func closingKey(tenant bulkhead.TenantID, month string) string {
	return string(tenant) + "\x00" + month
}
