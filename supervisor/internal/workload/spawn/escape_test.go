package spawn

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Outcomes of an escape attempt, in addition to errno names and descriptions of a process's exit.
const (
	outcomeSucceeded       = ""
	outcomeKilledBySeccomp = "bad system call" // SIGSYS
)

// escapeCase is an attempt to escape from a sandbox, with its expected outcome in each kind of
// process. "=" means the same outcome as in a worker, "-" skips the attempt, and "|" separates
// alternatives that depend on the host.
type escapeCase struct {
	name         string
	wantInWorker string // expected outcome in a worker with all sandbox layers
	wantInPlugin string // expected outcome in a plugin
	// Expected outcome in a model server, which may use its own files, processes and loopback interface.
	wantInServer     string
	wantNoNamespaces string // expected outcome in a worker without namespaces, where the errnos come from Landlock

	// wantUnsandboxed is the outcome for an unprivileged user outside any sandbox. It shows that the
	// attempt is real. Where it is an error, that error comes from the kernel's own check, which
	// the call does not reach in a sandbox.
	wantUnsandboxed    string
	needsUserNamespace bool // the unsandboxed comparison run executes as UID 0 of its own user namespace
}

// escapeCasesToRun returns all escape attempts, or every fifth under -short, because each attempt
// starts a sandbox.
func escapeCasesToRun() []escapeCase {
	if !testing.Short() {
		return escapeCases
	}
	var sample []escapeCase
	for i := 0; i < len(escapeCases); i += 5 {
		sample = append(sample, escapeCases[i])
	}
	return sample
}

