package archive

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
)

const (
	rowsPerGroup         = 1 << 14     // rows per Parquet row group; a reader holds one group in memory
	statementMetadataKey = "statement" // key of the signed statement in the file's metadata
)

// parquetColumns returns the columns in the order that Parquet uses, which is alphabetical.
func parquetColumns() []ledger.Column {
	all := ledger.Columns()
	slices.SortFunc(all, func(a, b ledger.Column) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// ParquetWriter writes usage rows as a Parquet file.
type ParquetWriter struct {
	*parquet.GenericWriter[any]
	columns []ledger.Column
}

// NewParquetWriter returns a writer to w. The file is complete after Close.
func NewParquetWriter(w io.Writer) *ParquetWriter {
	t := &ParquetWriter{columns: parquetColumns()}
	nodes := parquet.Group{}
	for _, c := range t.columns {
		switch c.Field(new(state.UsageRow)).(type) {
		case *string:
			nodes[c.Name] = parquet.Encoded(parquet.String(), &parquet.RLEDictionary)
		case *int64:
			nodes[c.Name] = parquet.Encoded(parquet.Int(64), &parquet.DeltaBinaryPacked)
		case *bulkhead.Total:
			nodes[c.Name] = parquet.Decimal(12, 38, parquet.FixedLenByteArrayType(16))
		}
	}
	t.GenericWriter = parquet.NewGenericWriter[any](w,
		parquet.NewSchema("usage", nodes), parquet.Compression(&parquet.Zstd), parquet.MaxRowsPerRowGroup(rowsPerGroup))
	return t
}

// Add appends one row to the file.
func (t *ParquetWriter) Add(r *state.UsageRow) error {
	values := make(parquet.Row, len(t.columns))
	for i, c := range t.columns {
		var v parquet.Value
		switch at := c.Field(r).(type) {
		case *string:
			v = parquet.ByteArrayValue([]byte(*at))
		case *int64:
			v = parquet.Int64Value(*at)
		case *bulkhead.Total:
			b := at.Decimal128()
			v = parquet.FixedLenByteArrayValue(b[:])
		}
		values[i] = v.Level(0, 0, i)
	}
	if _, err := t.WriteRows([]parquet.Row{values}); err != nil {
		return fmt.Errorf("write usage as Parquet: %w", err)
	}
	return nil
}

// Export writes a usage report as a Parquet file with the same columns as an archive file. The report
// must be grouped by all dimensions.
func Export(w io.Writer, report []json.RawMessage) error {
	t := NewParquetWriter(w)
	for _, line := range report {
		var cells map[string]json.RawMessage
		err := json.Unmarshal(line, &cells)
		var r state.UsageRow
		for _, c := range t.columns {
			err = errors.Join(err, json.Unmarshal(cells[c.Name], c.Field(&r)))
		}
		if err != nil {
			return fmt.Errorf("read usage: %w", err)
		}
		_, r.Hour, _ = strings.Cut(r.Hour, "T") // A report prefixes the hour with the day.
		if err := t.Add(&r); err != nil {
			return err
		}
	}
	return t.Close()
}

// ReadParquet sums the rows of an archive file by currency and by the given dimensions (nil means
// all). It calls fn with the sums of each row group; fn must not retain r.
func ReadParquet(file []byte, names []string, fn func(r *state.UsageRow)) error {
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return err
	}
	for g, group := range f.RowGroups() {
		dimensions, measures, err := readRowGroup(f, g, names)
		if err != nil {
			return err
		}
		sums := aggregateColumns(dimensions, measures, int(group.NumRows()))
		for i := range sums {
			// The file has no columns for ordinary input and output tokens. They are the totals minus the
			// special token classes; see ledger.Columns.
			u := &sums[i].Usage
			u.Input, u.Output = sums[i].InputTokens-u.InputTokens(), sums[i].OutputTokens-u.OutputTokens()
			fn(&sums[i])
		}
	}
	return nil
}

// readRowGroup decodes the currency, the named dimensions (nil means all) and the measures of row
// group g. It skips columns that the file lacks or whose statistics show only zeros.
func readRowGroup(f *parquet.File, g int, names []string) (dimensions, measures []columnData, err error) {
	group := f.RowGroups()[g]
	for _, c := range parquetColumns() {
		_, isDimension := c.Field(new(state.UsageRow)).(*string)
		isWanted := !isDimension || names == nil || c.Name == "currency" || slices.Contains(names, c.Name)
		leaf, exists := f.Schema().Lookup(c.Name)
		if !exists || !isWanted {
			continue
		}
		stats := f.Metadata().RowGroups[g].Columns[leaf.ColumnIndex].MetaData.Statistics
		if len(stats.MaxValue) > 0 && isZero(stats.MinValue) && isZero(stats.MaxValue) {
			continue
		}

		col, err := readColumn(group.ColumnChunks()[leaf.ColumnIndex], int(group.NumRows()))
		if err != nil {
			return nil, nil, fmt.Errorf("column %s: %w", c.Name, err)
		}
		col.field = c.Field
		if isDimension {
			dimensions = append(dimensions, col)
		} else {
			measures = append(measures, col)
		}
	}
	return dimensions, measures, nil
}

// aggregateColumns returns one row for each distinct combination of dimension values, with the
// measures summed. It groups by dictionary codes, which is much faster than comparing strings.
func aggregateColumns(dimensions, measures []columnData, numRows int) []state.UsageRow {
	groupOfRow := make([]int32, numRows)
	numGroups := 1
	for _, c := range dimensions {
		numGroups = splitRowGroupsByColumn(groupOfRow, c.dictionaryIndexes)
	}

	// Groups are numbered in order of appearance, so the first row of each is easy to recognize.
	sums := make([]state.UsageRow, numGroups)
	var nextGroup int32
	for row, group := range groupOfRow {
		if group != nextGroup {
			continue
		}
		for _, c := range dimensions {
			*c.field(&sums[group]).(*string) = c.dictionary[c.dictionaryIndexes[row]]
		}
		nextGroup++
	}
	for _, c := range measures {
		c.sumInto(groupOfRow, sums)
	}
	return sums
}

func isZero(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }

// splitRowGroupsByColumn refines a grouping of rows by one more column. groupOfRow holds each row's group number, and
// codes holds each row's dictionary index in that column. Rows stay in the same group only if their codes are
// equal. It numbers the groups in order of appearance and returns their count.
func splitRowGroupsByColumn(groupOfRow, codes []int32) int {
	groups := map[[2]int32]int32{}
	lastKey := [2]int32{-1}
	var group int32
	for i, code := range codes {
		if key := [2]int32{groupOfRow[i], code}; key != lastKey {
			var ok bool
			if group, ok = groups[key]; !ok {
				group = int32(len(groups))
				groups[key] = group
			}
			lastKey = key
		}
		groupOfRow[i] = group
	}
	return len(groups)
}

// columnData holds one decoded column of a row group. Depending on the column's type, its values are
// in dictionaryIndexes, counts or amounts.
type columnData struct {
	field             func(*state.UsageRow) any // returns the corresponding field of a row
	dictionaryIndexes []int32                   // indexes into dictionary
	dictionary        []string
	counts            []int64
	amounts           [][16]byte // 128-bit decimals
}

func readColumn(chunk parquet.ColumnChunk, rows int) (c columnData, err error) {
	pages := chunk.Pages()
	defer pages.Close()
	for len(c.dictionaryIndexes)+len(c.counts)+len(c.amounts) < rows {
		page, err := pages.ReadPage()
		if err != nil {
			return c, err
		}
		data := page.Data()
		switch texts := page.Dictionary(); {
		case texts != nil:
			c.dictionaryIndexes = append(c.dictionaryIndexes, data.Int32()...)
			for i := len(c.dictionary); i < texts.Len(); i++ {
				c.dictionary = append(c.dictionary, texts.Index(int32(i)).String())
			}
		case data.Kind() == encoding.Int64:
			c.counts = append(c.counts, data.Int64()...)
		default:
			c.amounts = append(c.amounts, data.Uint128()...)
		}
		parquet.Release(page)
	}
	return c, nil
}

// sumInto sums the column's values by group, where groupOfRow gives each value's group, and stores each sum in
// rows[group]. Counts saturate instead of overflowing.
func (c *columnData) sumInto(groupOfRow []int32, rows []state.UsageRow) {
	counts, amounts := make([]int64, len(rows)), make([]bulkhead.Total, len(rows))
	for i, n := range c.counts {
		counts[groupOfRow[i]] += min(n, math.MaxInt64-counts[groupOfRow[i]])
	}
	for i, b := range c.amounts {
		amounts[groupOfRow[i]] = amounts[groupOfRow[i]].Plus(bulkhead.TotalFromDecimal128(b))
	}
	for i := range rows {
		switch to := c.field(&rows[i]).(type) {
		case *int64:
			*to = counts[i]
		case *bulkhead.Total:
			*to = amounts[i]
		}
	}
}

// readStatement returns the signed statement from the Parquet metadata of a month's final archive file.
func readStatement(file []byte) ([]byte, error) {
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return nil, fmt.Errorf("read statement: %w", err)
	}
	statement, _ := f.Lookup(statementMetadataKey)
	return []byte(statement), nil
}
