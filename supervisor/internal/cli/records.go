package cli

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

const (
	maxRecordBytes   = 1 << 20 // size limit of one record in a streamed response
	defaultTableRows = 1000    // default --limit for the table format
)

// recordPrinter prints a log that the API streams as one JSON object per line. JSON and CSV are written as
// the records arrive; tables and YAML are written at the end.
type recordPrinter struct {
	*app
	output.Table                                            // the columns, and the buffered rows
	logName             string                              // name of the log in error messages
	maxRecords          int                                 // maximum number of records to print; 0 means all
	defaultTableColumns []string                            // columns of the table without -o wide; nil means all
	toCells             func(line []byte) ([]string, error) // converts a record to a row
}

// addLimitFlag defines the --limit flag on c.
func addLimitFlag(c *cobra.Command, limit *int) {
	c.Flags().IntVar(limit, "limit", 0,
		fmt.Sprintf("maximum number of records, newest first (default: %d in a table, otherwise all)", defaultTableRows))
}

// resolveLimit validates --limit, applies its default, and returns the limit to request from the API. That
// is one more than is printed, to detect whether records were omitted, or 0 for no limit.
func (p *recordPrinter) resolveLimit(cmd *cobra.Command) (int, error) {
	if cmd.Flags().Changed("limit") && p.maxRecords < 1 {
		return 0, usageErrorf("--limit: expected a positive number")
	}
	if p.maxRecords == 0 && p.isTableOutput() {
		p.maxRecords = defaultTableRows
	}
	if p.maxRecords == 0 {
		return 0, nil
	}
	return p.maxRecords + 1, nil
}

// print prints the records in r, and reports on standard error if it omits some.
func (p *recordPrinter) print(r io.Reader) error {
	out, err := p.standardOutputFormat()
	if err != nil {
		return err
	}
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 64<<10), maxRecordBytes)
	var csvWriter output.CSVWriter
	if out == output.FormatCSV {
		csvWriter = output.NewCSVWriter(p.streams.Out, p.writeCSVBOM, p.Columns)
	}
	var raw []json.RawMessage
	for n := 0; in.Scan(); n++ {
		if p.maxRecords > 0 && n == p.maxRecords {
			fmt.Fprintf(p.streams.Err,
				"bulkhead: only the newest %d records are shown; raise --limit, or use -o csv or -o json without it\n", n)
			break
		}
		if out == output.FormatJSON {
			if err := output.Write(p.streams.Out, append(slices.Clone(in.Bytes()), '\n')); err != nil {
				return err
			}
			continue
		}
		cells, err := p.toCells(in.Bytes())
		if err != nil {
			return err
		}
		if out == output.FormatCSV {
			csvWriter.WriteRow(cells)
			continue
		}
		p.Add(cells...)
		raw = append(raw, slices.Clone(in.Bytes()))
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("the %s was truncated: %w", p.logName, err)
	}
	switch out {
	case output.FormatJSON:
		return nil
	case output.FormatCSV:
		return csvWriter.Flush()
	}
	if p.defaultTableColumns != nil && out == output.FormatTable && !p.showAllColumns {
		p.Table = p.Select(p.defaultTableColumns...)
		p.Table = p.Wrap()
	}
	return p.app.print(p.Table, raw)
}

// decodeEach calls fn for each JSON value in r. name describes the stream in errors.
func decodeEach[T any](r io.Reader, name string, fn func(*T)) error {
	in := json.NewDecoder(r)
	for {
		var value T
		err := in.Decode(&value)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("the %s was truncated: %w", name, err)
		}
		fn(&value)
	}
}
