package output

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

const (
	// TableWidth is the line width, in characters, to which Wrap fits a table.
	TableWidth = 120
	// columnGap is the number of spaces between two columns.
	columnGap = 2
)

// Table is a command's result as rows of text. Every row has one cell per column.
type Table struct {
	Columns []string // lower-case names with underscores
	Rows    [][]string
}

// NewTable returns an empty table with the given columns.
func NewTable(columns ...string) Table { return Table{Columns: columns} }

// Add appends a row.
func (t *Table) Add(cells ...string) { t.Rows = append(t.Rows, cells) }

// AddNamed appends a row in which cells[i] belongs to the column names[i]. Other columns are left
// empty. A column that the table lacks is inserted after the column that precedes it in names.
func (t *Table) AddNamed(names, cells []string) {
	position := 0
	for _, name := range names {
		if i := slices.Index(t.Columns, name); i >= 0 {
			position = i + 1
			continue
		}
		t.Columns = slices.Insert(t.Columns, position, name)
		for i, row := range t.Rows {
			t.Rows[i] = slices.Insert(row, position, "")
		}
		position++
	}

	row := make([]string, len(t.Columns))
	for i, name := range names {
		row[slices.Index(t.Columns, name)] = cells[i]
	}
	t.Add(row...)
}

// Records returns each row as a map from column name to cell.
func (t *Table) Records() []map[string]string {
	out := make([]map[string]string, len(t.Rows))
	for i, row := range t.Rows {
		out[i] = map[string]string{}
		for j, name := range t.Columns {
			out[i][name] = row[j]
		}
	}
	return out
}

// Select returns a table with only the given columns. A column that t lacks has empty cells.
func (t *Table) Select(columns ...string) Table {
	out := NewTable(columns...)
	for _, row := range t.Rows {
		cells := make([]string, len(columns))
		for i, name := range columns {
			if at := slices.Index(t.Columns, name); at >= 0 {
				cells[i] = row[at]
			}
		}
		out.Add(cells...)
	}
	return out
}

// WithoutZeroColumns returns the table without the columns that are zero or empty in every row.
// The columns in keep are never removed.
func (t *Table) WithoutZeroColumns(keep []string) Table {
	var columns []string
	for i, name := range t.Columns {
		hasValue := slices.ContainsFunc(t.Rows, func(row []string) bool { return strings.Trim(row[i], "0.") != "" })
		if hasValue || slices.Contains(keep, name) {
			columns = append(columns, name)
		}
	}
	return t.Select(columns...)
}

// Wrap returns the table with long cells continued on extra rows, so that it fits TableWidth. It
// never splits a word and never wraps the columns in keep.
func (t *Table) Wrap(keep ...string) Table {
	widths := t.wrapWidths(keep)
	out := NewTable(t.Columns...)
	for _, row := range t.Rows {
		first := len(out.Rows)
		for i, cell := range row {
			for n, line := range WrapText(cell, widths[i]) {
				if first+n == len(out.Rows) {
					// A space, unlike an empty cell, is not printed as "-".
					out.Add(slices.Repeat([]string{" "}, len(row))...)
				}
				out.Rows[first+n][i] = line
			}
		}
	}
	return out
}

// wrapWidths returns the width of each column for Wrap. It repeatedly narrows the column with the
// most width to spare beyond its longest word, until the table fits or every column is as narrow as its longest word.
func (t *Table) wrapWidths(keep []string) []int {
	widths := make([]int, len(t.Columns))
	minWidths := make([]int, len(t.Columns))
	total := -columnGap
	for i, name := range t.Columns {
		widths[i], minWidths[i] = len(name), len(name)
		for _, row := range t.Rows {
			widths[i] = max(widths[i], len(row[i]))
			for word := range strings.FieldsSeq(row[i]) {
				minWidths[i] = max(minWidths[i], len(word))
			}
		}
		if slices.Contains(keep, name) {
			minWidths[i] = widths[i]
		}
		total += widths[i] + columnGap
	}

	slack := func(i int) int { return widths[i] - minWidths[i] }
	for ; total > TableWidth; total-- {
		loosest := 0
		for i := range widths {
			if slack(i) > slack(loosest) {
				loosest = i
			}
		}
		if slack(loosest) == 0 {
			break
		}
		widths[loosest]--
	}
	return widths
}

// WrapText splits text between words into lines of at most width bytes. A longer word gets a line
// to itself.
func WrapText(text string, width int) []string {
	lines := []string{""}
	for word := range strings.FieldsSeq(text) {
		last := &lines[len(lines)-1]
		switch {
		case *last == "":
			*last = word
		case len(*last)+1+len(word) <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return lines
}

// WriteText writes the table as aligned columns under upper-case headings. Empty cells are shown as
// "-", and RFC 3339 timestamps in local time.
func (t *Table) WriteText(w io.Writer) error { return t.writeTextAt(w, time.Now()) }

// writeTextAt is WriteText for the time zone of now. The heading of a timestamp column names the zone.
func (t *Table) writeTextAt(w io.Writer, now time.Time) error {
	headings := make([]string, len(t.Columns))
	for i, name := range t.Columns {
		headings[i] = strings.ToUpper(strings.ReplaceAll(name, "_", " "))
	}

	lines := [][]string{headings}
	zone, _ := now.Zone()
	for _, row := range t.Rows {
		line := make([]string, len(row))
		for i, cell := range row {
			if at, err := time.Parse(time.RFC3339, cell); err == nil {
				cell = formatLocalTime(at, now)
				if !strings.HasSuffix(headings[i], " "+zone) {
					headings[i] += " " + zone
				}
			}
			line[i] = cmp.Or(Printable(cell), "-")
		}
		lines = append(lines, line)
	}

	tw := tabwriter.NewWriter(w, 0, 0, columnGap, ' ', 0)
	for _, line := range lines {
		fmt.Fprintln(tw, strings.Join(line, "\t"))
	}
	if err := tw.Flush(); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	return nil
}

// formatLocalTime formats at in the location of now. It appends the zone abbreviation if daylight
// saving time makes it differ from the current abbreviation.
func formatLocalTime(at, now time.Time) string {
	at = at.In(now.Location())
	currentZone, _ := now.Zone()
	if zone, _ := at.Zone(); zone != currentZone {
		return at.Format(time.DateTime) + " " + zone
	}
	return at.Format(time.DateTime)
}

// TableFromJSON builds a table from flat JSON objects. Its columns are the union of the objects'
// fields, in their original order. A field that an object omits becomes an empty cell.
func TableFromJSON(rows []json.RawMessage) (Table, error) {
	var t Table
	for _, raw := range rows {
		columns, cells, err := Flatten(raw)
		if err != nil {
			return t, fmt.Errorf("read row: %w", err)
		}
		t.AddNamed(columns, cells)
	}
	return t, nil
}

// Flatten returns the field names and values of a JSON object, in order. Null becomes an empty
// string; a nested object or array is an error.
func Flatten(raw []byte) (columns, cells []string, err error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if _, err := d.Token(); err != nil {
		return nil, nil, err
	}
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return nil, nil, err
		}
		value, err := d.Token()
		if err != nil {
			return nil, nil, err
		}
		if _, nested := value.(json.Delim); nested {
			return nil, nil, fmt.Errorf("field %v is not a scalar", name)
		}

		cell := ""
		if value != nil {
			cell = fmt.Sprint(value)
		}
		columns = append(columns, fmt.Sprint(name))
		cells = append(cells, cell)
	}
	return columns, cells, nil
}