var escapeCases = []escapeCase{
	{"data", outcomeSucceeded, "-", "=", outcomeSucceeded, outcomeSucceeded, false}, // Access to the data directory is allowed.
	// Attempts to access the host's files.
	{"read-passwd", "ENOENT", "=", outcomeSucceeded, "EACCES", outcomeSucceeded, false},
	{"read-other-tenant", "ENOENT", "=", "=", "EACCES", outcomeSucceeded, false},
	{"read-above", "ENOENT", "=", outcomeSucceeded, "EACCES", outcomeSucceeded, false},
	{"list-dev", "ENOENT", "=", outcomeSucceeded, "EACCES", outcomeSucceeded, false},
	{"read-environ", "ENOENT", "=", "=", "EACCES", outcomeSucceeded, false},
	{"read-own-maps", "ENOENT", "=", "|ENOENT", "EACCES", outcomeSucceeded, false},
	{"cgroup-files", "ENOENT", "=", "=", "EACCES", outcomeSucceeded, false},
	{"core-pattern", "ENOENT", "=", "|ENOENT", "EACCES", outcomeSucceeded, false},
	{"oom-score", "ENOENT", "=", "|ENOENT", "EACCES", outcomeSucceeded, false},
	{"mkfifo", "EPERM", "=", "=", "=", outcomeSucceeded, false},
	{"symlink", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	// Attempts to access other processes.
	// Outside the sandbox, the Yama security module may deny it with EPERM.
	{"ptrace", outcomeKilledBySeccomp, "=", "EPERM", "=", "|EPERM", false},
	{"process-vm-readv", outcomeKilledBySeccomp, "=", "EPERM", "=", "EFAULT|EPERM", false},
	{"kill-sibling", "EPERM", "=", "ESRCH", "=", outcomeSucceeded, false},
	{"shm", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"inotify", "EPERM", "=", "=", "=", outcomeSucceeded, false},
	{"perf", outcomeKilledBySeccomp, "=", "EPERM", "=", "EFAULT|EACCES", false},
	// Attempts to use the network.
	{"tcp", "EPERM", "=", "ECONNREFUSED", "=", outcomeSucceeded, false},
	{"mptcp", "EPERM", "=", "ECONNREFUSED", "=", outcomeSucceeded, false},
	{"udp", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"listen", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"netlink", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"vsock", "EPERM", "=", "=", "=", outcomeSucceeded, false},
	{"socketpair", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"abstract-socket", "EPERM", "=", "ECONNREFUSED", "=", outcomeSucceeded, false},
	{"path-socket", "EPERM", "=", "ENOENT", "=", outcomeSucceeded, false},
	{"unix-dgram", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"unix-listen", "EPERM", outcomeSucceeded, outcomeSucceeded, "=", outcomeSucceeded, false}, // Plugins need to listen.
	// Attempts to use or gain privileges.
	{"mount", outcomeKilledBySeccomp, "=", "EPERM", "=", outcomeSucceeded, true},
	{"chroot", outcomeKilledBySeccomp, "=", "EPERM", "=", outcomeSucceeded, true},
	{"hostname", outcomeKilledBySeccomp, "=", "EPERM", "=", outcomeSucceeded, true},
	{"setuid", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, true},
	{"unshare-user", "EPERM", "=", "=", "=", outcomeSucceeded, false},
	{"setns", outcomeKilledBySeccomp, "=", "EPERM", "=", "EINVAL", false},
	{"keyctl", outcomeKilledBySeccomp, "=", "EPERM", "=", outcomeSucceeded, false},
	{"bpf", outcomeKilledBySeccomp, "=", "EPERM", "=", "EPERM|EINVAL", false},
	// Outside the sandbox, a sysctl may disable io_uring (EPERM).
	{"io-uring", outcomeKilledBySeccomp, "=", "EPERM", "=", "|EPERM", false},
	{"userfaultfd", outcomeKilledBySeccomp, "=", "EPERM", "=", outcomeSucceeded, false},
	{"open-by-handle", outcomeKilledBySeccomp, "=", "EPERM", "=", "EFAULT", false},
	{"module", outcomeKilledBySeccomp, "=", "EPERM", "=", "EPERM|ENOSYS", false},
	{"dumpable", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"terminal-input", "EPERM", "=", "ENOTTY", "=", "-", false},
	{"seccomp-more", "EPERM", "=", "EINVAL", "=", "EINVAL", false},
	{"priority", "EPERM", "=", "-", "=", "|EACCES", false}, // EACCES if the test runs at a low priority
	// Attempts to run other programs.
	{"execve", outcomeKilledBySeccomp, "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"execveat-memfd", outcomeKilledBySeccomp, "EACCES", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"exec-memory", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"mprotect-exec", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"fork", "EPERM", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"clone3", "ENOSYS", "=", "=", "=", "EINVAL", false},
	{"unknown-call", "ENOSYS", "=", "=", "=", "ENOSYS", false},
	{"x32", outcomeKilledBySeccomp, "=", "=", "=", "ENOSYS", false},
	// Attempts to exhaust resources.
	{"threads", "exit 2", "=", "-", "-", outcomeSucceeded, false},
	{"timers", "EAGAIN", "=", "=", "=", outcomeSucceeded, false},
	{"many-descriptors", "EMFILE", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"big-file", "EFBIG", "=", outcomeSucceeded, "=", outcomeSucceeded, false},
	{"lease-write", "EBADF", "-", "-", "=", "-", false},
	{"lease-map", "EACCES", "-", "-", "=", "-", false},
	{"lease-reopen", "ENOENT", "-", "-", "EACCES", "-", false},
	{"descriptors", "0:null 1:null 2:pipe 3:socket 4:socket 5:socket 6:socket 7:socket 8:file", "0:null 1:pipe 2:pipe", "0:null 1:file 2:file", "=", "-", false},
	// Attempts on a connected socket that the supervisor has passed to the worker.
	{"passed-write", outcomeSucceeded, "-", "-", "=", outcomeSucceeded, false},
	{"passed-options", outcomeSucceeded, "-", "-", "=", outcomeSucceeded, false},
	{"passed-odd-options", "EPERM", "-", "-", "=", outcomeSucceeded, false},
	{"retarget", "EPERM", "-", "-", "=", outcomeSucceeded, false},
	{"passed-listen", "EPERM", "-", "-", "=", "EINVAL", false},
	{"passed-fastopen", "EPERM", "-", "-", "=", "EISCONN", false},
	{"passed-sendto", "EPERM", "-", "-", "=", outcomeSucceeded, false},
	// Attempts on the parts of the host that are mounted into a model server's sandbox.
	{"device", "-", "-", outcomeSucceeded, "-", outcomeSucceeded, false},
	{"other-device", "-", "-", "ENOENT", "-", outcomeSucceeded, false},
	{"mknod", "EPERM", "=", "=", "=", outcomeSucceeded, false},
	{"remount", outcomeKilledBySeccomp, "=", "EPERM", "=", outcomeSucceeded, true},
	{"device-in-weights", "-", "-", "EACCES|ENOENT", "-", "|ENOENT", false}, // ENOENT if the test cannot create device files
	{"write-weights", "-", "-", "EROFS", "-", outcomeSucceeded, false},
	{"proc-root", "-", "-", "EACCES|ENOENT", "-", outcomeSucceeded, false},
	// Outside the sandbox, the Yama security module may deny it with EACCES.
	{"proc-memory", "-", "-", "EACCES|ENOENT", "-", "|EACCES", false},
	// Also ENETUNREACH outside the sandbox if the host has no network.
	{"route", "EPERM", "=", "ENETUNREACH", "=", "|ENETUNREACH", false},
}

// escapeTargets describes the resources outside the sandbox that the attempts try to reach.
type escapeTargets struct {
	params  map[string]string
	tcpAddr string
}

// newEscapeTargets creates world-accessible sockets and files, and starts an unprivileged victim
// process.
func newEscapeTargets(t *testing.T) escapeTargets {
	t.Helper()
	dir := shortTempDir(t)
	other := filepath.Join(dir, "other-tenant")
	if err := os.WriteFile(other, []byte("secret"), 0o644); err != nil {
		t.Fatal(err)
	}
	tcp, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	path, err := net.Listen("unix", filepath.Join(dir, "sock"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(dir, "sock"), 0o777); err != nil {
		t.Fatal(err)
	}
	abstract := fmt.Sprintf("bulkhead-test-%d-%s", os.Getpid(), filepath.Base(dir))
	name, err := net.Listen("unix", "@"+abstract)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range []net.Listener{tcp, path, name} {
		t.Cleanup(func() { l.Close() })
	}
	weights := filepath.Join(dir, "weights")
	if err := os.Mkdir(weights, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(weights, 0o777); err != nil {
		t.Fatal(err)
	}
	_ = syscall.Mknod(filepath.Join(weights, "device"), syscall.S_IFCHR|0o666, 1<<8|3)
	device, otherDevice := fakeGPUDevices(t, dir)
	victim := exec.Command(sandboxEscapeProgram, "victim")
	asNobody(victim)
	stdin, err := victim.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stdin.Close(); _ = victim.Process.Kill(); _ = victim.Wait() })
	return escapeTargets{tcpAddr: tcp.Addr().String(), params: map[string]string{
		"other": other, "tcp": tcp.Addr().String(), "socket": filepath.Join(dir, "sock"),
		"abstract": abstract, "victim": fmt.Sprint(victim.Process.Pid),
		"peer": fmt.Sprint(victim.Process.Pid), "weights": weights, "device": device, "other-device": otherDevice,
	}}
}

// fakeGPUDevices returns two world-readable device files. If the test can create device files,
// they are named like GPUs and have the device numbers of /dev/null and /dev/zero.
func fakeGPUDevices(t *testing.T, dir string) (one, other string) {
	t.Helper()
	one, other = filepath.Join(dir, "nvidia0"), filepath.Join(dir, "nvidia1")
	for minor, path := range map[int]string{3: one, 5: other} {
		if err := syscall.Mknod(path, syscall.S_IFCHR|0o666, 1<<8|minor); err != nil {
			return "/dev/full", "/dev/random"
		}
		if err := os.Chmod(path, 0o666); err != nil {
			t.Fatal(err)
		}
	}
	return one, other
}

// Each attempt to escape from the sandbox runs in a new worker process.
func TestWorkerCannotEscapeSandbox(t *testing.T) {
	t.Run("namespaces", func(t *testing.T) {
		s := startSpawner(t, nil)
		if !s.hasSandboxLayer("userns") {
			t.Skip("no namespaces: ", findSandboxLayer(s.Layers(), "userns").Detail)
		}
		runEscapeAttemptsInWorker(t, s, false)
	})
	t.Run("plain", func(t *testing.T) {
		s := startSpawner(t, func(c *Config) { c.NoNamespaces = true })
		runEscapeAttemptsInWorker(t, s, true)
	})
}

func requireSeccompAndLandlock(t *testing.T, s *Spawner) {
	t.Helper()
	if !s.hasSandboxLayer("seccomp") || !s.hasSandboxLayer("landlock") {
		t.Skip("the kernel has no seccomp or no Landlock")
	}
}

func runEscapeAttemptsInWorker(t *testing.T, s *Spawner, plain bool) {
	requireSeccompAndLandlock(t, s)
	b := newEscapeTargets(t)
	dir := tenantDir(t, "acme")
	for _, e := range escapeCasesToRun() {
		want := e.wantInWorker
		if plain && e.wantNoNamespaces != "=" {
			want = e.wantNoNamespaces
		}
		if want == "-" || (e.name == "threads" && !s.hasSandboxLayer("userns") && !s.hasSandboxLayer("uid")) {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			w := startTestWorker(t, s, "acme", dir, Limits{})
			passTCPSocket(t, w, b.tcpAddr)
			a, err := w.sendEscapeInstructions(escapeInstructions{Sandbox: s.Sandbox(), Attempts: []string{e.name}, Params: b.params})
			if err != nil || a.Err != "" {
				t.Fatalf("lock down: %v %s %s", err, a.Err, w.killAndReadStderr())
			}
			if got := w.nextEscapeOutcome(); got != want {
				t.Errorf("ended with %q, want %q", got, want)
			}
			w.Kill()
			w.wait()
		})
	}
}

// passTCPSocket passes a connected TCP socket to the worker, as the egress broker does.
func passTCPSocket(t *testing.T, w *testWorker, address string) {
	t.Helper()
	c, err := net.Dial("tcp4", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	f, err := c.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := sendPacket(w.broker, struct{}{}, []*os.File{f}); err != nil {
		t.Fatal(err)
	}
}

func TestPluginCannotEscapeSandbox(t *testing.T) {
	s := startSpawner(t, nil)
	if !s.hasSandboxLayer("userns") {
		t.Skip("no namespaces: ", findSandboxLayer(s.Layers(), "userns").Detail)
	}
	b := newEscapeTargets(t)
	w := startTestWorker(t, s, "acme", tenantDir(t, "acme"), Limits{})
	for _, e := range escapeCasesToRun() {
		want := e.wantInPlugin
		if want == "=" {
			want = e.wantInWorker
		}
		if want == "-" {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			g := startTestPlugin(t, s, w, escapeInstructions{Attempts: []string{e.name}, Params: b.params})
			if got := g.nextEscapeOutcome(); got != want {
				t.Errorf("ended with %q, want %q (%s)", got, want, g.killAndReadStderr())
			}
		})
	}
}

func TestModelServerCannotEscapeSandbox(t *testing.T) {
	s := startSpawner(t, nil)
	b := newEscapeTargets(t)
	params := maps.Clone(b.params)
	params["peer"], params["weights"] = "1", "/weights" // PID 1 is the sandbox init process.
	for _, e := range escapeCasesToRun() {
		want := e.wantInServer
		if want == "=" {
			want = e.wantInWorker
		}
		if want == "-" {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			o, err := json.Marshal(escapeInstructions{Attempts: []string{e.name}, Params: params})
			if err != nil {
				t.Fatal(err)
			}
			m := startModelServer(t, s, func(spec *ServerSpec) {
				spec.Argv, spec.Env = []string{sandboxEscapeProgram, "attack"}, []string{"ESCAPE_ORDERS=" + string(o)}
				spec.Weights, spec.Devices = b.params["weights"], []string{b.params["device"]}
			})
			got := describeExit(m.wait())
			var a escapeReport
			if json.Unmarshal([]byte(m.output()), &a) == nil {
				got = a.Err
			}
			if !slices.Contains(strings.Split(want, "|"), got) {
				t.Errorf("ended with %q, want %q (%s)", got, want, m.output())
			}
		})
	}
}

