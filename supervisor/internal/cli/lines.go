package cli

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

const (
	maxLine   = 1 << 20 // bytes of one line
	tableRows = 1000    // most rows of a table without --limit
)

// lines prints a log, which the API sends as one JSON object a line: json line by line,
// csv row by row, the others once all is there.
type lines struct {
	*app
	what         string   // such as "log"
	limit        int      // most lines to print; 0 = all
	output.Table          // its columns; of csv the rows are not kept
	short        []string // the columns of a table without -o wide; nil = all
	cells        func(line []byte) ([]string, error)
}

// limitFlag adds --limit to c.
func limitFlag(c *cobra.Command, limit *int) {
	c.Flags().IntVar(limit, "limit", 0, fmt.Sprintf("at most so many, the newest (default: %d in a table, else all)", tableRows))
}

// ask sets l.limit from --limit, and q's limit to one more, which tells whether there
// are more.
func (l *lines) ask(cmd *cobra.Command, q url.Values) error {
	switch {
	case l.limit < 0 || l.limit == 0 && cmd.Flags().Changed("limit"):
		return usagef("--limit: want a number from 1 on")
	case l.limit == 0 && (l.output == "" || l.output == output.FormatTable):
		l.limit = tableRows
	}
	if l.limit > 0 {
		q.Set("limit", strconv.Itoa(l.limit+1))
	}
	return nil
}

// print reads the lines of r. It says on standard error if it leaves out some.
func (l *lines) print(r io.Reader) error {
	out, err := l.standardFormat()
	if err != nil {
		return err
	}
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 64<<10), maxLine)
	var sheet output.CSVWriter
	if out == output.FormatCSV {
		sheet = output.NewCSVWriter(l.streams.Out, l.excel, l.Columns)
	}
	var raw []json.RawMessage
	for n := 0; in.Scan(); n++ {
		if l.limit > 0 && n == l.limit {
			fmt.Fprintf(l.streams.Err, "bulkhead: only the newest %d are shown, there are more: see --limit; -o csv and -o json without it show all\n", n)
			break
		}
		if out == output.FormatJSON {
			if err := output.Write(l.streams.Out, append(slices.Clone(in.Bytes()), '\n')); err != nil {
				return err
			}
			continue
		}
		cells, err := l.cells(in.Bytes())
		if err != nil {
			return err
		}
		if out == output.FormatCSV {
			sheet.WriteRow(cells)
			continue
		}
		l.Add(cells...)
		raw = append(raw, slices.Clone(in.Bytes()))
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("the %s was cut off: %w", l.what, err)
	}
	switch out {
	case output.FormatJSON:
		return nil
	case output.FormatCSV:
		return sheet.Flush()
	}
	if l.short != nil && out == output.FormatTable && !l.wide {
		l.Table = l.Select(l.short...)
		l.Table = l.Wrap()
	}
	return l.app.print(l.Table, raw)
}
