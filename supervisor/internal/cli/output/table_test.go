package output

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestEscapeFormulaQuotesSpreadsheetFormulas(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "acme": "acme", "0.25": "0.25", "-5": "-5", "-0.25": "-0.25", "bh_...Ab1c": "bh_...Ab1c",
		"=1+1": "'=1+1", "+1": "'+1", "@SUM(A1)": "'@SUM(A1)", "-1+cmd|x": "'-1+cmd|x", "-": "'-", "\t=1": "'\t=1", "\r=1": "'\r=1", "\n=1": "'\n=1",
		"a;=1+1": "a;'=1+1", "＝1": "'＝1", "a-b;c=d": "a-b;c=d",
	} {
		if got := EscapeFormula(in); got != want {
			t.Errorf("harmless(%q) = %q, want %q", in, got, want)
		}
	}
}

// Text tables show local time and name the time zone. CSV keeps RFC 3339.
func TestTextTableShowsLocalTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	tb := Table{Columns: []string{"started_at", "note"}}
	tb.Add("2026-12-24T23:42:07.123Z", "2026-12-24")
	tb.Add("2026-07-01T10:00:00Z", "")
	tb.Add("", "x")
	var text, sheet bytes.Buffer
	if err := errors.Join(tb.writeTextAt(&text, time.Date(2026, 12, 25, 0, 0, 0, 0, berlin)), tb.WriteCSV(&sheet, false)); err != nil {
		t.Fatal(err)
	}
	if want := "STARTED AT CET            NOTE\n2026-12-25 00:42:07       2026-12-24\n2026-07-01 12:00:00 CEST  -\n-                         x\n"; text.String() != want {
		t.Errorf("got\n%swant\n%s", &text, want)
	}
	if !strings.Contains(sheet.String(), "2026-12-24T23:42:07.123Z") {
		t.Errorf("csv: %s", &sheet)
	}
}

func FuzzCSV(f *testing.F) {
	f.Add("=cmd|' /C calc'!A0", "a\"b,c")
	f.Fuzz(func(t *testing.T, a, b string) {
		var out bytes.Buffer
		tb := Table{Columns: []string{"a", "b"}}
		tb.Add(a, b)
		if err := tb.WriteCSV(&out, false); err != nil {
			t.Fatal(err)
		}
		rows, err := csv.NewReader(&out).ReadAll()
		if err != nil || len(rows) != 2 || len(rows[1]) != 2 {
			t.Fatalf("the output cannot be parsed: %v, %v", rows, err)
		}
		for i, cell := range rows[1] {
			if want := strings.ReplaceAll(EscapeFormula([]string{a, b}[i]), "\r\n", "\n"); cell != want {
				t.Errorf("cell %q, want %q", cell, want)
			}
			if cell != "" && strings.ContainsRune("=+@\t\r\n", rune(cell[0])) {
				t.Errorf("cell %q starts a formula", cell)
			}
		}
	})
}

func TestTableFromJSONMergesOptionalColumns(t *testing.T) {
	got, err := TableFromJSON([]json.RawMessage{
		[]byte(`{"month":"2026-11","cost":"1"}`),
		[]byte(`{"month":"2026-12","tenant":"acme","cost":"2"}`),
		[]byte(`{"cost":"3","note":null}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	want := Table{
		Columns: []string{"month", "tenant", "cost", "note"},
		Rows:    [][]string{{"2026-11", "", "1", ""}, {"2026-12", "acme", "2", ""}, {"", "", "3", ""}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
