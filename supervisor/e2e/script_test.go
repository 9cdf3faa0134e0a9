package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/rogpeppe/go-internal/testscript"
)

// TestCLIScenarios runs the CLI scenarios in testdata. Each script starts its own node, so the scripts
// also verify the instructions that the node prints.
func TestCLIScenarios(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:         "testdata",
		WorkdirRoot: t.TempDir(), // By default, scripts that -run skips prevent the directory's removal.
		Setup:       setUpScript,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": scriptRequireExitStatus, "ready": scriptWaitForNodeReady, "mode": scriptCheckFileMode,
			"request": scriptRequest, "requestuntil": scriptRequestUntil, "waitusage": scriptWaitUsage,
			"setline": scriptSetVarFromMatch, "lines": scriptCheckLineCount, "match": scriptWaitForFileMatch, "pgrep": scriptPgrep, "stop": scriptStopNodes,
		},
	})
}

func setUpScript(e *testscript.Env) error {
	// The script's work directory includes its name, which would make Unix socket paths too long.
	temp, err := os.MkdirTemp("", "e2e-")
	if err != nil {
		return err
	}
	e.Defer(func() { os.RemoveAll(temp) })
	e.Setenv("TMPDIR", temp)
	e.Setenv("HOME", e.WorkDir)
	e.Setenv("PATH", programDir()+string(filepath.ListSeparator)+e.Getenv("PATH"))
	e.Setenv("ECHO_PLUGIN", programPath("bulkhead-provider-echo"))
	return nil
}

// scriptRequireExitStatus implements `exits STATUS PROGRAM ARGS...`, which runs a program and requires the
// exit status. STATUS may list alternatives, as in 0|1.
func scriptRequireExitStatus(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits STATUS PROGRAM ARGS...")
	}
	code := 0
	err := ts.Exec(args[1], args[2:]...)
	var exit interface{ ExitCode() int }
	if errors.As(err, &exit) {
		code = exit.ExitCode()
	} else if err != nil {
		ts.Fatalf("%v", err)
	}
	if !slices.Contains(strings.Split(args[0], "|"), strconv.Itoa(code)) {
		ts.Fatalf("exit status %d, want %s", code, args[0])
	}
}

// scriptWaitForNodeReady implements `ready DATA`, which waits until the node with that data directory is
// ready and exports the variables of its dev.env.
func scriptWaitForNodeReady(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: ready DATA")
	}
	eventually(scriptTB{ts}, "the node is ready", func() error {
		b, err := os.ReadFile(ts.MkAbs(filepath.Join(args[0], "dev.env")))
		if err != nil {
			return err
		}
		env := testbed.ParseEnv(b)
		if err := testbed.CheckReady(env["BULKHEAD_ADDR"], nil); err != nil {
			return err
		}
		for key, v := range env {
			ts.Setenv(key, v)
		}
		return nil
	})
}

// scriptTB adapts a script to testbed.TB.
type scriptTB struct{ *testscript.TestScript }

func (scriptTB) Helper() {}

// scriptCheckFileMode implements `mode MODE FILE`, which checks a file's octal permissions.
func scriptCheckFileMode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: mode MODE FILE")
	}
	st, err := os.Stat(ts.MkAbs(args[1]))
	ts.Check(err)
	if got := fmt.Sprintf("%04o", st.Mode().Perm()); got != args[0] {
		ts.Fatalf("%s has mode %s, want %s", args[1], got, args[0])
	}
}

// scriptRequest implements `request STATUS KEY MODEL [ENDPOINT]`, which sends one inference
// request, requires the HTTP status and prints the response body.
func scriptRequest(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 || len(args) > 4 {
		ts.Fatalf("usage: request STATUS KEY MODEL [ENDPOINT]")
	}
	a := sendScriptRequest(ts, args)
	fmt.Fprintln(ts.Stdout(), a.Body)
	if strconv.Itoa(a.Status) != args[0] {
		ts.Fatalf("status %s, want %s", a, args[0])
	}
}

