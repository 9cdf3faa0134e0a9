package ledger

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Row is one line of a report.
type Row struct {
	By     []string // the report's dimensions
	Values []string // the value of each dimension in By

	Currency string // empty if none of the usage has a price
	receipt.Totals

	Previous *receipt.Totals // totals of the previous period; nil unless Query.Compare is set
	Owner    string          // set only with Query.Compare, and only if the row has a single owner that still exists
}

// measure is a report column that holds a result, such as a cost or a request count, as opposed to a column by
// which the report is grouped.
type measure struct {
	name  string
	field func(*receipt.Totals) any // returns a *int64 or *bulkhead.Total; nil for a column that is a field of Row
}

// field returns a pointer to the value of measure m in r: a *int64, *bulkhead.Total or *string.
func (r *Row) field(m *measure) any {
	switch m.name {
	case "currency":
		return &r.Currency
	case "owner":
		return &r.Owner
	case "cost_before":
		return &r.Previous.Cost
	}
	return m.field(&r.Totals)
}

// compare orders two rows by this measure, ascending.
func (m *measure) compare(a, b *Row) int {
	switch x := a.field(m).(type) {
	case *int64:
		return cmp.Compare(*x, *b.field(m).(*int64))
	case *bulkhead.Total:
		return x.Cmp(*b.field(m).(*bulkhead.Total))
	}
	return cmp.Compare(*a.field(m).(*string), *b.field(m).(*string))
}

// measures lists the result columns of a usage report, such as costs and counts, in the order in which they follow
// the grouping columns.
var measures = append([]measure{
	{"requests", func(f *receipt.Totals) any { return &f.Requests }},
	{"served", func(f *receipt.Totals) any { return &f.Served }},
	{"failed", func(f *receipt.Totals) any { return &f.Failed }},
	{"timed_out", func(f *receipt.Totals) any { return &f.TimedOut }},
	{"cancelled", func(f *receipt.Totals) any { return &f.Canceled }},
	{"refused_limit", func(f *receipt.Totals) any { return &f.RefusedLimit }},
	{"refused_policy", func(f *receipt.Totals) any { return &f.RefusedPolicy }},
	{"refused_auth", func(f *receipt.Totals) any { return &f.RefusedAuth }},
	{"input_tokens", func(f *receipt.Totals) any { return &f.InputTokens }},
	{"output_tokens", func(f *receipt.Totals) any { return &f.OutputTokens }},
	{"cost", func(f *receipt.Totals) any { return &f.Cost }},
	{"currency", nil},
	{"unpriced", func(f *receipt.Totals) any { return &f.Unpriced }},
	{"unknown", func(f *receipt.Totals) any { return &f.Unknown }},
	{"unknown_cost", func(f *receipt.Totals) any { return &f.UnknownCost }},
	{"corrections", func(f *receipt.Totals) any { return &f.Corrected }},
	{"cache_read_tokens", func(f *receipt.Totals) any { return &f.Usage.CacheRead }},
	{"cache_write_tokens", func(f *receipt.Totals) any { return &f.Usage.CacheWrite }},
	{"reasoning_tokens", func(f *receipt.Totals) any { return &f.Usage.Reasoning }},
	{"held_ms", func(f *receipt.Totals) any { return &f.HeldMS }},
	{"retried", func(f *receipt.Totals) any { return &f.Retried }},
	{"estimated_tokens", func(f *receipt.Totals) any { return &f.Estimated }},
	{"suspect", func(f *receipt.Totals) any { return &f.Suspect }},
}, columnsForUnlistedBillableUnits()...)

// measures returns the row's result columns, such as costs and counts, including those for the previous period if
// it has them.
func (r *Row) measures() []measure {
	if r.Previous == nil {
		return measures
	}
	return append(slices.Clip(measures), measure{name: "cost_before"}, measure{name: "owner"})
}

// columnsForUnlistedBillableUnits returns a report column for each class of billable units (token types, images and so
// on) that the variable measures does not list explicitly.
func columnsForUnlistedBillableUnits() (out []measure) {
	for c := bulkhead.ClassReasoning + 1; c < bulkhead.NumClasses; c++ {
		name := c.Name()
		if c.Kind() != bulkhead.NonTokenUnits {
			name += "_tokens"
		}
		out = append(out, measure{name, func(f *receipt.Totals) any { return f.Usage.Counter(c) }})
	}
	return out
}

// Columns returns the names of the row's cells: the dimensions, then the measures.
func (r *Row) Columns() []string {
	out := append([]string(nil), r.By...)
	for _, f := range r.measures() {
		out = append(out, f.name)
	}
	return out
}

// Cells returns the row's values as text, in the order of Columns.
func (r *Row) Cells() []string {
	out := append([]string(nil), r.Values...)
	for _, f := range r.measures() {
		switch v := r.field(&f).(type) {
		case *int64:
			out = append(out, strconv.FormatInt(*v, 10))
		case *bulkhead.Total:
			out = append(out, v.String())
		case *string:
			out = append(out, *v)
		}
	}
	return out
}

// MarshalJSON encodes the row as an object with fields in the order of Columns. Counts are numbers
// and amounts of money are decimal strings.
func (r Row) MarshalJSON() ([]byte, error) {
	b, columns := []byte{'{'}, r.measures()
	names, cells := r.Columns(), r.Cells()
	for i, cell := range cells {
		b = append(append(append(b, '"'), names[i]...), `":`...)
		text, isCount := []byte(cell), false
		if i >= len(r.By) {
			_, isCount = r.field(&columns[i-len(r.By)]).(*int64)
		}
		if !isCount {
			var err error
			if text, err = json.Marshal(cell); err != nil {
				return nil, err
			}
		}
		b = append(append(b, text...), ',')
	}
	b[len(b)-1] = '}'
	return b, nil
}

func (r *Row) merge(s *Row) {
	r.Add(&s.Totals)
	if s.Previous != nil {
		r.Previous.Add(s.Previous)
	}
}
