package ledger

import (
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// dimension is an attribute by which a report can group usage rows.
type dimension struct {
	name   string
	field  func(*state.UsageRow) *string // the row's stored field; nil for a derived dimension
	format func(*state.UsageRow) string  // computes the reported value; nil reports the field unchanged
}

var dimensions = []dimension{
	{"tenant", func(r *state.UsageRow) *string { return &r.Tenant }, nil},
	{"project", func(r *state.UsageRow) *string { return &r.Project }, nil},
	{"env", func(r *state.UsageRow) *string { return &r.Env }, nil},
	{"service_account", func(r *state.UsageRow) *string { return &r.Account }, nil},
	{"key", func(r *state.UsageRow) *string { return &r.Key }, nil},
	{"model", func(r *state.UsageRow) *string { return &r.Model }, nil},
	{"day", func(r *state.UsageRow) *string { return &r.Day }, nil},
	{"profile", func(r *state.UsageRow) *string { return &r.Profile }, nil},
	{"cost_center", func(r *state.UsageRow) *string { return &r.CostCenter }, nil},
	{"provider", func(r *state.UsageRow) *string { return &r.Provider }, nil},
	{"upstream_model", func(r *state.UsageRow) *string { return &r.UpstreamModel }, nil},
	{"tier", func(r *state.UsageRow) *string { return &r.Tier }, nil},
	{"hosting", func(r *state.UsageRow) *string { return &r.Hosting }, nil},
	{"hour", func(r *state.UsageRow) *string { return &r.Hour }, hourOf},
	{"week", nil, func(r *state.UsageRow) string { return weekOf(r.Day) }},
	{"month", nil, func(r *state.UsageRow) string { return r.Day[:len("2006-01")] }},
}

func (n *dimension) value(r *state.UsageRow) string {
	if n.format != nil {
		return n.format(r)
	}
	return *n.field(r)
}

// Dimensions returns the names of the dimensions by which a report can be grouped.
func Dimensions() []string {
	out := make([]string, len(dimensions))
	for i, n := range dimensions {
		out[i] = n.name
	}
	return out
}

// Column is a column of an archived usage file.
type Column struct {
	Name  string
	Field func(*state.UsageRow) any // returns the row's field as a *string, *int64 or *bulkhead.Total
}

// Columns returns the columns of an archived usage file: first those to group by, then the numeric ones. There
// are no columns for ordinary input and output tokens, because they can be computed by subtracting the special
// classes, such as cached tokens, from the token totals.
func Columns() (out []Column) {
	for _, n := range dimensions {
		if n.field != nil {
			out = append(out, Column{n.name, func(r *state.UsageRow) any { return n.field(r) }})
		}
	}
	for _, f := range measures {
		at := func(r *state.UsageRow) any { return f.field(&r.Totals) }
		if f.field == nil {
			at = func(r *state.UsageRow) any { return &r.Currency }
		}
		out = append(out, Column{f.name, at})
	}
	return out
}
