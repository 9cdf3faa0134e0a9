package ledger

import (
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// name is what a report can be split by.
type name struct {
	name string
	at   func(*state.UsageRow) *string // where a row has it; nil = nowhere
	of   func(*state.UsageRow) string  // what reports say instead; nil = the same
}

var names = []name{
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

func (n *name) value(r *state.UsageRow) string {
	if n.of != nil {
		return n.of(r)
	}
	return *n.at(r)
}

// Dimensions lists the names that a report can be split by.
func Dimensions() []string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = n.name
	}
	return out
}

// Column is a column of the usage in files; see Columns.
type Column struct {
	Name  string
	Field func(*state.UsageRow) any // where a row has it: a *string, *int64 or *bulkhead.Total
}

// Columns lists what files have of a usage row: the names that reports do not derive from others,
// then the figures. Tokens of the classes input and output are not among them: they are what is
// left of the sums.
func Columns() (out []Column) {
	for _, n := range names {
		if n.at != nil {
			out = append(out, Column{n.name, func(r *state.UsageRow) any { return n.at(r) }})
		}
	}
	for _, f := range figures {
		at := func(r *state.UsageRow) any { return f.of(&r.Totals) }
		if f.of == nil {
			at = func(r *state.UsageRow) any { return &r.Currency }
		}
		out = append(out, Column{f.name, at})
	}
	return out
}
