package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
)

// outputFormat returns the format chosen with -o, or a table if the flag is absent. It returns a
// usage error if the chosen format is not in allowed.
func (a *app) outputFormat(allowed ...output.Format) (output.Format, error) {
	if a.outputFlag == "" {
		return output.FormatTable, nil
	}
	if !slices.Contains(allowed, a.outputFlag) {
		return "", usageErrorf("-o %s is not supported by this command; use one of %v", a.outputFlag, allowed)
	}
	return a.outputFlag, nil
}

// standardOutputFormat is outputFormat for the formats that most commands support.
func (a *app) standardOutputFormat() (output.Format, error) {
	return a.outputFormat(output.FormatTable, output.FormatJSON, output.FormatYAML, output.FormatCSV)
}

// isTableOutput reports whether the result is printed as text for a human reader.
func (a *app) isTableOutput() bool {
	return a.outputFlag == "" || a.outputFlag == output.FormatTable
}

// print writes a result in the format chosen with -o. The table and CSV formats print t; JSON and
// YAML print value.
func (a *app) print(t output.Table, value any) error {
	format, err := a.standardOutputFormat()
	if err != nil {
		return err
	}
	switch format {
	case output.FormatJSON:
		return output.WriteJSON(a.streams.Out, value)
	case output.FormatYAML:
		return output.WriteYAML(a.streams.Out, value)
	case output.FormatCSV:
		return t.WriteCSV(a.streams.Out, a.writeCSVBOM)
	}

	if err := t.WriteText(a.streams.Out); err != nil {
		return err
	}
	if len(t.Rows) == 0 {
		fmt.Fprintln(a.streams.Err, "bulkhead: no results")
	}
	return nil
}

// printf writes formatted text to standard output.
func (a *app) printf(format string, args ...any) error {
	return output.Write(a.streams.Out, fmt.Appendf(nil, format, args...))
}

// printableLines is output.Printable for multi-line text. It keeps the line breaks.
func printableLines(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(output.Printable(strings.TrimSuffix(line, "\n")) + "\n")
	}
	return b.String()
}
