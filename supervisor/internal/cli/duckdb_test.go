package cli_test

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// The export and query shown in docs/guides/billing-faq.md must give exact results.
func TestParquetExportIsReadableByDuckDB(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath(cmp.Or(os.Getenv("DUCKDB"), "duckdb"))
	if err != nil {
		t.Skipf("DuckDB is not installed; set DUCKDB=$(scripts/tools/find-program.sh duckdb duckdb-cli --version): %v", err)
	}
	page, err := os.ReadFile("../../../docs/guides/billing-faq.md")
	if err != nil {
		t.Fatal(err)
	}
	shown := regexp.MustCompile("```console\nbulkhead (.*)\nduckdb -c \"(.*)\"\n```").FindStringSubmatch(string(page))
	if shown == nil {
		t.Fatal("the page contains no query")
	}
	s, f := startNodeWithTeams(t)
	last, before := previousMonths()
	recordUsage(t, f, "fraud", before+"-28", "small", 7*oneUSD)
	for _, edit := range []func(*receipt.Receipt){
		func(*receipt.Receipt) {}, func(r *receipt.Receipt) { r.Cost++ },
		func(r *receipt.Receipt) { r.Model = "large" }, func(r *receipt.Receipt) { r.Currency = "EUR" },
	} {
		recordUsage(t, f, "fraud", last+"-03", "small", 9_000_000*oneUSD, edit)
	}
	dir := t.TempDir()
	args := strings.Fields(strings.ReplaceAll(shown[1], "2026-11", last))
	args[len(args)-1] = filepath.Join(dir, args[len(args)-1])
	s.mustRun(args...)
	cmd := exec.CommandContext(t.Context(), program, "-csv", "-c", shown[2])
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	want := "cost_center,model,month,currency,cost\n" +
		"CC-1,small," + last + ",USD,18000000.000000000001\n"
	if err != nil || !strings.HasPrefix(string(out), want) ||
		!strings.Contains(string(out), "CC-1,large,"+last+",USD,9000000.000000000000\n") || strings.Count(string(out), "\n") != 4 {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
	s.mustFail(2, "--format excel", "usage", "export", "--format", "excel")
}
