package e2e_test

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const repositoryRoot = "../.."

// reportDelay is how long a report in the documentation may take to include the preceding requests.
const reportDelay = 20 * time.Second

var updateDocs = flag.Bool("update", false, "rewrite empty and outdated output blocks in the documentation")

var (
	// examplePattern matches an sh block, and the text or json block that directly follows it, if there is one.
	examplePattern = regexp.MustCompile("(?ms)^```sh\n(.*?)^```\n(?:\n```(?:text|json)\n(.*?)^```)?")
	// reportPattern matches commands that only print reports, which can be repeated.
	reportPattern = regexp.MustCompile(`^(?:(?:bin/)?bulkhead (?:usage|logs|limits)\b.*\n)+$`)
	wordPattern   = regexp.MustCompile(`[\w-]+`)
)

// docPage is a Markdown page of the documentation.
type docPage struct {
	path, text string
	examples   []docExample
}

// docExample is an sh block together with the output that the page shows for it.
type docExample struct {
	line     int
	commands string
	// The byte offsets of the shown output in the page. Both are -1 if the page shows none.
	outputStart, outputEnd int
}

func readDocPage(t *testing.T, path string) docPage {
	t.Helper()
	text, err := os.ReadFile(path)
	requireNoError(t, err)

	page := docPage{path: path, text: string(text)}
	for _, match := range examplePattern.FindAllStringSubmatchIndex(page.text, -1) {
		page.examples = append(page.examples, docExample{
			line:        1 + strings.Count(page.text[:match[0]], "\n"),
			commands:    page.text[match[2]:match[3]],
			outputStart: match[4],
			outputEnd:   match[5],
		})
	}
	return page
}

// run runs the page's examples in one shell and compares their output with the page. With -update, it writes
// the actual output to the page wherever the shown output is empty or does not match.
func (p docPage) run(t *testing.T, checkout *docCheckout) {
	shell := checkout.startShell()
	updated, copied := "", 0
	for _, example := range p.examples {
		position := fmt.Sprintf("%s:%d", strings.TrimPrefix(p.path, repositoryRoot+"/"), example.line)
		output := shell.run(position, example.commands)
		if example.outputStart < 0 {
			continue
		}

		shown := p.text[example.outputStart:example.outputEnd]
		if reportPattern.MatchString(example.commands) && firstMissingWord(shown, output) != "" {
			// Usage reaches the reports asynchronously. A lasting difference is reported below.
			_ = testbed.Retry(reportDelay, func() error {
				output = shell.run(position, example.commands)
				if word := firstMissingWord(shown, output); word != "" {
					return fmt.Errorf("the report lacks %q", word)
				}
				return nil
			})
		}

		missing := firstMissingWord(shown, output)
		switch {
		case shown != "" && missing == "":
		case *updateDocs:
			updated += p.text[copied:example.outputStart] + strings.TrimRight(output, "\n") + "\n"
			copied = example.outputEnd
			requireNoError(t, os.WriteFile(p.path, []byte(updated+p.text[copied:]), 0o644))
		case shown == "":
			t.Errorf("%s: the output block is empty; -update fills it in.", position)
		default:
			t.Errorf("%s: the shown output differs at %q; -update rewrites it.\n--- shown\n%s--- actual\n%s",
				position, missing, shown, output)
		}
	}
}

// firstMissingWord returns the first word of shown that does not appear in actual after the words before it, or
// "" if all do. It ignores words with digits, because identifiers, times and amounts differ between runs.
func firstMissingWord(shown, actual string) string {
	remaining := wordPattern.FindAllString(actual, -1)
	for _, word := range wordPattern.FindAllString(shown, -1) {
		if strings.ContainsAny(word, "0123456789") {
			continue
		}
		index := slices.Index(remaining, word)
		if index < 0 {
			return word
		}
		remaining = remaining[index+1:]
	}
	return ""
}

