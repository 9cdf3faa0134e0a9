package ledger

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Query says what a report covers and by which names it is split.
type Query struct {
	By     []string          // any of Names(), each once; empty = one total
	From   string            // a period, from its first day on; empty = since ever
	To     string            // a period, to its last day; empty = until now
	Now    time.Time         // what today is, in each tenant's time zone
	Tenant bulkhead.TenantID // only this one; empty = all
	// AllowedTenants leaves out every other tenant, and the rows of none; nil = all. An
	// empty list leaves out everything.
	AllowedTenants []bulkhead.TenantID
	// Compare adds to each row who answers for it, and its cost before: one day, week or
	// month earlier if the report is split by them, else in as many days before From.
	Compare   bool
	UTC       bool   // days and hours are those of UTC, not the tenant's, as far as hours are known
	Sort      string // a figure, the largest first; empty = the order of the names' values
	MaxGroups int    // groups of rows with equal names; the usage of others is left out; 0 = all
}

// owners are the names without which another is ambiguous: two teams may both have a
// project `scoring`.
func owners(name string) []string {
	switch name {
	case "project":
		return []string{"tenant"}
	case "service_account":
		return []string{"tenant", "project"}
	}
	return nil
}

// Report folds the ledger's rows, in the order of the chosen names' values. A
// row without a price, where its neighbours have one, counts into their
// currency; amounts of several currencies stand in several rows. Errors are
// *bulkhead.Error of kind InvalidRequest.
func (l *Ledger) Report(q Query) ([]Row, error) {
	q, err := q.Normalize()
	if err != nil {
		return nil, err
	}
	view := l.cluster.State().View()
	f := newFold(view, &q)
	if err := l.each(view, &q, f.add); err != nil {
		return nil, err
	}
	return f.rows(), nil
}

// Rows calls fn for all usage rows of a tenant, of open and closed days; it must not keep them.
func (l *Ledger) Rows(tenant bulkhead.TenantID, fn func(r *state.UsageRow)) error {
	q := &Query{By: Dimensions(), Tenant: tenant, Now: time.Now()}
	return l.each(l.cluster.State().View(), q, func(r *state.UsageRow, _ bool) { fn(r) })
}

// each calls fn for every row that q asks for, of open and closed days, and, if it compares,
// for the rows before, with the day that they are compared with. Rows of closed days may be added up
// as far as q does not tell them apart.
func (l *Ledger) each(view *state.View, q *Query, fn func(r *state.UsageRow, before bool)) error {
	// calendar is what the tenants of one time zone share.
	type calendar struct {
		span
		zone  *time.Location
		later map[string]string // by day
	}
	all, _ := q.span(time.UTC)                                            // was checked
	zones, calendars := zoneNames(view, q.Tenant), map[string]*calendar{} // calendars are by the name of the zone
	each := func(r *state.UsageRow) bool {
		if q.AllowedTenants != nil && !slices.Contains(q.AllowedTenants, bulkhead.TenantID(r.Tenant)) {
			return true
		}
		s := calendars[zones[r.Tenant]]
		if s == nil {
			s = &calendar{span: all, zone: TimeZone(view, bulkhead.TenantID(r.Tenant)), later: map[string]string{}}
			if calendars[zones[r.Tenant]] = s; !q.UTC {
				s.span, _ = q.span(s.zone)
			}
		}
		zone, later := s.zone, s.later
		if q.UTC && r.Hour != "" && zone != time.UTC {
			if t, err := time.ParseInLocation("2006-01-02T15", hourOf(r), zone); err == nil {
				r.Day, r.Hour, _ = strings.Cut(t.UTC().Format("2006-01-02T15"), "T")
			}
		}
		if s.has(r.Day) {
			fn(r, false)
		}
		if q.Compare {
			if later[r.Day] == "" {
				later[r.Day] = s.step.after(r.Day)
			}
			if r.Day = later[r.Day]; s.has(r.Day) && (r.Day != s.today || r.Hour <= s.hour) {
				fn(r, true)
			}
		}
		return true
	}
	var row state.UsageRow // one for all, since it escapes to the heap
	view.Corrections(q.Tenant, func(c *state.Correction) { row = c.Row(); each(&row) })
	if q.Tenant == "" {
		view.Usage(func(r state.UsageRow) bool { row = r; return each(&row) })
	} else {
		view.UsageOf(q.Tenant, func(r state.UsageRow) bool { row = r; return each(&row) })
	}
	closings := view.UsageArchives(q.Tenant)
	needed := append([]string{"tenant", "day"}, q.By...)
	if q.Compare || q.UTC {
		needed = append(needed, "hour")
	}
	for i := range closings {
		c := &closings[i]
		if q.AllowedTenants != nil && !slices.Contains(q.AllowedTenants, c.Tenant) || !all.needs(c) {
			continue
		}
		err := l.Archive.Rows(c, needed, func(r *state.UsageRow) { each(r) })
		if missing := new(bulkhead.Error); errors.As(err, &missing) && missing.Code == bulkhead.CodeUsageNotAvailable {
			for _, r := range view.ArchivedTotals(c) { // after a disaster its file may be lost, and the bill must not be
				each(&r)
			}
		} else if err != nil {
			return err
		}
	}
	return nil
}

// zoneNames returns the time zones of the tenants that have one, in one pass. It returns none if
// only names a tenant, since all its rows have the same.
func zoneNames(view *state.View, only bulkhead.TenantID) map[string]string {
	zones := map[string]string{}
	if only == "" {
		view.RangeTenantSpecs(func(id bulkhead.TenantID, spec *manifest.Tenant) {
			if spec.TimeZone != "" {
				zones[string(id)] = spec.TimeZone
			}
		})
	}
	return zones
}

