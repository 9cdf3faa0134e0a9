package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// UsageRow is the sum of all receipts that have the same dimensions, which are the fields from
// Tenant to ArchiveMark. Amounts in different currencies are in different rows and are never added.
type UsageRow struct {
	Tenant string // "(NAME)" if the tenant was deleted and its name reused
	receipt.Dimensions
	CostCenter string // the paying cost center at the time of the commit
	Tier       string // the tenant's tier at the time of the commit
	// whether the model is self-hosted (HostingOwn) or at a vendor (HostingExternal); empty if the usage has
	// no provider or the provider was deleted before the commit
	Hosting     string
	ArchiveMark string // "+" while the row is being moved to an archive file; later usage goes into another row
	receipt.Totals
}

// The values of UsageRow.Hosting.
const (
	HostingOwn      = manifest.HostingOwn // a hosted model, or a provider for which SelfHosted is true
	HostingExternal = "external"
)

// OtherName replaces the name of a provider that never existed. It is also the model of the rows
// that collect usage beyond a tenant's daily limit of new rows.
const OtherName = "(other)"

// dimensionFields returns pointers to the row's dimensions, in sort order.
func (r *UsageRow) dimensionFields() [16]*string {
	return [...]*string{
		&r.Tenant, &r.Project, &r.Env, &r.Account, &r.Key, &r.Model, &r.Day, &r.Currency,
		&r.Profile, &r.CostCenter, &r.Provider, &r.UpstreamModel, &r.Hosting, &r.Hour, &r.Tier, &r.ArchiveMark,
	}
}

// key returns the tree key of the row, which sorts rows by their dimensions. No dimension contains
// NUL, because receipts with control characters are rejected.
func (r *UsageRow) key() string {
	names := r.dimensionFields()
	var parts [len(names)]string
	for i := range parts {
		parts[i] = *names[i]
	}
	return strings.Join(parts[:], "\x00")
}

// packedTotals holds the encoded totals of a usage row, whose dimensions are in its tree key. Every
// node keeps many rows in memory, so the encoding is compact. It must not be modified.
type packedTotals []byte

// pack encodes the row's totals.
func (r *UsageRow) pack() packedTotals {
	var room [256]byte
	return slices.Clone(appendTotals(room[:0], &r.Totals)) // an exact-size copy
}

// unpack sets r to the usage row whose dimensions are encoded in the tree key and whose totals are encoded in
// p. It returns r.
func (r *UsageRow) unpack(key string, p packedTotals) *UsageRow {
	*r = UsageRow{}
	if err := parseTotals(p, &r.Totals); err != nil {
		panic("internal error: packed usage row: " + err.Error())
	}
	for _, name := range r.dimensionFields() {
		*name, key, _ = strings.Cut(key, "\x00")
	}
	return r
}

// dateOf returns the UTC date, as YYYY-MM-DD, of a Unix time in milliseconds.
func dateOf(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }

// fillUsageDimensionsFromState sets the dimensions of a row that the worker is not trusted with: the cost center,
// tier and hosting. It also caps the day and replaces the name of an unknown provider.
func (t *tx) fillUsageDimensionsFromState(r *UsageRow) {
	r.Day = min(r.Day, dateOf(t.nowMillis+dayMillis)) // some time zones are ahead of UTC
	tenant := bulkhead.TenantID(r.Tenant)
	if o, ok := t.objects.get(refKey(tenantRef(tenant))); ok {
		spec := o.Object.Spec.(*manifest.Tenant)
		r.CostCenter, r.Tier = spec.CostCenter, cmp.Or(spec.Tier, "standard")
	}
	if o, ok := t.objects.get(refKey(manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: r.Project})); ok {
		r.CostCenter = cmp.Or(o.Object.Spec.(*manifest.Project).CostCenter, r.CostCenter)
	}
	known := r.Provider == ""
	for _, ref := range [...]manifest.Ref{
		{Kind: manifest.KindModel, Tenant: tenant, Name: r.Provider}, {Kind: manifest.KindModel, Name: r.Provider},
		{Kind: manifest.KindProvider, Tenant: tenant, Name: r.Provider}, {Kind: manifest.KindProvider, Name: r.Provider},
	} {
		if o, ok := t.objects.get(refKey(ref)); ok {
			r.Hosting = HostingOwn
			if p, ok := o.Object.Spec.(*manifest.Provider); ok && !p.SelfHosted() {
				r.Hosting = HostingExternal
			}
			return
		}
		_, previous := t.deletedObjectGenerations.get(refKey(ref))
		known = known || previous
	}
	if !known {
		r.Provider = OtherName
	}
}