// scriptRequestUntil implements `requestuntil`, which repeats a request until it gets the status.
func scriptRequestUntil(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 || len(args) > 4 {
		ts.Fatalf("usage: requestuntil STATUS KEY MODEL [ENDPOINT]")
	}
	eventually(scriptTB{ts}, "the status is "+args[0], func() error {
		if a := sendScriptRequest(ts, args); strconv.Itoa(a.Status) != args[0] {
			return fmt.Errorf("status %s", a)
		}
		return nil
	})
}

func sendScriptRequest(ts *testscript.TestScript, args []string) testbed.Response {
	n := &testbed.Node{URL: ts.Getenv("BULKHEAD_URL")}
	endpoint, body := "chat/completions", chatBodyFor(args[2], "hello")
	switch {
	case len(args) == 4 && args[3] == "models":
		endpoint, body = "models", ""
	case len(args) == 4:
		endpoint, body = args[3], fmt.Sprintf(`{"model":%q,"input":"hello","prompt":"hello"}`, args[2])
	}
	resp, err := n.Send(context.Background(), args[1], endpoint, body)
	ts.Check(err)
	return resp
}

// scriptWaitUsage implements `waitusage TENANT REQUESTS`, which waits until the ledger has that
// number of requests for the tenant.
func scriptWaitUsage(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: waitusage TENANT REQUESTS")
	}
	eventually(scriptTB{ts}, "the requests are in the ledger", func() error {
		if err := ts.Exec("bulkhead", "usage", "report", "--by", "tenant", "--tenant", args[0], "-o", "json"); err != nil {
			return err
		}
		if out := ts.ReadFile("stdout"); !strings.Contains(out, `"requests": `+args[1]+",") {
			return errors.New(out)
		}
		return nil
	})
}

// scriptSetVarFromMatch implements `setline NAME PATTERN FILE`, which sets a variable to the first
// submatch of the pattern in the file.
func scriptSetVarFromMatch(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: setline NAME PATTERN FILE")
	}
	m := compileMultiline(ts, args[1]).FindStringSubmatch(ts.ReadFile(args[2]))
	if len(m) < 2 {
		ts.Fatalf("%q is not in %s", args[1], args[2])
	}
	ts.Setenv(args[0], m[1])
}

// scriptCheckLineCount implements `lines COUNT FILE`, which checks the number of lines in a file.
func scriptCheckLineCount(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: lines COUNT FILE")
	}
	if n := strings.Count(ts.ReadFile(args[1]), "\n"); strconv.Itoa(n) != args[0] {
		ts.Fatalf("%d lines, want %s", n, args[0])
	}
}

// scriptWaitForFileMatch implements `match PATTERN FILE`, which waits until the file matches the pattern.
// `! match` requires that the file does not match now.
func scriptWaitForFileMatch(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: match PATTERN FILE")
	}
	re := compileMultiline(ts, args[0])
	if neg {
		if re.MatchString(ts.ReadFile(args[1])) {
			ts.Fatalf("%q is in %s", args[0], args[1])
		}
		return
	}
	testbed.Eventually(scriptTB{ts}, args[0]+" in "+args[1], func() bool { return re.MatchString(ts.ReadFile(args[1])) })
}

func compileMultiline(ts *testscript.TestScript, text string) *regexp.Regexp {
	re, err := regexp.Compile("(?m)" + text)
	ts.Check(err)
	return re
}

// scriptPgrep implements `pgrep TITLE`, which waits until one of the script's nodes has a process
// with that command line. `! pgrep` waits until there is none.
func scriptPgrep(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 1 {
		ts.Fatalf("usage: pgrep NAME")
	}
	hasTitle := func(p testbed.ProcessInfo) bool { return testbed.ProcessTitle(p.PID) == args[0] }
	testbed.Eventually(scriptTB{ts}, fmt.Sprintf("process %q (present: %t)", args[0], !neg), func() bool {
		found := slices.ContainsFunc(ts.BackgroundCmds(), func(cmd *exec.Cmd) bool {
			return slices.ContainsFunc(testbed.ProcessTree(cmd.Process.Pid), hasTitle)
		})
		return found != neg
	})
}

// scriptStopNodes implements `stop`, which sends SIGTERM to the script's nodes.
func scriptStopNodes(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: stop")
	}
	for _, c := range ts.BackgroundCmds() {
		ts.Check(c.Process.Signal(syscall.SIGTERM))
	}
}
