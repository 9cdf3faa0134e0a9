package spawn

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/goleak"
)

// envEscapeProgram passes the path of the escape program to a test binary that another test has started.
// unprivilegedUID is the UID of an unprivileged user.
const (
	envEscapeProgram = "BULKHEAD_TEST_FIXTURE"
	unprivilegedUID  = 65534
)

// testTimeout limits operations that could hang.
const testTimeout = 30 * time.Second

// sandboxEscapeProgram is the path of the compiled test program that tries to break out of its sandbox.
var sandboxEscapeProgram string

func TestMain(m *testing.M) {
	if os.Args[0] == "bulkhead-spawner" {
		os.Exit(Main())
	}
	code, err := withEscapeProgram(m.Run)
	if err == nil && code == 0 {
		err = goleak.Find()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// withEscapeProgram builds the test program that tries to break out of its sandbox, statically linked like the real
// worker, and calls run.
func withEscapeProgram(run func() int) (int, error) {
	if sandboxEscapeProgram = os.Getenv(envEscapeProgram); sandboxEscapeProgram != "" {
		return run(), nil
	}
	dir, err := os.MkdirTemp("", "bulkhead-spawn-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil {
		return 1, err
	}
	sandboxEscapeProgram = filepath.Join(dir, "escape")
	if err := testbed.Build("", sandboxEscapeProgram, "github.com/bulkhead-ai/bulkhead/worker/internal/sandbox/testdata/escape"); err != nil {
		return 1, err
	}
	return run(), nil
}

// escapeInstructions tell the escape program which sandbox to apply and which attempts to make.
type escapeInstructions struct {
	Sandbox  control.Sandbox   `json:"sandbox"`
	Profile  int               `json:"profile"`
	Attempts []string          `json:"attempts"`
	Params   map[string]string `json:"params"`
	Wait     bool              `json:"wait"`
}

// escapeReport is a message from the escape program: its sandbox layers, or the outcome of an attempt.
type escapeReport struct {
	Name   string          `json:"name"`
	Err    string          `json:"err"`
	Layers []control.Layer `json:"layers"`
}

// startSpawner starts a spawner that is closed when the test ends. change may modify its Config.
func startSpawner(t testing.TB, change func(*Config)) *Spawner {
	t.Helper()
	cfg := Config{WorkerBinary: sandboxEscapeProgram}
	if change != nil {
		change(&cfg)
	}
	s, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// tenantDir creates an empty tenant directory.
func tenantDir(t testing.TB, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	if err := os.Mkdir(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	return dir
}

// testWorker is a running worker together with the test's ends of its sockets.
type testWorker struct {
	*Process
	t          testing.TB
	control    *net.UnixConn
	broker     *net.UnixConn
	output     bytes.Buffer  // its standard error
	outputDone chan struct{} // closed when output is complete
	decoder    *json.Decoder
}

func startTestWorker(t testing.TB, s *Spawner, tenant, dir string, limits Limits) *testWorker {
	t.Helper()
	ours, theirs, err := connPair(syscall.SOCK_STREAM)
	if err != nil {
		t.Fatal(err)
	}
	broker, theirBroker, err := connPair(syscall.SOCK_SEQPACKET)
	if err != nil {
		t.Fatal(err)
	}
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	replica, theirReplica, err := connPair(syscall.SOCK_STREAM)
	if err != nil {
		t.Fatal(err)
	}
	page := newLeaseSharedMemoryFile(t)
	requests, queries := listenerFile(t), listenerFile(t)
	p, err := s.StartWorker(WorkerSpec{
		Tenant: bulkhead.TenantID(tenant), Slot: 7, Dir: dir, Limits: limits,
		Log: write, Control: theirs, Requests: requests, Queries: queries, Broker: theirBroker, Replica: theirReplica, Lease: page,
	})
	closeAll([]*os.File{write, theirs, theirBroker, theirReplica, page, requests, queries})
	if err != nil {
		closeAll([]*os.File{read})
		ours.Close()
		broker.Close()
		replica.Close()
		t.Fatal(err)
	}
	w := &testWorker{Process: p, t: t, control: ours, broker: broker, outputDone: make(chan struct{}), decoder: json.NewDecoder(ours)}
	go func() {
		_, _ = io.Copy(&w.output, read)
		read.Close()
		close(w.outputDone)
	}()
	t.Cleanup(func() {
		p.Kill()
		w.wait()
		ours.Close()
		broker.Close()
		replica.Close()
		<-w.outputDone
	})
	if err := ours.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	return w
}

// newLeaseSharedMemoryFile returns a shared memory file like the one from which workers read the deadline of
// the node's lease.
func newLeaseSharedMemoryFile(t testing.TB) *os.File {
	t.Helper()
	page, err := lease.NewPage()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { page.Close() })
	f, err := page.File()
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func listenerFile(t testing.TB) *os.File {
	t.Helper()
	l, err := net.Listen("unix", filepath.Join(shortTempDir(t), "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f, err := l.(*net.UnixListener).File()
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// shortTempDir returns a temporary directory whose path is short enough for unix socket addresses.
func shortTempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "bh")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// wait waits for the process to exit.
func (w *testWorker) wait() Exit {
	w.t.Helper()
	select {
	case <-w.Done():
	case <-time.After(testTimeout):
		w.t.Fatal("the process did not exit")
	}
	return w.Exit()
}

// killAndReadStderr kills the process and returns its standard error.
func (w *testWorker) killAndReadStderr() string {
	w.Kill()
	<-w.outputDone
	return w.output.String()
}

// sendEscapeInstructions sends instructions to the worker and returns its report of the sandbox layers.
func (w *testWorker) sendEscapeInstructions(o escapeInstructions) (escapeReport, error) {
	w.t.Helper()
	if err := json.NewEncoder(w.control).Encode(o); err != nil {
		return escapeReport{}, err
	}
	var a escapeReport
	err := w.decoder.Decode(&a)
	return a, err
}

// nextEscapeOutcome returns the outcome of the next attempt: "" if it succeeded, an errno name, or a
// description of the process's exit.
func (w *testWorker) nextEscapeOutcome() string {
	w.t.Helper()
	var a escapeReport
	err := w.decoder.Decode(&a)
	if err == nil {
		return a.Err
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		w.t.Fatal(err)
	}
	return describeExit(w.wait())
}

func describeExit(e Exit) string {
	switch {
	case e.OOM:
		return "OOM"
	case e.Signal != 0:
		return e.Signal.String()
	}
	return "exit " + strconv.Itoa(e.Code)
}

// asNobody makes cmd run as an unprivileged user, so that attempts never run as root.
func asNobody(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	if testbed.CanSwitchUser(unprivilegedUID) {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: unprivilegedUID, Gid: unprivilegedUID}
	}
}