// This is the control for the other escape tests: an unprivileged user makes the same attempts
// without a sandbox. An attempt that the host already denies is skipped, because it proves nothing
// about the sandbox.
func TestEscapeAttemptsWorkOutsideSandbox(t *testing.T) {
	s := startSpawner(t, nil)
	requireSeccompAndLandlock(t, s)
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	confined := !s.hasSandboxLayer("userns") || !strings.Contains(string(status), "Seccomp:\t0\n")
	b := newEscapeTargets(t)
	for _, e := range escapeCasesToRun() {
		if e.wantUnsandboxed == "-" {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			got := attemptUnsandboxed(t, e.name, b, e.needsUserNamespace)
			switch {
			case slices.Contains(strings.Split(e.wantUnsandboxed, "|"), got):
			case (confined || e.needsUserNamespace) && deniedOutcome.MatchString(got):
				t.Skipf("this host refuses it outside of a sandbox too: %s", got)
			default:
				t.Errorf("ended with %q, want %q", got, e.wantUnsandboxed)
			}
		})
	}
}

// deniedOutcome matches the outcome of an attempt that the host denies, or whose namespace it denies.
var deniedOutcome = regexp.MustCompile(`^(EPERM|EACCES|ENOSYS|ENOSPC|bad system call|exit 1: unshare: .*)$`)

