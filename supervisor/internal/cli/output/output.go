// Package output renders the results of CLI commands as aligned text, CSV, JSON or YAML.
//
// A command builds a Table for the text and CSV formats, and passes its API response unchanged to
// WriteJSON or WriteYAML, so that scripts see the API's field names.
//
// Cell values are untrusted, because tenants choose names and providers write error messages. Text
// output therefore replaces control characters, and CSV output escapes spreadsheet formulas.
package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
)

// Format is the value of the -o flag.
type Format string

// The output formats.
const (
	FormatTable Format = "table"
	FormatWide  Format = "wide" // a table with all columns
	FormatJSON  Format = "json"
	FormatYAML  Format = "yaml"
	FormatCSV   Format = "csv"
	FormatHTML  Format = "html"  // for billing statements only
	FormatFOCUS Format = "focus" // CSV with the FinOps FOCUS columns, for billing statements only
)

var formats = []Format{FormatTable, FormatWide, FormatJSON, FormatYAML, FormatCSV, FormatHTML, FormatFOCUS}

// Set implements pflag.Value.
func (f *Format) Set(s string) error {
	if !slices.Contains(formats, Format(s)) {
		return fmt.Errorf("unknown format %q; use table, wide, json, yaml, csv, html or focus", s)
	}
	*f = Format(s)
	return nil
}

// String implements pflag.Value.
func (f *Format) String() string { return string(*f) }

// Type implements pflag.Value.
func (f *Format) Type() string { return "format" }

// WriteJSON writes value as indented JSON, followed by a newline.
func WriteJSON(w io.Writer, value any) error {
	raw, err := EncodeJSON(value)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	if err := json.Indent(&out, bytes.TrimSpace(raw), "", "  "); err != nil {
		return fmt.Errorf("indent json: %w", err)
	}
	out.WriteByte('\n')
	return Write(w, out.Bytes())
}

// EncodeJSON returns value as one line of JSON, without HTML escaping.
func EncodeJSON(value any) ([]byte, error) {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(value); err != nil {
		return nil, fmt.Errorf("encode json: %w", err)
	}
	return out.Bytes(), nil
}

// WriteYAML writes value as YAML, using the field names of its JSON encoding.
func WriteYAML(w io.Writer, value any) error {
	out, err := documents.Marshal(value)
	if err != nil {
		return err
	}
	return Write(w, out)
}

// Write writes b to w and adds context to any error.
func Write(w io.Writer, b []byte) error {
	if _, err := w.Write(b); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	return nil
}

// Printable replaces non-printable characters with '?', so that untrusted text cannot send escape
// sequences to a terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
}
