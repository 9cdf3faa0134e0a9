package repotest

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

func TestMarkdownLinksLeadToExistingFilesAndHeadings(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s:"]+)\)`)
	pages := readFiles(t, ".md")
	for page, text := range pages {
		for _, match := range link.FindAllStringSubmatch(text, -1) {
			file, anchor, _ := strings.Cut(match[1], "#")
			target := page
			if file != "" {
				target = path.Join(path.Dir(page), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link to %s: %v", page, match[1], err)
			} else if anchor != "" && !slices.Contains(headingAnchors(pages[target]), anchor) {
				t.Errorf("%s: link to %s: no such heading", page, match[1])
			}
		}
	}
}

// headingAnchors returns the anchors that GitHub generates for the headings of a Markdown page.
func headingAnchors(text string) []string {
	var anchors []string
	for _, match := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
		anchors = append(anchors, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, match[1]))
	}
	return anchors
}

// A path is recognized if it is in backquotes and starts with a top-level directory.
func TestPathsInDocumentsExist(t *testing.T) {
	quotedPath := regexp.MustCompile("`((?:cluster|configs|docs|gpu|plugins|scripts|supervisor|worker)/[a-z0-9_./-]+)`")
	for page, text := range readFiles(t, ".md") {
		if page == "CHANGELOG.md" {
			continue
		}
		for _, match := range quotedPath.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(match[1]); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
}

// `go test -run` passes if its pattern matches no test, so a renamed test would go unnoticed.
func TestTestsCitedInDocumentsAndMakefileExist(t *testing.T) {
	declared := map[string]bool{}
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	for _, text := range readFiles(t, ".go") {
		for _, match := range declaration.FindAllStringSubmatch(text, -1) {
			declared[match[1]] = true
		}
	}

	citation := regexp.MustCompile(`\bTest[A-Z]\w+`)
	pages := readFiles(t, ".md")
	for _, file := range []string{"Makefile", "scripts/tools/smoke-tests.txt"} {
		pages[file] = readFile(t, file)
	}
	for page, text := range pages {
		for _, name := range citation.FindAllString(text, -1) {
			if !declared[name] {
				t.Errorf("%s cites %s, which does not exist", page, name)
			}
		}
	}
}

// The language of a code block determines how it is tested: "sh" blocks are run, "yaml" blocks are validated, and in
// "console" blocks only the commands and flags are checked. Another name for these languages would evade the tests.
func TestCodeBlocksInUserDocumentationDeclareALanguageByItsTestedName(t *testing.T) {
	rejected := []string{"", "bash", "shell", "zsh", "yml"}
	fence := regexp.MustCompile("(?m)^```(.*)$")
	for page, text := range readFiles(t, ".md") {
		if page != "README.md" && !strings.HasPrefix(page, "docs/") {
			continue
		}
		for i, match := range fence.FindAllStringSubmatch(text, -1) {
			opensBlock := i%2 == 0
			if opensBlock && slices.Contains(rejected, match[1]) {
				t.Errorf("%s: block %d is marked %q; use sh, console, yaml, text or another language", page, i/2+1, match[1])
			}
		}
	}
}

func TestReadmeStaysShort(t *testing.T) {
	if lines := strings.Count(readFile(t, "README.md"), "\n"); lines > 130 {
		t.Errorf("README.md has %d lines; move details to docs/", lines)
	}
}

// The decision records have an index of their own.
func TestDocumentationIndexLinksToEveryPage(t *testing.T) {
	for page := range readFiles(t, ".md") {
		indexPath := "docs/README.md"
		if isWithin(page, "docs/adr") && page != "docs/adr/README.md" {
			indexPath = "docs/adr/README.md"
		}
		relative, isBelowIndex := strings.CutPrefix(page, path.Dir(indexPath)+"/")
		if isBelowIndex && page != indexPath && !strings.Contains(readFile(t, indexPath), "]("+relative+")") {
			t.Errorf("%s has no link to %s", indexPath, page)
		}
	}
}
