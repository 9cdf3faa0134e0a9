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

// Query selects the usage that a report covers and how it is grouped.
type Query struct {
	By     []string          // distinct values of Dimensions(); empty gives a single total
	From   string            // the report starts on the first day of this period; empty means no lower bound
	To     string            // the report ends on the last day of this period; empty means no upper bound
	Now    time.Time         // determines the current day in each tenant's time zone
	Tenant bulkhead.TenantID // restricts the report to one tenant; empty means all tenants
	// AllowedTenants, if not nil, excludes the rows of all other tenants and rows without a tenant.
	// An empty, non-nil list excludes everything.
	AllowedTenants []bulkhead.TenantID
	// Compare adds the owner and the previous period's totals to each row. The previous period is
	// one day, week or month earlier if the report is grouped by that unit; otherwise it is the
	// range of equal length before From.
	Compare bool
	UTC     bool // converts days and hours from the tenant's time zone to UTC, for rows whose hour is known
	// A numeric column, such as cost, to sort by in descending order; empty sorts by the dimension values.
	Sort      string
	MaxGroups int // usage of groups beyond this number is omitted; 0 means no limit
}

// parentDimensions returns the dimensions that are needed to make the named dimension unambiguous.
// For example, two tenants may both have a project called "scoring".
func parentDimensions(name string) []string {
	switch name {
	case "project":
		return []string{"tenant"}
	case "service_account":
		return []string{"tenant", "project"}
	}
	return nil
}

// Report aggregates the usage that q selects. A group with costs in several currencies gets one row
// per currency. If a group has only one currency, its unpriced usage is added to that row. An
// invalid query yields a *bulkhead.Error of kind InvalidRequest.
func (l *Ledger) Report(q Query) ([]Row, error) {
	q, err := q.Normalize()
	if err != nil {
		return nil, err
	}
	view := l.cluster.State().View()
	agg := newAggregator(view, &q)
	if err := l.forEachRow(view, &q, agg.add); err != nil {
		return nil, err
	}
	return agg.sortedRows(), nil
}

// Rows calls fn for each usage row of a tenant, including those of archived days. fn must not retain the row.
func (l *Ledger) Rows(tenant bulkhead.TenantID, fn func(r *state.UsageRow)) error {
	q := &Query{By: Dimensions(), Tenant: tenant, Now: time.Now()}
	return l.forEachRow(l.cluster.State().View(), q, func(r *state.UsageRow, _ bool) { fn(r) })
}

