package output

import (
	"encoding/csv"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// WriteCSV writes the table as CSV with a header row. If excel is true, the output starts with the byte order mark
// that Excel needs to detect UTF-8.
func (t *Table) WriteCSV(w io.Writer, excel bool) error {
	out := NewCSVWriter(w, excel, t.Columns)
	for _, row := range t.Rows {
		out.WriteRow(row)
	}
	return out.Flush()
}

// CSVWriter streams CSV rows and escapes cells that a spreadsheet would evaluate as formulas.
// Write errors are reported by Flush.
type CSVWriter struct{ w *csv.Writer }

// NewCSVWriter writes the header row and returns a writer for the remaining rows. If excel is true,
// the output starts with a byte order mark, which Excel needs to detect UTF-8. The mark is optional
// because other readers treat it as part of the first column name.
func NewCSVWriter(w io.Writer, excel bool, columns []string) CSVWriter {
	if excel && len(columns) > 0 {
		columns = slices.Clone(columns)
		columns[0] = "\ufeff" + columns[0]
	}
	out := CSVWriter{csv.NewWriter(w)}
	_ = out.w.Write(columns) // Flush reports the error.
	return out
}

// WriteRow writes one row.
func (c CSVWriter) WriteRow(cells []string) {
	escaped := make([]string, len(cells))
	for i, cell := range cells {
		escaped[i] = EscapeFormula(cell)
	}
	_ = c.w.Write(escaped) // Flush reports the error.
}

// Flush writes buffered rows and returns the first error of any write.
func (c CSVWriter) Flush() error {
	c.w.Flush()
	if err := c.w.Error(); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	return nil
}

// formulaStartPattern matches a character that starts a formula, either at the start of a cell or after a
// separator at which a spreadsheet may split the cell. Some spreadsheets accept full-width forms.
var formulaStartPattern = regexp.MustCompile(`(^|[;\t\r\n])([=+\-@\t\r\n＝＋－＠])`)

// EscapeFormula inserts an apostrophe before text that a spreadsheet would evaluate as a formula.
// Negative numbers are left unchanged.
func EscapeFormula(cell string) string {
	isNegativeNumber := len(cell) > 1 && cell[0] == '-' && strings.Trim(cell[1:], "0123456789.") == ""
	if isNegativeNumber {
		return cell
	}
	return formulaStartPattern.ReplaceAllString(cell, "$1'$2")
}
