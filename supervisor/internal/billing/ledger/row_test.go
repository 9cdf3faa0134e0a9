package ledger

import (
	"reflect"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// TestAllSumsAreReported: each figure of the replicated ledger changes a row of the
// report, twice: when it is added to an empty row and when rows are put together.
func TestAllSumsAreReported(t *testing.T) {
	t.Parallel()
	var empty Row
	var try func(v reflect.Value, path string, u *state.UsageRow)
	try = func(v reflect.Value, path string, u *state.UsageRow) {
		for i := range v.NumField() {
			f, name := v.Field(i), path+v.Type().Field(i).Name
			switch {
			case f.Type() == reflect.TypeFor[bulkhead.Total]():
				f.Set(reflect.ValueOf(bulkhead.TotalOf(7)))
			case f.Kind() == reflect.Struct:
				try(f, name+".", u)
				continue
			case f.CanInt():
				f.SetInt(7)
			default:
				continue // a name
			}
			var row, sum Row
			row.Add(&u.Totals)
			sum.merge(&row)
			derived := name == "Figures.Usage.Input" || name == "Figures.Usage.Output" // what is left of the sums
			if !derived && (slices.Equal(row.Cells(), empty.Cells()) || !slices.Equal(sum.Cells(), row.Cells())) {
				t.Errorf("%s: %v, then %v", name, row.Cells(), sum.Cells())
			}
			f.SetZero()
		}
	}
	var u state.UsageRow
	try(reflect.ValueOf(&u).Elem(), "", &u)
}