// forEachRow calls fn for every usage row that q selects, from both the cluster state and the archive files.
// With q.Compare it also passes the rows of the previous period, with isPrevious set and Day shifted into the
// report's period. Archived rows may arrive already summed over dimensions that q ignores.
func (l *Ledger) forEachRow(view *state.View, q *Query, fn func(r *state.UsageRow, isPrevious bool)) error {
	filter := newRowFilter(view, q, fn)

	var row state.UsageRow // reused, because it escapes to the heap
	view.Corrections(q.Tenant, func(c *state.Correction) {
		row = c.Row()
		filter.visit(&row)
	})
	visitOpenRow := func(r state.UsageRow) bool {
		row = r
		filter.visit(&row)
		return true
	}
	if q.Tenant == "" {
		view.Usage(visitOpenRow)
	} else {
		view.UsageOf(q.Tenant, visitOpenRow)
	}

	needed := append([]string{"tenant", "day"}, q.By...)
	if q.Compare || q.UTC {
		needed = append(needed, "hour")
	}
	files := view.UsageArchives(q.Tenant)
	for i := range files {
		file := &files[i]
		if !q.allowsTenant(file.Tenant) || !filter.utcRange.mayOverlap(file) {
			continue
		}
		err := l.Archive.Rows(file, needed, filter.visit)
		if apiErr, ok := errors.AsType[*bulkhead.Error](err); ok && apiErr.Code == bulkhead.CodeUsageNotAvailable {
			// The archive file may have been lost from all nodes. The cluster state still has its totals, so use
			// those.
			for _, r := range view.ArchivedTotals(file) {
				filter.visit(&r)
			}
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (q *Query) allowsTenant(tenant bulkhead.TenantID) bool {
	return q.AllowedTenants == nil || slices.Contains(q.AllowedTenants, tenant)
}

// rowFilter passes the usage rows that a query selects to a callback. It evaluates the query's
// period in the time zone of each row's tenant.
type rowFilter struct {
	view              *state.View
	query             *Query
	emit              func(r *state.UsageRow, isPrevious bool)
	utcRange          dateRange
	zoneNamesByTenant map[string]string        // time zone name by tenant
	calendarsByZone   map[string]*zoneCalendar // by time zone name
}

// zoneCalendar caches the date calculations that are common to all tenants of a time zone.
type zoneCalendar struct {
	days                     dateRange
	zone                     *time.Location
	reportDayByComparisonDay map[string]string // caches the day of the report that each day of the comparison period maps to
}

// newRowFilter returns a filter for q, which must be normalized.
func newRowFilter(view *state.View, q *Query, emit func(*state.UsageRow, bool)) *rowFilter {
	utcRange, _ := q.dateRange(time.UTC) // Normalize has validated the period.
	return &rowFilter{
		view: view, query: q, emit: emit, utcRange: utcRange,
		zoneNamesByTenant: zoneNames(view, q.Tenant), calendarsByZone: map[string]*zoneCalendar{},
	}
}

func (f *rowFilter) calendarFor(tenant string) *zoneCalendar {
	zoneName := f.zoneNamesByTenant[tenant]
	if c := f.calendarsByZone[zoneName]; c != nil {
		return c
	}
	c := &zoneCalendar{days: f.utcRange, zone: TimeZone(f.view, bulkhead.TenantID(tenant)), reportDayByComparisonDay: map[string]string{}}
	if !f.query.UTC {
		c.days, _ = f.query.dateRange(c.zone)
	}
	f.calendarsByZone[zoneName] = c
	return c
}

// visit emits r if it is in the report's period, and again if it is in the comparison period. It may
// change the day and hour of r.
func (f *rowFilter) visit(r *state.UsageRow) {
	if !f.query.allowsTenant(bulkhead.TenantID(r.Tenant)) {
		return
	}
	c := f.calendarFor(r.Tenant)
	if f.query.UTC && r.Hour != "" && c.zone != time.UTC {
		if t, err := time.ParseInLocation("2006-01-02T15", hourOf(r), c.zone); err == nil {
			r.Day, r.Hour, _ = strings.Cut(t.UTC().Format("2006-01-02T15"), "T")
		}
	}
	if c.days.contains(r.Day) {
		f.emit(r, false)
	}
	if !f.query.Compare {
		return
	}

	if c.reportDayByComparisonDay[r.Day] == "" {
		c.reportDayByComparisonDay[r.Day] = c.days.comparisonOffset.addTo(r.Day)
	}
	r.Day = c.reportDayByComparisonDay[r.Day]
	isLaterToday := r.Day == c.days.today && r.Hour > c.days.currentHour
	if c.days.contains(r.Day) && !isLaterToday {
		f.emit(r, true)
	}
}

// zoneNames returns the time zone name of every tenant that has one. If only names a tenant, it
// returns an empty map, because all rows then share one time zone.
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

// mayOverlap reports whether an archive file may contain rows in the range or its comparison period.
// The range is in UTC, so the check allows for tenants whose date differs by a day.
func (s *dateRange) mayOverlap(c *command.ArchiveUsage) bool {
	last := c.Last
	if s.comparisonOffset != (dateOffset{}) {
		last = s.comparisonOffset.addTo(last)
	}
	return c.Moved && (s.firstDay == "" || last >= dateOffset{days: -1}.addTo(s.firstDay)) && (s.lastDay == "" || c.First <= s.lastDay)
}

// newRow returns a report row with the given dimension values and zero totals.
func (q *Query) newRow(values []string) *Row {
	r := &Row{By: q.By, Values: values}
	if q.Compare {
		r.Previous = new(receipt.Totals)
	}
	return r
}

// Columns returns the column names of the report's rows.
func (q *Query) Columns() []string { return q.newRow(nil).Columns() }

// Normalize validates q and returns it with the parent dimensions added to By, such as "tenant" for
// "project". It returns the same error as Report for an invalid query.
func (q Query) Normalize() (Query, error) {
	var by []string
	for i, want := range q.By {
		if !slices.Contains(Dimensions(), want) || slices.Contains(q.By[:i], want) {
			return q, invalidQueryError("by",
				fmt.Sprintf("%q is unknown or repeated; use any of %s", want, strings.Join(Dimensions(), ", ")))
		}
		for _, parent := range parentDimensions(want) {
			if !slices.Contains(q.By, parent) && !slices.Contains(by, parent) {
				by = append(by, parent)
			}
		}
		by = append(by, want)
	}
	if q.Tenant != "" && !bulkhead.ValidName(string(q.Tenant)) {
		return q, invalidQueryError("tenant", "is not a valid name")
	}
	q.By = by
	if columns := q.Columns(); q.Sort != "" && !slices.Contains(columns, q.Sort) {
		return q, invalidQueryError("sort", fmt.Sprintf("%q is not a column; use one of %s", q.Sort, strings.Join(columns, ", ")))
	}
	_, err := q.dateRange(time.UTC)
	return q, err
}

func invalidQueryError(param, text string) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeInvalidQuery, param+": "+text).WithParam(param)
}

// Sum aggregates the given usage rows like Report, grouped by the dimensions in by.
func Sum(rows []state.UsageRow, by []string) ([]Row, error) {
	q, err := Query{By: by}.Normalize()
	if err != nil {
		return nil, err
	}
	agg := newAggregator(nil, &q)
	for i := range rows {
		agg.add(&rows[i], false)
	}
	return agg.sortedRows(), nil
}

// aggregator sums usage rows by group and currency.
type aggregator struct {
	view                *state.View
	query               *Query
	dimensionExtractors []func(*state.UsageRow) string // one function per dimension of the query
	groupIndexByKey     map[string]int                 // maps the NUL-terminated dimension values to an index into groups
	groups              [][]*Row                       // each group has one row per currency, sorted by currency

	// scratchValues and scratchKey are scratch buffers for add.
	scratchValues []string
	scratchKey    []byte
}

func newAggregator(view *state.View, q *Query) *aggregator {
	agg := &aggregator{view: view, query: q, groupIndexByKey: map[string]int{}}
	for _, by := range q.By {
		agg.dimensionExtractors = append(agg.dimensionExtractors, dimensions[slices.Index(Dimensions(), by)].value)
	}
	return agg
}

func (agg *aggregator) add(r *state.UsageRow, isPrevious bool) {
	agg.scratchValues, agg.scratchKey = agg.scratchValues[:0], agg.scratchKey[:0]
	for i, extract := range agg.dimensionExtractors {
		agg.scratchValues = append(agg.scratchValues, extract(r))
		agg.scratchKey = append(append(agg.scratchKey, agg.scratchValues[i]...), 0)
	}
	g, ok := agg.groupIndexByKey[string(agg.scratchKey)]
	if !ok {
		g = len(agg.groups)
		if agg.query.MaxGroups > 0 && g == agg.query.MaxGroups {
			return
		}
		agg.groupIndexByKey[string(agg.scratchKey)] = g
		agg.groups = append(agg.groups, nil)
	}

	at, ok := slices.BinarySearchFunc(agg.groups[g], r.Currency, func(sum *Row, currency string) int {
		return cmp.Compare(sum.Currency, currency)
	})
	if !ok {
		sum := agg.query.newRow(slices.Clone(agg.scratchValues))
		sum.Currency = r.Currency
		if agg.query.Compare {
			sum.Owner = ownerOf(agg.view, agg.query.By, r)
		}
		agg.groups[g] = slices.Insert(agg.groups[g], at, sum)
	}
	sum := agg.groups[g][at]
	if isPrevious {
		sum.Previous.Add(&r.Totals)
	} else {
		sum.Add(&r.Totals)
	}
}

// ownerOf returns the owner of the row's API key, service account or tenant, whichever is the most
// specific dimension in by. It returns "" if by has none of them.
func ownerOf(v *state.View, by []string, r *state.UsageRow) string {
	switch {
	case slices.Contains(by, "key"):
		k, _ := v.Key(bulkhead.KeyID(r.Key))
		return k.Owner
	case slices.Contains(by, "service_account"):
		ref := manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: bulkhead.TenantID(r.Tenant), Project: r.Project, Name: r.Account}
		o, _, _ := v.Object(ref)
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

// sortedRows returns the sums in the query's order.
func (agg *aggregator) sortedRows() []Row {
	sums := make([]*Row, 0, len(agg.groups))
	for _, g := range agg.groups {
		if len(g) == 2 && g[0].Currency == "" { // Merge unpriced usage into the group's only currency.
			g[1].merge(g[0])
			g = g[1:]
		}
		sums = append(sums, g...)
	}
	columns := agg.query.newRow(nil).measures()
	by := slices.IndexFunc(columns, func(c measure) bool { return c.name == agg.query.Sort })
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