// docCheckout is a directory that resembles a checkout in which `make run` has started a node.
type docCheckout struct {
	node      *node
	dir       string
	env       []string // NAME=value entries in addition to the environment of the test
	addresses []string // alternating: an address in the documentation, and the address that replaces it
}

func newCheckout(n *node) *docCheckout {
	checkout := &docCheckout{
		node:      n,
		dir:       filepath.Join(n.Dir, "checkout"),
		addresses: []string{"http://127.0.0.1:8080", n.URL, "http://127.0.0.1:8081", n.AdminURL},
	}
	checkout.link(n.DataDir, ".bulkhead")
	return checkout
}

// link makes name, which is relative to the checkout, a symbolic link to target.
func (c *docCheckout) link(target, name string) {
	t := c.node.t
	t.Helper()
	target, err := filepath.Abs(target)
	requireNoError(t, err)

	path := filepath.Join(c.dir, name)
	requireNoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	requireNoError(t, os.Symlink(target, path))
}

// docShell is a shell in a docCheckout that keeps its variables from one example to the next.
type docShell struct {
	checkout *docCheckout
	stdin    io.Writer
	stdout   *bufio.Reader
}

// startShell starts a shell that exits at the first failing command. The shell and its children are killed
// when the test ends.
func (c *docCheckout) startShell() *docShell {
	t := c.node.t
	ctx, cancel := context.WithTimeout(context.Background(), 5*testbed.Timeout) // The plugin guide compiles a program.
	cmd := exec.CommandContext(ctx, "sh", "-eu")
	cmd.Dir = c.dir
	cmd.Env = append(cmd.Environ(), c.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

	stdin, err := cmd.StdinPipe()
	requireNoError(t, err)
	stdout, err := cmd.StdoutPipe()
	requireNoError(t, err)
	requireNoError(t, cmd.Start())
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // The error is the signal that cancel has sent.
	})
	return &docShell{checkout: c, stdin: stdin, stdout: bufio.NewReader(stdout)}
}

// run runs commands and returns their standard output and standard error, with the addresses of the documentation.
// If a command fails, run fails the test with a message that starts with position.
func (s *docShell) run(position, commands string) string {
	t := s.checkout.node.t
	t.Helper()
	scriptPath := filepath.Join(s.checkout.node.Dir, "example.sh")
	outputPath := filepath.Join(s.checkout.node.Dir, "example.out")
	writeFile(t, scriptPath, strings.NewReplacer(s.checkout.addresses...).Replace(commands))

	_, err := fmt.Fprintf(s.stdin, ". '%s' </dev/null >'%s' 2>&1; echo done\n", scriptPath, outputPath)
	requireNoError(t, err)
	_, exitErr := s.stdout.ReadString('\n')
	raw, err := os.ReadFile(outputPath)
	requireNoError(t, err)

	output := strings.NewReplacer(s.checkout.dir, ".", s.checkout.node.DataDir, ".bulkhead", "\r\n", "\n").Replace(string(raw))
	for pair := range slices.Chunk(s.checkout.addresses, 2) {
		output = strings.ReplaceAll(output, strings.TrimPrefix(pair[1], "http://"), strings.TrimPrefix(pair[0], "http://"))
	}
	if exitErr != nil {
		t.Fatalf("%s: a command failed.\n--- commands\n%s--- output\n%s", position, commands, output)
	}
	return output
}

// skipIfProgramIsMissing skips the test if the page's commands use curl or jq and that program is not
// installed, because `make test` requires only Go and make.
func (p docPage) skipIfProgramIsMissing(t *testing.T) {
	t.Helper()
	for _, program := range []string{"curl", "jq"} {
		isUsed := slices.ContainsFunc(p.examples, func(e docExample) bool { return strings.Contains(e.commands, program+" ") })
		if _, err := exec.LookPath(program); isUsed && err != nil {
			t.Skipf("the page needs %s: %v", program, err)
		}
	}
}
