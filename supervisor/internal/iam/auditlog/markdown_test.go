package auditlog

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write COMPLIANCE.md anew")

// TestCoverageIsDocumented compares the page that auditors read with the table.
func TestCoverageIsDocumented(t *testing.T) {
	const page = "../../../../COMPLIANCE.md"
	want := markdown()
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(have) != want {
		t.Error("COMPLIANCE.md is not the table: run go test -run Documented ./supervisor/internal/iam/auditlog -update, and read what changed")
	}
}

// markdown returns Coverage as a Markdown document with one table per standard.
func markdown() string {
	var b strings.Builder
	b.WriteString("# Compliance\n\n" +
		"Which events of the audit trail meet which items of standards, and the tests that show it. Generated from the table of\n" +
		"`supervisor/internal/iam/auditlog`, which `bulkhead audit coverage` prints; a test keeps the two equal, and each action and each test that is\n" +
		"named exists. That an organisation meets a standard is for its assessor to say.\n\n" +
		"Events are operations of the admin API (who may do them: [TABLE](supervisor/internal/iam/access/TABLE.md)) and what a node records by itself.\n" +
		"A row without events is about every record. `go test -run NAME ./...` runs a test.\n")
	standard := ""
	for _, c := range Coverage() {
		if c.Standard != standard {
			standard = c.Standard
			fmt.Fprintf(&b, "\n## %s\n\n| item | asks for | met by | events | tests |\n|---|---|---|---|---|\n", standard)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", c.Item, c.Requirement, c.Implementation, quoted(c.Actions), quoted(c.Tests))
	}
	return b.String()
}

// quoted returns the names in backquotes, separated by commas.
func quoted(names []string) string {
	out := slices.Clone(names)
	for i := range out {
		out[i] = "`" + out[i] + "`"
	}
	return strings.Join(out, ", ")
}