// needs reports whether a file may have rows of s, which is that of UTC: other time zones may be a
// day before or behind it.
func (s *span) needs(c *command.ArchiveUsage) bool {
	last := c.Last
	if s.step != (step{}) {
		last = s.step.after(last)
	}
	return c.Moved && (s.first == "" || last >= step{days: -1}.after(s.first)) && (s.last == "" || c.First <= s.last)
}

// row returns an empty row of the report.
func (q *Query) row(values []string) *Row {
	r := &Row{By: q.By, Values: values}
	if q.Compare {
		r.Previous = new(receipt.Totals)
	}
	return r
}

// Columns are those of the report's rows.
func (q *Query) Columns() []string { return q.row(nil).Columns() }

// Normalize returns q with the names that its own need beside them: those of a project's team.
// Errors are as of Report.
func (q Query) Normalize() (Query, error) {
	var by []string
	for i, want := range q.By {
		if !slices.Contains(Dimensions(), want) || slices.Contains(q.By[:i], want) {
			return q, invalid("by", fmt.Sprintf("%q: want each at most once of %s", want, strings.Join(Dimensions(), ", ")))
		}
		for _, owner := range owners(want) {
			if !slices.Contains(q.By, owner) && !slices.Contains(by, owner) {
				by = append(by, owner)
			}
		}
		by = append(by, want)
	}
	if q.Tenant != "" && !bulkhead.ValidName(string(q.Tenant)) {
		return q, invalid("tenant", "is not a name")
	}
	q.By = by
	if columns := q.Columns(); q.Sort != "" && !slices.Contains(columns, q.Sort) {
		return q, invalid("sort", fmt.Sprintf("%q: want one of %s", q.Sort, strings.Join(columns, ", ")))
	}
	_, err := q.span(time.UTC)
	return q, err
}

func invalid(param, text string) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeInvalidQuery, param+": "+text).WithParam(param)
}

// Sum folds usage rows like Report, split by the names in by.
func Sum(rows []state.UsageRow, by []string) ([]Row, error) {
	q, err := Query{By: by}.Normalize()
	if err != nil {
		return nil, err
	}
	f := newFold(nil, &q)
	for i := range rows {
		f.add(&rows[i], false)
	}
	return f.rows(), nil
}

// fold sums usage rows by group and currency.
type fold struct {
	view   *state.View
	query  *Query
	of     []func(*state.UsageRow) string // the values of the query's names
	index  map[string]int                 // of groups, by these values, each with a NUL behind it, which none has
	groups [][]*Row                       // each has a row for every currency, sorted by it

	values []string // of the row that is added
	key    []byte
}

func newFold(view *state.View, q *Query) *fold {
	f := &fold{view: view, query: q, index: map[string]int{}}
	for _, by := range q.By {
		f.of = append(f.of, names[slices.Index(Dimensions(), by)].value)
	}
	return f
}

func (f *fold) add(r *state.UsageRow, before bool) {
	f.values, f.key = f.values[:0], f.key[:0]
	for i, of := range f.of {
		f.values = append(f.values, of(r))
		f.key = append(append(f.key, f.values[i]...), 0)
	}
	g, ok := f.index[string(f.key)]
	if !ok {
		if g = len(f.groups); f.query.MaxGroups > 0 && g == f.query.MaxGroups {
			return
		}
		f.index[string(f.key)], f.groups = g, append(f.groups, nil)
	}
	at, ok := slices.BinarySearchFunc(f.groups[g], r.Currency, func(sum *Row, currency string) int { return cmp.Compare(sum.Currency, currency) })
	if !ok {
		sum := f.query.row(slices.Clone(f.values))
		if sum.Currency = r.Currency; f.query.Compare {
			sum.Owner = ownerOf(f.view, f.query.By, r)
		}
		f.groups[g] = slices.Insert(f.groups[g], at, sum)
	}
	if sum := f.groups[g][at]; before {
		sum.Previous.Add(&r.Totals)
	} else {
		sum.Add(&r.Totals)
	}
}

// ownerOf returns who answers for what a row is about, as far as the names tell: a key, a
// service account or a tenant.
func ownerOf(v *state.View, by []string, r *state.UsageRow) string {
	switch {
	case slices.Contains(by, "key"):
		k, _ := v.Key(bulkhead.KeyID(r.Key))
		return k.Owner
	case slices.Contains(by, "service_account"):
		o, _, _ := v.Object(manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: bulkhead.TenantID(r.Tenant), Project: r.Project, Name: r.Account})
		if a, ok := o.Spec.(*manifest.ServiceAccount); ok {
			return a.Owner
		}
	case slices.Contains(by, "tenant"):
		if o, _, ok := v.Object(manifest.Ref{Kind: manifest.KindTenant, Name: r.Tenant}); ok {
			return o.Spec.(*manifest.Tenant).Owner
		}
	}
	return ""
}

// rows returns the sums in the query's order.
func (f *fold) rows() []Row {
	sums := make([]*Row, 0, len(f.groups))
	for _, g := range f.groups {
		if len(g) == 2 && g[0].Currency == "" { // what has no price counts into the only currency
			g[1].add(g[0])
			g = g[1:]
		}
		sums = append(sums, g...)
	}
	columns := f.query.row(nil).columns()
	by := slices.IndexFunc(columns, func(c figure) bool { return c.name == f.query.Sort })
	slices.SortFunc(sums, func(a, b *Row) int {
		if by >= 0 {
			if order := columns[by].compare(b, a); order != 0 {
				return order
			}
		}
		return cmp.Or(slices.Compare(a.Values, b.Values), cmp.Compare(a.Currency, b.Currency))
	})
	out := make([]Row, len(sums))
	for i, sum := range sums {
		out[i] = *sum
	}
	return out
}
