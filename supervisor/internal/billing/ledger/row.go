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
	By     []string // the chosen names
	Values []string // their values, in the same order

	Currency string // "" where nothing was priced
	receipt.Totals

	Previous *receipt.Totals // of the time before; nil = not asked for
	Owner    string          // who answers for the line; "" = several, nobody any more, or not asked for
}

// figure is a column of a report.
type figure struct {
	name string
	of   func(*receipt.Totals) any // *int64 or *bulkhead.Total; nil = it is a text of the row
}

// cell returns where r has a figure: a *int64, *bulkhead.Total or *string.
func (r *Row) cell(f *figure) any {
	switch f.name {
	case "currency":
		return &r.Currency
	case "owner":
		return &r.Owner
	case "cost_before":
		return &r.Previous.Cost
	}
	return f.of(&r.Totals)
}

// compare compares a figure of two rows.
func (f *figure) compare(a, b *Row) int {
	switch x := a.cell(f).(type) {
	case *int64:
		return cmp.Compare(*x, *b.cell(f).(*int64))
	case *bulkhead.Total:
		return x.Cmp(*b.cell(f).(*bulkhead.Total))
	}
	return cmp.Compare(*a.cell(f).(*string), *b.cell(f).(*string))
}

// figures are the columns after the chosen names, in their order.
var figures = append([]figure{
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
}, laterClasses()...)

// columns are the figures of the row.
func (r *Row) columns() []figure {
	if r.Previous == nil {
		return figures
	}
	return append(slices.Clip(figures), figure{name: "cost_before"}, figure{name: "owner"})
}

// laterClasses returns a column for each class of usage that has none above.
func laterClasses() (out []figure) {
	for c := bulkhead.ClassReasoning + 1; c < bulkhead.NumClasses; c++ {
		name := c.Name()
		if c.Kind() != bulkhead.NonTokenUnits {
			name += "_tokens"
		}
		out = append(out, figure{name, func(f *receipt.Totals) any { return f.Usage.Counter(c) }})
	}
	return out
}

// Columns are the names of a row's cells: the chosen names, then the figures.
func (r *Row) Columns() []string {
	out := append([]string(nil), r.By...)
	for _, f := range r.columns() {
		out = append(out, f.name)
	}
	return out
}

// Cells are the row's values as text, in the order of Columns.
func (r *Row) Cells() []string {
	out := append([]string(nil), r.Values...)
	for _, f := range r.columns() {
		switch v := r.cell(&f).(type) {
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

// MarshalJSON writes one object with the members in the order of Columns;
// amounts are decimal strings.
func (r Row) MarshalJSON() ([]byte, error) {
	b, columns := []byte{'{'}, r.columns()
	names, cells := r.Columns(), r.Cells()
	for i, cell := range cells {
		b = append(append(append(b, '"'), names[i]...), `":`...)
		text, count := []byte(cell), false
		if i >= len(r.By) {
			_, count = r.cell(&columns[i-len(r.By)]).(*int64)
		}
		if !count {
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

func (r *Row) add(s *Row) {
	r.Add(&s.Totals)
	if s.Previous != nil {
		r.Previous.Add(s.Previous)
	}
}
