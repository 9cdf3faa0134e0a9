package testbed

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// CheckMetricsReference returns an error unless the table below heading in the Markdown page at path describes exactly the
// metrics in scrape whose names match the regular expression include. scrape is in the Prometheus text format. If
// update is set, CheckMetricsReference rewrites the table instead.
func CheckMetricsReference(path, heading, scrape, include string, update bool) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	tablePattern := regexp.MustCompile(`(?ms)^` + regexp.QuoteMeta(heading) + `\n.*?^((?:\|[^\n]*\n)+)`)
	match := tablePattern.FindSubmatchIndex(page)
	if match == nil {
		return fmt.Errorf("%s has no table below %q", path, heading)
	}

	start, end := match[2], match[3]
	table := metricsTable(scrape, include)
	if update {
		return os.WriteFile(path, slices.Concat(page[:start], []byte(table), page[end:]), 0o644)
	}
	if string(page[start:end]) != table {
		return fmt.Errorf("%s is out of date; run this test with -update. The table below %q should be:\n%s", path, heading, table)
	}
	return nil
}

// metricsTable returns a Markdown table with the name, type, labels and help text of the included metrics.
func metricsTable(scrape, include string) string {
	family := regexp.MustCompile(`(?m)^# HELP ((?:` + include + `)\w*) (.*)\n# TYPE \w+ (\w+)\n\w+(\{.*\})?`)
	label := regexp.MustCompile(`[{,](\w+)="`)

	var table strings.Builder
	table.WriteString("| Metric | Type | Labels | Description |\n|---|---|---|---|\n")
	for _, match := range family.FindAllStringSubmatch(scrape, -1) {
		name, help := match[1], match[2]
		metricType, firstSeries := match[3], match[4]
		var labels []string
		for _, found := range label.FindAllStringSubmatch(firstSeries, -1) {
			if found[1] != "le" { // the bucket of a histogram
				labels = append(labels, "`"+found[1]+"`")
			}
		}
		fmt.Fprintf(&table, "| `%s` | %s | %s | %s |\n", name, metricType, strings.Join(labels, ", "), help)
	}
	return table.String()
}
