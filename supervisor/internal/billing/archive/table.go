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
	groupRows     = 1 << 14     // of a Parquet file's row groups; readers hold one in memory
	statementName = "statement" // of the member of the file's metadata
)

// columns returns those of Parquet files in their order there.
func columns() []ledger.Column {
	all := ledger.Columns()
	slices.SortFunc(all, func(a, b ledger.Column) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// table writes usage rows as a Parquet file.
type table struct {
	*parquet.GenericWriter[any]
	columns []ledger.Column
}

func newTable(w io.Writer) *table {
	t := &table{columns: columns()}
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
	t.GenericWriter = parquet.NewGenericWriter[any](w, parquet.NewSchema("usage", nodes), parquet.Compression(&parquet.Zstd), parquet.MaxRowsPerRowGroup(groupRows))
	return t
}

func (t *table) add(r *state.UsageRow) error {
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

// Export writes the rows of a report, split by all names, as a Parquet file with the columns that
// files of the archive have.
func Export(w io.Writer, report []json.RawMessage) error {
	t := newTable(w)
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
		_, r.Hour, _ = strings.Cut(r.Hour, "T") // a report has the day before it
		if err := t.add(&r); err != nil {
			return err
		}
	}
	return t.Close()
}

// readTable adds up the rows of a Parquet file of this package that agree in their currency and in the
// given names (nil = all). It calls fn with the sums of each row group; fn must not keep r.
func readTable(file []byte, names []string, fn func(r *state.UsageRow)) error {
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return err
	}
	for g, group := range f.RowGroups() {
		texts, figures := []column(nil), []column(nil)
		sums, of := 1, make([]int32, group.NumRows()) // of each row, the sum that it is in
		for _, c := range columns() {
			_, text := c.Field(new(state.UsageRow)).(*string)
			leaf, ok := f.Schema().Lookup(c.Name) // not in a file that is older than the column
			if !ok || text && names != nil && c.Name != "currency" && !slices.Contains(names, c.Name) {
				continue
			}
			if s := f.Metadata().RowGroups[g].Columns[leaf.ColumnIndex].MetaData.Statistics; len(s.MaxValue) > 0 && isZero(s.MinValue) && isZero(s.MaxValue) {
				continue
			}
			col, err := readColumn(group.ColumnChunks()[leaf.ColumnIndex], len(of))
			if err != nil {
				return fmt.Errorf("column %s: %w", c.Name, err)
			}
			if col.at = c.Field; text {
				texts, sums = append(texts, col), split(of, col.codes)
			} else {
				figures = append(figures, col)
			}
		}
		rows, next := make([]state.UsageRow, sums), int32(0)
		for i, n := range of {
			if n == next {
				for _, c := range texts {
					*c.at(&rows[n]).(*string) = c.texts[c.codes[i]]
				}
				next++
			}
		}
		for _, c := range figures {
			c.sum(of, rows)
		}
		for i := range rows {
			u := &rows[i].Usage
			u.Input, u.Output = rows[i].InputTokens-u.InputTokens(), rows[i].OutputTokens-u.OutputTokens()
			fn(&rows[i])
		}
	}
	return nil
}

func isZero(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }

// split gives rows that are in one sum, but have different codes, different ones. It returns how many there are
// then; they are numbered as they come.
func split(of, codes []int32) int {
	known, last, n := map[[2]int32]int32{}, [2]int32{-1}, int32(0)
	for i, code := range codes {
		if at := [2]int32{of[i], code}; at != last {
			var ok bool
			if n, ok = known[at]; !ok {
				n = int32(len(known))
				known[at] = n
			}
			last = at
		}
		of[i] = n
	}
	return len(known)
}

// column is a column of a row group: texts as codes, counts or amounts.
type column struct {
	at      func(*state.UsageRow) any // where rows have it
	codes   []int32
	texts   []string // by code
	counts  []int64
	amounts [][16]byte
}

func readColumn(chunk parquet.ColumnChunk, rows int) (c column, err error) {
	pages := chunk.Pages()
	defer pages.Close()
	for len(c.codes)+len(c.counts)+len(c.amounts) < rows {
		page, err := pages.ReadPage()
		if err != nil {
			return c, err
		}
		data := page.Data()
		switch texts := page.Dictionary(); {
		case texts != nil:
			c.codes = append(c.codes, data.Int32()...)
			for i := len(c.texts); i < texts.Len(); i++ {
				c.texts = append(c.texts, texts.Index(int32(i)).String())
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

// sum adds the column up in rows.
func (c *column) sum(of []int32, rows []state.UsageRow) {
	counts, amounts := make([]int64, len(rows)), make([]bulkhead.Total, len(rows))
	for i, n := range c.counts {
		counts[of[i]] += min(n, math.MaxInt64-counts[of[i]])
	}
	for i, b := range c.amounts {
		amounts[of[i]] = amounts[of[i]].Plus(bulkhead.TotalFromDecimal128(b))
	}
	for i := range rows {
		switch to := c.at(&rows[i]).(type) {
		case *int64:
			*to = counts[i]
		case *bulkhead.Total:
			*to = amounts[i]
		}
	}
}

// statementIn returns the signed statement in a month's last file.
func statementIn(file []byte) ([]byte, error) {
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return nil, fmt.Errorf("read statement: %w", err)
	}
	statement, _ := f.Lookup(statementName)
	return []byte(statement), nil
}
