package ledger

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Every numeric field of a usage row must show in a report row, and survive the merging of rows.
func TestEveryNumericUsageFieldAppearsInReport(t *testing.T) {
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
				continue // This field is for grouping and holds no number.
			}
			var row, sum Row
			row.Add(&u.Totals)
			sum.merge(&row)
			// Ordinary input and output tokens have no column; see Columns.
			derived := strings.HasSuffix(name, ".Usage.Input") || strings.HasSuffix(name, ".Usage.Output")
			if !derived && (slices.Equal(row.Cells(), empty.Cells()) || !slices.Equal(sum.Cells(), row.Cells())) {
				t.Errorf("%s: %v, then %v", name, row.Cells(), sum.Cells())
			}
			f.SetZero()
		}
	}
	var u state.UsageRow
	try(reflect.ValueOf(&u).Elem(), "", &u)
}
