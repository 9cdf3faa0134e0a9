package e2e_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// programsUnderTest builds the programs under test on first use. They are not built in TestMain, because
// the test cache records only the source files that are read while a test runs.
var programsUnderTest *testbed.Programs

// identityProviderDir locates the identity providers that `make idps` builds.
var identityProviderDir = idpDir(cmp.Or(os.Getenv("BULKHEAD_BIN"), filepath.Join("..", "..", "bin")))

func TestMain(m *testing.M) { os.Exit(runTests(m)) }

func runTests(m *testing.M) int {
	if host, ok := strings.CutPrefix(filepath.Base(os.Args[0]), restrictedBinaryNamePrefix); ok {
		fmt.Fprintln(os.Stderr, execRestricted(host))
		return 1
	}

	var err error
	programsUnderTest, err = testbed.NewPrograms(filepath.Join("..", ".."), os.Getenv("BULKHEAD_BIN"))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer programsUnderTest.Close()
	defer stopSharedNode()
	return m.Run()
}

// programPath returns the path of a program under test and builds it if necessary. It panics if the
// build fails, because every other test would fail for the same reason.
func programPath(name string) string {
	path, err := programsUnderTest.Path(name)
	if err != nil {
		panic(err)
	}
	return path
}

// programDir returns the directory that holds the binaries under test: bulkhead, its worker and every other
// program that has been built so far.
func programDir() string { return filepath.Dir(programPath("bulkhead")) }

// longParallelTest skips the test under -short and otherwise runs it in parallel with others.
func longParallelTest(t *testing.T) {
	t.Helper()
	skipIfShort(t)
	t.Parallel()
}

// skipIfShort skips the test under -short. It is for tests that need the CPU to themselves.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long end-to-end test; `make smoke` or `make check` runs it")
	}
}

// eventually fails the test unless attempt succeeds within testbed.Timeout. Unlike
// testbed.Eventually, it reports the error of the last attempt.
func eventually(t testbed.TB, description string, attempt func() error) {
	t.Helper()
	if err := testbed.Retry(testbed.Timeout, attempt); err != nil {
		t.Fatalf("waiting until %s: %v", description, err)
	}
}

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// decode parses text as JSON and fails the test if it is invalid.
func decode[T any](t testing.TB, text string) T {
	t.Helper()
	var v T
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v in %q", err, text)
	}
	return v
}

func freePort(t testing.TB) int {
	t.Helper()
	port, err := testbed.FreePort()
	requireNoError(t, err)
	return port
}

// fileSize returns the size of a file in bytes, or 0 if it does not exist.
func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// openForAppend opens or creates a file and closes it when the test ends.
func openForAppend(t testing.TB, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	requireNoError(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func writeFile(t testing.TB, path, text string) {
	t.Helper()
	requireNoError(t, os.WriteFile(path, []byte(text), 0o600))
}

// copyTree replaces the directory to with an exact copy of from, as restoring a disk image would.
func copyTree(t testing.TB, from, to string) {
	t.Helper()
	requireNoError(t, os.RemoveAll(to))
	if out, err := exec.Command("cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}

// startUpstream starts a fake provider that is shut down when the test ends.
func startUpstream(t testing.TB) *testbed.Upstream {
	upstream := testbed.StartUpstream()
	t.Cleanup(upstream.Close)
	return upstream
}

// chatBody returns a chat request for the route "model". Each of fields is an additional JSON
// member, such as `"stream":true`.
func chatBody(prompt string, fields ...string) string { return chatBodyFor("model", prompt, fields...) }

// echoBody is like chatBody for the model "echo".
func echoBody(prompt string, fields ...string) string { return chatBodyFor("echo", prompt, fields...) }

// chatBodyFor is like chatBody for any model.
func chatBodyFor(model, prompt string, fields ...string) string {
	members := append([]string{
		`"model":"` + model + `"`,
		`"messages":[{"role":"user","content":` + quote(prompt) + `}]`,
	}, fields...)
	return "{" + strings.Join(members, ",") + "}"
}

func quote(s string) string { return fmt.Sprintf("%q", s) }

// unexpectedResult explains why a polled condition does not hold yet. It returns err if the poll
// failed, and otherwise an error that shows the result.
func unexpectedResult(result any, err error) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("unexpected result: %+v", result)
}
