package e2e_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// The events that `bulkhead dev --demo` announces really happen. The live dashboard `bulkhead top` shows them,
// both in a pipe and on a terminal.
func TestLiveDashboardCommandShowsTheEventsThatDemoModeAnnounces(t *testing.T) {
	longParallelTest(t)
	if now := time.Now().UTC(); now.Add(5*testbed.Timeout).Day() != now.Day() {
		t.Skip("the demo's budget and the counters of top reset at midnight UTC, which is too close")
	}
	n := newNode(t)
	n.ConfigureDev("--demo")
	n.start()
	shows := func(pattern string, text func() string) (found []string) {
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
	piped := func() string { return n.mustRun("", "top") }
	// Wait for a growing request count in three steps, so that a slow machine gets a full timeout for each.
	for _, requests := range []string{`\d+`, `[7-9]|\d\d+`, `1[4-9]|[2-9]\d|\d{3,}`} {
		shows(`\ninitech +\S+ +\S+ +(`+requests+`) `, piped)
	}
	narration := shows(`run out after [1-9].*\n.*kill -9 (\d+).*\n.*by process (\d+) .* acme had \d+ responses and (\d+) errors`, func() string {
		out, _ := os.ReadFile(filepath.Join(n.Dir, "stdout"))
		return string(out)
	})
	if narration[1] == narration[2] || narration[3] != "0" {
		t.Errorf("want a new worker and an unaffected neighbor: %s", narration[0])
	}
	shows(`^TENANT[^\x1b]*\ninitech +[\d.]+ +▁█ +\d+ +0 +[1-9]\d* +0\.0(19\d|200) USD +(99|100)% \[=+ ?\] cost per day\n[^\x1b]*$`, piped)

	shows(`(?s)dev +leader +alive.*\x1b\[31minitech`, func() string { return n.captureTopCommandScreen(100, 24, "NO_COLOR=") })
	shows(`initech.*cost per day`, func() string { return n.captureTopCommandScreen(80, 24, "NO_COLOR=1") })
	small := strings.ReplaceAll(n.captureTopCommandScreen(40, 8, "NO_COLOR=1"), "\x1b[K\r", "")
	if strings.Contains(small, "\x1b") || strings.Count(small, "\n") != 7 || !strings.HasSuffix(small, "and 2 more") {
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
