package auditlog

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

const repoRoot = "../../../.."

var updateGolden = flag.Bool("update", false, "regenerate docs/about/compliance.md")

func TestComplianceControlsCiteOnlyExistingAuditActionsAndTestFunctions(t *testing.T) {
	isRecorded := map[string]bool{}
	for _, rule := range access.Table() {
		isRecorded[rule.Action] = !rule.Unaudited
	}
	for _, action := range Actions() {
		isRecorded[action] = true
	}
	isTest := repositoryTests(t)

	for _, control := range Coverage() {
		for _, action := range control.Actions {
			if !isRecorded[action] {
				t.Errorf("%s %s names the action %s, which is never recorded", control.Standard, control.Item, action)
			}
		}
		for _, name := range control.Tests {
			if !isTest[name] {
				t.Errorf("%s %s names the test %s, which does not exist", control.Standard, control.Item, name)
			}
		}
	}
}

func TestEachComplianceRequirementIsDocumentedCompletelyAndOnlyOnce(t *testing.T) {
	covered := map[string]bool{}
	for _, control := range Coverage() {
		id := control.Standard + " " + control.Item
		if covered[id] {
			t.Errorf("%s is listed twice", id)
		}
		if control.Requirement == "" || control.Implementation == "" || len(control.Tests) == 0 {
			t.Errorf("%s is incomplete", id)
		}
		covered[id] = true
	}

	for standard, items := range map[string][]string{
		standardPCI:  {"10.2.1.1", "10.2.1.2", "10.2.1.3", "10.2.1.4", "10.2.1.5", "10.2.1.6", "10.2.1.7", "10.2.2", "10.5.1"},
		standardISO:  {"A.8.10", "A.8.15", "A.8.17"},
		standardNIST: {"AU-2", "AU-5", "AU-12"},
	} {
		for _, item := range items {
			if !covered[standard+" "+item] {
				t.Errorf("%s %s is not covered", standard, item)
			}
		}
	}
}

var testFuncPattern = regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)

// repositoryTests returns the names of all test functions in the repository. It ignores files that cannot be
// read, because concurrent tests may create and delete some.
func repositoryTests(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	err := filepath.WalkDir(repoRoot, func(path string, entry fs.DirEntry, _ error) error {
		name := filepath.Base(path)
		isIgnored := path != repoRoot && (strings.HasPrefix(name, ".") || name == "node_modules")
		if isIgnored && entry.IsDir() {
			return filepath.SkipDir
		}
		if strings.HasSuffix(name, "_test.go") {
			source, _ := os.ReadFile(path)
			for _, match := range testFuncPattern.FindAllSubmatch(source, -1) {
				names[string(match[1])] = true
			}
		}
		return nil
	})
	requireNoError(t, err)
	return names
}

func TestGeneratedComplianceDocumentIsUpToDate(t *testing.T) {
	path := filepath.Join(repoRoot, "docs/about/compliance.md")
	want := complianceMarkdown()
	if *updateGolden {
		requireNoError(t, os.WriteFile(path, []byte(want), 0o644))
	}

	got, err := os.ReadFile(path)
	requireNoError(t, err)
	if string(got) != want {
		t.Error("docs/about/compliance.md is out of date; run this test with -update")
	}
}

const complianceIntroduction = "# Compliance\n\n" +
	"This page maps items of compliance standards to the audit events that meet them and to the tests that demonstrate it. " +
	"It is generated from\n" +
	"the table in `supervisor/internal/iam/auditlog`, which `bulkhead audit coverage` also prints. " +
	"Tests check that the page matches the table and\n" +
	"that every listed action and test exists. Only an assessor can determine whether an organization complies with a standard.\n\n" +
	"An event is either an operation of the admin API (see the [permission table](../../supervisor/internal/iam/access/TABLE.md)) " +
	"or something that a node\n" +
	"records on its own. A row without events applies to every record. Run a test with `go test -run NAME ./...`.\n"

// complianceMarkdown formats Coverage with one table per standard.
func complianceMarkdown() string {
	var b strings.Builder
	b.WriteString(complianceIntroduction)
	standard := ""
	for _, c := range Coverage() {
		if c.Standard != standard {
			standard = c.Standard
			fmt.Fprintf(&b, "\n## %s\n\n| Item | Requirement | Implementation | Events | Tests |\n|---|---|---|---|---|\n", standard)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", c.Item, c.Requirement, c.Implementation, markdownCodeList(c.Actions), markdownCodeList(c.Tests))
	}
	return b.String()
}

// markdownCodeList formats names as comma-separated Markdown code spans.
func markdownCodeList(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return "`" + strings.Join(names, "`, `") + "`"
}
