package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// shellBlocks joins the sh code blocks of a Markdown page into a script that stops at the first error.
func shellBlocks(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", page))
	requireNoError(t, err)
	script := "set -eu\n"
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		script += block[1]
	}
	return script
}

// The commands in the README and in docs/ run verbatim against the node of `make run`, and print the
// output that the README shows.
func TestDocumentedCommandsWork(t *testing.T) {
	t.Parallel()
	n := startDevNode(t)
	checkout := filepath.Join(n.Dir, "checkout")
	requireNoError(t, os.MkdirAll(filepath.Join(checkout, ".bulkhead"), 0o700))
	requireNoError(t, os.Symlink(programDir(), filepath.Join(checkout, "bin")))
	requireNoError(t, os.Symlink(filepath.Join(n.DataDir, "dev.env"), filepath.Join(checkout, ".bulkhead/dev.env")))
	pages, err := filepath.Glob("../../docs/*/*.md")
	requireNoError(t, err)
	ran := 0
	for _, page := range append([]string{"../../README.md"}, pages...) {
		page = strings.TrimPrefix(page, "../../")
		script := shellBlocks(t, page)
		hasOwnTest := page == "docs/guides/plugins.md" || page == "docs/migration/litellm.md"
		if hasOwnTest || !strings.Contains(script, "bulkhead") {
			continue
		}
		ran++
		// A usage report waits only a second for pending usage, which may be too short on a slow machine.
		if page == "README.md" {
			script += "for i in $(seq 60); do bin/bulkhead usage | grep -q ^acme && break; sleep 1; done; bin/bulkhead usage\n"
		}
		cmd := exec.Command("sh", "-c", script)
		cmd.Dir, cmd.Env = checkout, append(os.Environ(), "PWD="+checkout, "HOME="+n.Dir)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", page, err, out)
		} else if page == "README.md" {
			checkReadmeOutput(t, string(out))
		}
	}
	if ran < 8 {
		t.Errorf("only %d pages have commands", ran)
	}
}

// checkReadmeOutput compares out with the output blocks of the README: a JSON response except for its
// ID, and the start of each table row.
func checkReadmeOutput(t *testing.T, out string) {
	t.Helper()
	text, err := os.ReadFile("../../README.md")
	requireNoError(t, err)
	shown := regexp.MustCompile("(?s)```(json|text)\n(.*?)```").FindAllStringSubmatch(string(text), -1)
	if len(shown) < 2 {
		t.Errorf("the README shows %d outputs", len(shown))
	}
	for _, block := range shown {
		if block[1] == "json" {
			complete := regexp.MustCompile(`\n *`).ReplaceAllString(block[2], "")
			_, response, _ := strings.Cut(strings.TrimSuffix(complete, " ..."), `","`)
			if !strings.Contains(out, response) {
				t.Errorf("the output does not contain %s:\n%s", response, out)
			}
			continue
		}
		for line := range strings.Lines(block[2]) {
			words := strings.Fields(line)
			if len(words) > 0 && !regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(words[0])+` +`+regexp.QuoteMeta(words[1])[:1]).MatchString(out) {
				t.Errorf("there is no line like %q in\n%s", line, out)
			}
		}
	}
}
