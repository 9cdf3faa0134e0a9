package sandbox

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestSandboxDataPathDiffersForWorkersAndPluginsWithAndWithoutNamespaces(t *testing.T) {
	for _, c := range []struct {
		cfg     control.Sandbox
		profile Profile
		want    string
	}{
		{control.Sandbox{Namespaces: true, DataDir: "data"}, Worker, "/data"},
		{control.Sandbox{Namespaces: true}, Plugin, "/run"},
		{control.Sandbox{DataDir: "/var/x"}, Worker, "/var/x"},
		{control.Sandbox{}, Worker, "data"},
		{control.Sandbox{}, Plugin, "run"},
	} {
		if got := DataPath(c.cfg, c.profile); got != c.want {
			t.Errorf("%+v: %s, want %s", c.cfg, got, c.want)
		}
	}
}

func TestMissingRequiredIsolationMechanismIsAnError(t *testing.T) {
	layers := []control.Layer{layerOn("seccomp", ""), layerOff("net", "because")}
	if err := requireLayers([]string{"seccomp"}, layers); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"net", "unheard-of"} {
		err := requireLayers([]string{"seccomp", name}, layers)
		if !errors.Is(err, ErrMissingLayer) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The test enables one isolation mechanism, such as seccomp or Landlock, at a time in an unprivileged process, so
// that one mechanism cannot hide a defect in another.
func TestEachIsolationMechanismAloneBlocksSandboxEscapes(t *testing.T) {
	program := buildEscapeProgram(t)
	tcp, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	const works = ""
	for _, c := range []struct {
		name    string
		box     control.Sandbox
		attempt string
		want    string
	}{
		{"neither", control.Sandbox{}, "read-passwd", works},
		{"neither", control.Sandbox{}, "tcp", works},
		{"neither", control.Sandbox{}, "big-file", "EFBIG"},
		{"landlock", control.Sandbox{Landlock: true}, "read-passwd", "EACCES"},
		{"landlock", control.Sandbox{Landlock: true}, "tcp", "EACCES"},
		{"landlock", control.Sandbox{Landlock: true}, "data", works},
		{"landlock", control.Sandbox{Landlock: true}, "mkfifo", "EACCES"},
		{"seccomp", control.Sandbox{Seccomp: true}, "read-passwd", works},
		{"seccomp", control.Sandbox{Seccomp: true}, "tcp", "EPERM"},
		{"seccomp", control.Sandbox{Seccomp: true}, "data", works},
		{"seccomp", control.Sandbox{Seccomp: true}, "keyctl", "signal: bad system call"},
	} {
		t.Run(c.name+"/"+c.attempt, func(t *testing.T) {
			layers, got := runEscapeAttempt(t, program, c.box, c.attempt, map[string]string{"tcp": tcp.Addr().String()})
			for _, name := range []string{"rlimits", "capabilities", "no_new_privs"} {
				if !isLayerOn(layers, name) {
					t.Errorf("%s is off", name)
				}
			}
			if c.name != "neither" && !isLayerOn(layers, c.name) {
				t.Skipf("the kernel lacks %s: %+v", c.name, layers)
			}
			if got != c.want {
				t.Errorf("ended with %q, want %q", got, c.want)
			}
		})
	}
}

// A binary that was built with cgo cannot drop the capabilities of all threads, and must report that.
func TestDropCapabilitiesFailsWithCgo(t *testing.T) {
	if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_GETPID, 0, 0, 0); errno != syscall.ENOTSUP {
		t.Skip("this test binary is built without cgo")
	}
	if err := dropCapabilities(); err == nil || !strings.Contains(err.Error(), "cgo") {
		t.Errorf("got %v", err)
	}
}

// buildEscapeProgram builds testdata/escape in a directory that any user can read, and returns its path.
func buildEscapeProgram(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "bulkhead-sandbox-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "escape")
	if err := testbed.Build("", program, "./testdata/escape"); err != nil {
		t.Fatal(err)
	}
	return program
}

// runEscapeAttempt runs one escape attempt of the program in the sandbox box. It returns the sandbox's layers and the
// attempt's result: empty for success, the name of an errno, or the way in which the process died.
func runEscapeAttempt(t *testing.T, program string, box control.Sandbox, attempt string, params map[string]string) ([]control.Layer, string) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs")
	defer ours.Close()
	home := filepath.Join(filepath.Dir(program), "data-"+attempt)
	if err := os.Mkdir(home, 0o777); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	if err := os.Chmod(home, 0o777); err != nil {
		t.Fatal(err)
	}
	box.DataDir = home
	cmd := &exec.Cmd{
		Path: program, Args: []string{"bulkhead-worker", "tenant=acme"}, Env: []string{"ESCAPE_HOME=" + home},
		Dir: "/", ExtraFiles: []*os.File{theirs}, Stderr: os.Stderr, SysProcAttr: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	}
	if testbed.CanSwitchUser(65534) {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: 65534, Gid: 65534}
	}
	runtime.LockOSThread() // Pdeathsig kills the child when the thread that started it exits
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	theirs.Close()
	timer := time.AfterFunc(30*time.Second, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	order := map[string]any{"sandbox": box, "attempts": []string{attempt}, "params": params}
	if err := json.NewEncoder(ours).Encode(order); err != nil {
		t.Fatal(err)
	}
	var reply struct {
		Err    string          `json:"err"`
		Layers []control.Layer `json:"layers"`
	}
	decoder := json.NewDecoder(ours)
	if err := decoder.Decode(&reply); err != nil || reply.Err != "" {
		t.Fatalf("apply sandbox: %v %s", err, reply.Err)
	}
	layers := reply.Layers
	err = decoder.Decode(&reply)
	exitErr := cmd.Wait()
	if err == nil {
		return layers, reply.Err
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		t.Fatal(err)
	}
	return layers, exitErr.Error()
}

// A model server is not started if any of its required isolation mechanisms is inactive.
func TestModelServerDoesNotStartWithoutEveryRequiredIsolationMechanism(t *testing.T) {
	for _, missing := range []string{"userns", "pid", "capabilities", "no_new_privs", "seccomp", "rlimits"} {
		layers := []control.Layer{layerOff(missing, "not supported")}
		for _, name := range requiredServerLayers {
			layers = append(layers, layerOn(name, ""))
		}
		if err := requireLayers(requiredServerLayers, layers); !errors.Is(err, ErrMissingLayer) {
			t.Errorf("without %s: %v", missing, err)
		}
	}
}
