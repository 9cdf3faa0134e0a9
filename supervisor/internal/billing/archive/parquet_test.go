package archive_test

import (
	"bytes"
	"io"
	"iter"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// fillRandomly sets every field of the struct v to a random value.
func fillRandomly(random *rand.Rand, v reflect.Value) {
	for i := range v.NumField() {
		switch f := v.Field(i); {
		case f.Type() == reflect.TypeFor[bulkhead.Total]():
			sum := bulkhead.TotalOf(bulkhead.Money(random.Int64()))
			for range random.IntN(20) {
				sum = sum.Plus(sum)
			}
			if random.IntN(2) == 0 {
				sum = bulkhead.Total{}.Minus(sum)
			}
			f.Set(reflect.ValueOf(sum))
		case f.Kind() == reflect.Struct:
			fillRandomly(random, f)
		case f.Kind() == reflect.String:
			f.SetString(strconv.Itoa(random.IntN(1000)))
		default:
			f.SetInt(random.Int64N(1 << random.IntN(50)))
		}
	}
}

func TestParquetRoundTripPreservesAllFields(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	rows := make([]state.UsageRow, 20_000) // more than one row group
	if testing.Short() {
		rows = rows[:3000]
	}
	for i := range rows {
		r := &rows[i]
		fillRandomly(random, reflect.ValueOf(r).Elem())
		r.ArchiveMark = ""
		r.InputTokens, r.OutputTokens = r.Usage.InputTokens(), r.Usage.OutputTokens()
	}
	var file bytes.Buffer
	if err := writeParquet(&file, func(yield func(*state.UsageRow) bool) {
		for i := range rows {
			yield(&rows[i])
		}
	}); err != nil {
		t.Fatal(err)
	}
	n := 0
	if err := archive.ReadParquet(file.Bytes(), nil, func(r *state.UsageRow) {
		want := rows[n]
		if r.Cost.Cmp(want.Cost) != 0 || r.UnknownCost.Cmp(want.UnknownCost) != 0 || r.Corrected.Cmp(want.Corrected) != 0 {
			t.Fatalf("row %d: %s and %s, want %s and %s", n, r.Cost, r.UnknownCost, want.Cost, want.UnknownCost)
		}
		want.Cost = r.Cost
		want.UnknownCost = r.UnknownCost
		want.Corrected = r.Corrected
		if *r != want {
			t.Fatalf("row %d: %+v\nwant %+v", n, *r, want)
		}
		n++
	}); err != nil || n != len(rows) {
		t.Fatalf("%d rows: %v", n, err)
	}
	// Rows with equal values in the requested dimensions are summed, in every measure.
	for _, names := range [][]string{{}, {"hour"}} {
		type group struct{ currency, hour string }
		want := map[group]*receipt.Totals{}
		got := map[group]*receipt.Totals{}
		sums := 0
		add := func(to map[group]*receipt.Totals, r *state.UsageRow) {
			at := group{r.Currency, r.Hour}
			if len(names) == 0 {
				at.hour = ""
			}
			if to[at] == nil {
				to[at] = new(receipt.Totals)
			}
			to[at].Add(&r.Totals)
		}
		for i := range rows {
			add(want, &rows[i])
		}
		if err := archive.ReadParquet(file.Bytes(), names, func(r *state.UsageRow) {
			sums++
			add(got, r)
			if r.Model+r.Key+r.Day != "" {
				t.Fatalf("by %v: %+v", names, r)
			}
		}); err != nil || !reflect.DeepEqual(got, want) || (len(names) == 0 && sums > 2*1000) {
			t.Errorf("by %v: %d sums of %d groups, want %d: %v", names, sums, len(got), len(want), err)
		}
	}
	for _, cut := range slices.Compact([]int{0, 7, file.Len() / 2, file.Len() - 1}) {
		if err := archive.ReadParquet(file.Bytes()[:cut], nil, func(*state.UsageRow) {}); err == nil {
			t.Errorf("%d of %d bytes are read", cut, file.Len())
		}
	}
}

// writeParquet writes rows as a Parquet file.
func writeParquet(w io.Writer, rows iter.Seq[*state.UsageRow]) error {
	table := archive.NewParquetWriter(w)
	for row := range rows {
		if err := table.Add(row); err != nil {
			return err
		}
	}
	return table.Close()
}
