package state

import (
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// UsageRow is the sum of all receipts that agree in the names, from Tenant to Hosting.
// Amounts of different currencies are in different rows and never added.
type UsageRow struct {
	Tenant string // in parentheses if another tenant has the name now
	receipt.Dimensions
	CostCenter  string // who paid when the receipts were booked
	Tier        string // of the tenant then
	Hosting     string // Own or External; "" = no provider, or one that was deleted before the receipts were booked
	ArchiveMark string // "+" = the tenant's next file has the row; later receipts are in another one
	receipt.Totals
}

// The values of UsageRow.Hosting.
const (
	HostingOwn      = manifest.HostingOwn // a hosted model, or a provider for which SelfHosted is true
	HostingExternal = "external"
)

// OtherName is the name of a provider that the state never had, and the model of the row that
// takes the usage beyond maxRows.
const OtherName = "(other)"

// names returns pointers to the row's dimensions, in sort order.
func (r *UsageRow) names() [16]*string {
	return [...]*string{
		&r.Tenant, &r.Project, &r.Env, &r.Account, &r.Key, &r.Model, &r.Day, &r.Currency,
		&r.Profile, &r.CostCenter, &r.Provider, &r.UpstreamModel, &r.Hosting, &r.Hour, &r.Tier, &r.ArchiveMark,
	}
}

// key returns the tree key of the row; rows are sorted by their names. No name contains
// NUL, because receipts with control characters are refused.
func (r *UsageRow) key() string {
	names := r.names()
	var parts [len(names)]string
	for i := range parts {
		parts[i] = *names[i]
	}
	return strings.Join(parts[:], "\x00")
}

// packed holds the figures of a usage row, whose names are its key in the tree. There are
// many rows, and every node has them in memory. It must not be modified.
type packed []byte

func (r *UsageRow) pack() packed {
	var room [256]byte
	return slices.Clone(appendTotals(room[:0], &r.Totals)) // without spare capacity
}

// unpack sets r to the row that is packed under key, and returns r.
func (r *UsageRow) unpack(key string, p packed) *UsageRow {
	*r = UsageRow{}
	if err := parseTotals(p, &r.Totals); err != nil {
		panic("internal error: packed usage row: " + err.Error())
	}
	for _, name := range r.names() {
		*name, key, _ = strings.Cut(key, "\x00")
	}
	return r
}

func dateOf(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }

// place sets the names of a row that the state knows better than the worker.
func (t *tx) place(r *UsageRow) {
	r.Day = min(r.Day, dateOf(t.now+day)) // some time zones are ahead of UTC
	tenant := bulkhead.TenantID(r.Tenant)
	if o, ok := t.objects.get(refKey(tenantRef(tenant))); ok {
		spec := o.Object.Spec.(*manifest.Tenant)
		r.CostCenter, r.Tier = spec.CostCenter, or(spec.Tier, "standard")
	}
	if o, ok := t.objects.get(refKey(manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: r.Project})); ok {
		r.CostCenter = or(o.Object.Spec.(*manifest.Project).CostCenter, r.CostCenter)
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
		_, was := t.retired.get(refKey(ref))
		known = known || was
	}
	if !known {
		r.Provider = OtherName
	}
}