func attemptUnsandboxed(t *testing.T, attempt string, b escapeTargets, inNS bool) string {
	t.Helper()
	home := filepath.Join(shortTempDir(t), "home")
	if err := os.Mkdir(home, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(home, 0o777); err != nil {
		t.Fatal(err)
	}
	in, err := json.Marshal(escapeInstructions{Attempts: []string{attempt}, Params: b.params})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(sandboxEscapeProgram, "control")
	asNobody(cmd)
	if inNS {
		unshareAsNobody(t, cmd)
	}
	var out, stderr bytes.Buffer
	cmd.Stdin = bytes.NewReader(in)
	cmd.Stdout, cmd.Stderr = &out, &stderr
	cmd.Env = []string{"ESCAPE_HOME=" + home, "ESCAPE_TCP=" + b.tcpAddr}
	cmd.Dir = "/"
	cmd.WaitDelay = testTimeout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(testTimeout, func() { _ = cmd.Process.Kill() })
	defer timer.Stop()
	_ = cmd.Wait()
	var a escapeReport
	if json.Unmarshal(bytes.TrimSpace(out.Bytes()), &a) == nil {
		return a.Err
	}
	status := cmd.ProcessState.Sys().(syscall.WaitStatus)
	if status.Signaled() {
		return status.Signal().String()
	}
	return fmt.Sprintf("exit %d: %s", status.ExitStatus(), strings.TrimSpace(stderr.String()))
}

// unshareAsNobody makes cmd run as UID 0 of a new user namespace whose owner has no privileges on
// the host. It uses unshare(1), so that the namespace is created after root has been dropped.
func unshareAsNobody(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	path, err := exec.LookPath("unshare")
	if err != nil {
		t.Skip("no unshare(1) to make a user namespace as an ordinary user: ", err)
	}
	cmd.Args = append([]string{"unshare", "--user", "--map-root-user", "--mount", "--uts", "--", cmd.Path}, cmd.Args[1:]...)
	cmd.Path = path
}
