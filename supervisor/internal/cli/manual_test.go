package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"
)

func runOffline(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	if status := Main(t.Context(), args, Streams{Out: &out, Err: &out, Getenv: func(string) string { return "" }},
		Programs{}); status != ExitOK {
		t.Fatalf("%v: exit %d: %s", args, status, &out)
	}
	return out.String()
}

func TestEveryCommandHasValidExample(t *testing.T) {
	t.Parallel()
	for _, c := range allCommands((&app{}).rootCommand()) {
		if !strings.Contains(c.UsageString(), "Examples:\n  "+c.CommandPath()) {
			t.Errorf("%s has no example in examples.txt", c.CommandPath())
		}
	}
	for line := range strings.Lines(examples) {
		line, _, _ = strings.Cut(line, " #")
		line, _, _ = strings.Cut(line, " >")
		c, rest, err := (&app{}).rootCommand().Find(shellWord.FindAllString(line, -1)[1:])
		if err == nil {
			err = c.ParseFlags(rest)
		}
		if err == nil {
			err = c.ValidateArgs(c.Flags().Args())
		}
		if err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// If groff is installed, the pages must also render without warnings.
func TestEveryCommandHasManPageWithAllFlags(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runOffline(t, "man", dir)
	var files []string
	for _, c := range allCommands((&app{}).rootCommand()) {
		file := filepath.Join(dir, manPageName(c)+".1")
		files = append(files, file)
		page, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		_, options, _ := strings.Cut(strings.ReplaceAll(string(page), `\-`, "-"), ".SH OPTIONS")
		if strings.Contains(options, "(default 0s)") {
			t.Errorf("%s shows a default for a duration that has none", file)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && !strings.Contains(options, " --"+f.Name) {
				t.Errorf("%s lacks --%s", file, f.Name)
			}
		})
	}
	t.Run("groff", func(t *testing.T) {
		if _, err := exec.LookPath("groff"); err != nil {
			t.Skip("groff is not installed")
		}
		if out, err := exec.Command("groff", append([]string{"-man", "-Tutf8", "-wmac", "-wchar", "-wescape", "-Wbreak", "-z"},
			files...)...).CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

func TestCompletionScriptsHaveValidSyntax(t *testing.T) {
	t.Parallel()
	for _, shell := range []string{"bash", "zsh", "fish"} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(shell, "is not installed")
			}
			script, cmd := runOffline(t, "completion", shell), exec.Command(shell, "-n")
			cmd.Stdin, cmd.Env = strings.NewReader(script), []string{"HOME=" + t.TempDir()}
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(script, "__complete") {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func TestWaitIndicatorAppearsOnlyForSlowCallsOnTerminals(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		terminal   bool
		work       time.Duration
		kind, want string
	}{
		{true, 1500 * time.Millisecond, "xterm", "\r\x1b[Kwaiting for the node: 1s\r\x1b[K"},
		{true, time.Millisecond, "xterm", ""}, {true, time.Minute, "dumb", ""}, {false, time.Minute, "xterm", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			stop := (&app{streams: Streams{Err: &out, Progress: c.terminal,
				Getenv: func(string) string { return c.kind }}}).startWaitIndicator()
			time.Sleep(c.work)
			stop()
			if out.String() != c.want {
				t.Errorf("%+v: %q", c, &out)
			}
		})
	}
}
