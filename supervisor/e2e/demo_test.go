package e2e_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// timeZoneAtMidday returns a time zone in which it is about noon, so that no day ends during a test.
func timeZoneAtMidday() string {
	return fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12) // The sign of these names is reversed.
}

// startDemo starts `bulkhead dev --demo` with a provider key in its environment.
func startDemo(t *testing.T) *node {
	n := newNode(t)
	n.ConfigureDev("--demo")
	env := []string{"TZ=" + timeZoneAtMidday(), "OPENAI_API_KEY=sk-never-used"}
	// The demo must ignore provider keys even without the flag that the test bed passes.
	n.Args = slices.DeleteFunc(n.Args, func(arg string) bool { return arg == "--ignore-provider-keys" })
	n.Command = func(program string, args ...string) *exec.Cmd {
		return exec.Command("env", slices.Concat(env, []string{program}, args)...)
	}
	n.start()
	return n
}

// waitForMatch waits until text returns a match of pattern, and returns its submatches.
func waitForMatch(t *testing.T, pattern string, text func() string) (found []string) {
	t.Helper()
	eventually(t, pattern, func() error {
		got := text()
		found = regexp.MustCompile(pattern).FindStringSubmatch(got)
		if found == nil {
			return fmt.Errorf("not in\n%s", got)
		}
		return nil
	})
	return found
}

func TestDemoShowsWhatItAnnounces(t *testing.T) {
	longParallelTest(t)
	demo := startDemo(t)
	output := func() string { return fileText(t, filepath.Join(demo.Dir, "stdout")) }
	month := waitForMatch(t, `statement show (\S+)`, output)[1]

	t.Run("commands of the tour", func(t *testing.T) {
		tour := waitForMatch(t, `(?s)another shell:\n(.*)\n\n`, output)[1]
		shell := exec.CommandContext(t.Context(), "sh", "-euc", tour)
		shell.Dir = t.TempDir()
		out, err := shell.CombinedOutput()
		if err != nil {
			t.Fatalf("%v:\n%s", err, out)
		}
		for _, want := range []string{`support +chat-small`, `research +\w+ +spike`, `engineering, ` + month + `: [1-9]`, `email:1`, `"hello"`} {
			if !regexp.MustCompile(want).Match(out) {
				t.Errorf("no match of %s in:\n%s", want, out)
			}
		}
	})
	t.Run("only simulated providers", func(t *testing.T) {
		if providers := demo.forSubtest(t).mustRun("", "get", "providers"); strings.Contains(providers, "openai") {
			t.Errorf("the demo has set up a provider from its environment:\n%s", providers)
		}
	})
	t.Run("live masking", func(t *testing.T) {
		waitForMatch(t, `charged twice on my card \[`, func() string {
			return demo.forSubtest(t).mustRun("", "logs", "--tenant", "support", "--content", "--limit", "5", "-o", "json")
		})
	})
	t.Run("worker crash", func(t *testing.T) {
		story := waitForMatch(t, `(?s)kill -9 (\d+).*process (\d+) now serves .* responses \(failed requests: (\d+)\)`, output)
		if story[1] == story[2] || story[3] != "0" {
			t.Errorf("want a new worker and an unaffected neighbor: %s", story[0])
		}
	})
	t.Run("top", func(t *testing.T) {
		waitForMatch(t, `research has used up its daily budget`, output)
		checkTopShowsExhaustedBudget(t, demo.forSubtest(t))
	})
	t.Run("restart repeats no history", func(t *testing.T) {
		n := demo.forSubtest(t)
		pastUsage := func() string {
			return n.mustRun("", "usage", "report", "--by", "tenant,day", "--to", "yesterday", "-o", "csv")
		}
		before := pastUsage()
		demo.stop()
		demo.start()
		if after := pastUsage(); after != before || strings.Count(before, "\n") < 100 {
			t.Errorf("past usage before the restart:\n%s\nand after it:\n%s", before, after)
		}
	})
}

// checkTopShowsExhaustedBudget checks `bulkhead top` on the demo, both in a pipe and on terminals of several sizes.
func checkTopShowsExhaustedBudget(t *testing.T, n *node) {
	piped := func() string { return n.mustRun("", "top") }
	waitForMatch(t, `^TENANT[^\x1b]*\nresearch .* 2[45]\.\d+ USD +(99|100)% \[=+ ?\] cost per day\n[^\x1b]*$`, piped)
	waitForMatch(t, `(?s)demo +leader +alive.*\x1b\[31mresearch`, func() string { return n.captureTopCommandScreen(100, 24, "NO_COLOR=") })
	waitForMatch(t, `research.*cost per day`, func() string { return n.captureTopCommandScreen(80, 24, "NO_COLOR=1") })

	small := strings.ReplaceAll(n.captureTopCommandScreen(40, 8, "NO_COLOR=1"), "\x1b[K\r", "")
	if strings.Contains(small, "\x1b") || strings.Count(small, "\n") != 7 || !strings.HasSuffix(small, "and 4 more") {
		t.Errorf("want 8 lines without color: %q", small)
	}
	for line := range strings.Lines(small) {
		if utf8.RuneCountInString(line) > 40 {
			t.Errorf("wider than the terminal: %q", line)
		}
	}
}

// captureTopCommandScreen returns the first screen of `bulkhead top` on a terminal of the given size. It also
// checks that an interrupt ends the command with status 0 and restores the terminal.
func (n *node) captureTopCommandScreen(width, height uint16, env string) string {
	n.t.Helper()
	screen, terminal := openTerminal(n.t, width, height)
	cmd := exec.CommandContext(n.t.Context(), programPath("bulkhead"), "top", "--addr", n.AdminURL)
	cmd.Env = []string{"BULKHEAD_TOKEN=" + n.Token, env}
	cmd.Stdout = terminal
	cmd.Stderr = terminal
	requireNoError(n.t, cmd.Start())
	defer time.AfterFunc(testbed.Timeout, func() { cmd.Process.Kill() }).Stop()
	terminal.Close()
	in, text := bufio.NewReader(screen), ""
	for !strings.HasSuffix(text, "\x1b[J") {
		more, err := in.ReadString('J')
		text += more
		if err != nil {
			n.t.Fatalf("%v after %q", err, text)
		}
	}
	requireNoError(n.t, cmd.Process.Signal(os.Interrupt))
	rest, _ := io.ReadAll(in) // Reading a closed terminal ends with EIO.
	if err := cmd.Wait(); err != nil || !strings.HasSuffix(string(rest), "\x1b[?1049l") {
		n.t.Errorf("top ends with %v and %q", err, rest)
	}
	return strings.TrimSuffix(strings.TrimPrefix(text, "\x1b[?1049h\x1b[H"), "\x1b[J")
}

// openTerminal returns both ends of a pseudo-terminal.
func openTerminal(t testing.TB, width, height uint16) (screen, terminal *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("pseudo-terminals are unavailable:", err)
	}
	t.Cleanup(func() { screen.Close() })
	fd := int(screen.Fd())
	requireNoError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	requireNoError(t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Col: width, Row: height}))
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	requireNoError(t, err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	requireNoError(t, err)
	return screen, terminal
}
