package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// hostRestrictions simulates restrictive hosts. Each function restricts the calling thread, mostly
// with a seccomp filter that makes the same system calls fail as on the real host.
var hostRestrictions = map[string]func() error{
	// Docker's default profile allows neither namespaces nor mounts.
	"docker": func() error {
		const namespaces = unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC |
			unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET
		return installSeccompFilter(
			denySyscall(unix.SYS_MOUNT, unix.EPERM),
			denySyscall(unix.SYS_UNSHARE, unix.EPERM),
			denySyscall(unix.SYS_SETNS, unix.EPERM),
			denySyscall(unix.SYS_CLONE3, unix.ENOSYS),
			denySyscallIf(unix.SYS_CLONE, bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: namespaces, SkipFalse: 1}),
		)
	},
	// gVisor cannot set RLIMIT_MSGQUEUE.
	"gvisor": func() error {
		return installSeccompFilter(denySyscallIf(unix.SYS_PRLIMIT64, bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.RLIMIT_MSGQUEUE, SkipFalse: 1}))
	},
	// The shipped systemd unit sets UMask=0077.
	"umask": func() error {
		unix.Umask(0o077)
		return nil
	},
}

// restrictedBinaryNamePrefix, followed by a key of hostRestrictions, names a symlink to the test binary. Under
// that name, TestMain calls execRestricted instead of running tests.
const restrictedBinaryNamePrefix = "bulkhead-under-"

// execRestricted applies the named restriction and replaces the process with bulkhead. It returns
// only on error.
func execRestricted(restriction string) error {
	runtime.LockOSThread()
	if err := hostRestrictions[restriction](); err != nil {
		return fmt.Errorf("apply the restriction %s: %w", restriction, err)
	}
	real := filepath.Join(filepath.Dir(os.Args[0]), "bulkhead")
	return syscall.Exec(real, append([]string{real}, os.Args[1:]...), os.Environ())
}

// denySyscall returns a filter rule that makes a system call fail with errno.
func denySyscall(call uint32, errno syscall.Errno) []bpf.Instruction {
	return []bpf.Instruction{bpf.JumpIf{Cond: bpf.JumpEqual, Val: call, SkipFalse: 1}, returnErrno(errno)}
}

// denySyscallIf returns a filter rule that makes a system call fail with EPERM if an argument meets
// the condition: the second argument of prlimit64, or the first of any other call.
func denySyscallIf(call uint32, condition bpf.JumpIf) []bpf.Instruction {
	argument := uint32(16)
	if call == unix.SYS_PRLIMIT64 {
		argument += 8
	}
	return []bpf.Instruction{
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: call, SkipFalse: 4},
		bpf.LoadAbsolute{Off: argument, Size: 4}, condition, returnErrno(unix.EPERM), bpf.RetConstant{Val: unix.SECCOMP_RET_ALLOW},
	}
}

func returnErrno(errno syscall.Errno) bpf.Instruction {
	return bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(errno)}
}

// installSeccompFilter applies the rules to the calling thread and to any program that it executes.
func installSeccompFilter(rules ...[]bpf.Instruction) error {
	program := append([]bpf.Instruction{bpf.LoadAbsolute{Off: 0, Size: 4}}, slices.Concat(rules...)...)
	raw, err := bpf.Assemble(append(program, bpf.RetConstant{Val: unix.SECCOMP_RET_ALLOW}))
	if err != nil {
		return err
	}
	filter := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		filter[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	return unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&prog)), 0, 0)
}

// On a host that forbids some of the sandbox's isolation mechanisms (layers), `bulkhead doctor` reports exactly
// those as off, and a node works anyway.
func TestNodeWorksOnHostsThatForbidSomeSandboxFeatures(t *testing.T) {
	longParallelTest(t)
	here := activeSandboxLayers(t, programPath("bulkhead"))
	for _, layer := range supportedSandboxLayers() {
		if !slices.Contains(here, layer) {
			t.Errorf("layer %s is off, although this host supports it", layer)
		}
	}
	for _, c := range []struct {
		host  string
		costs func(layer string) bool
	}{
		{"docker", control.IsNamespace},
		{"gvisor", func(layer string) bool { return layer == "rlimits" }},
		{"umask", func(string) bool { return false }},
	} {
		t.Run(c.host, func(t *testing.T) {
			t.Parallel()
			program := linkTestBinary(t, restrictedBinaryNamePrefix+c.host)
			want := slices.DeleteFunc(slices.Clone(here), c.costs)
			if got := activeSandboxLayers(t, program); !slices.Equal(got, want) {
				t.Errorf("active layers are %v, want %v", got, want)
			}
			n := newNode(t)
			n.Program = program
			n.ConfigureDev()
			n.start()
			smokeTestNode(n)
		})
	}
}

// supportedSandboxLayers returns the sandbox layers that this process's privileges allow, independently of
// `doctor`.
func supportedSandboxLayers() []string {
	layers := []string{"capabilities", "no_new_privs", "seccomp"}
	if testbed.CanSwitchUser(spawn.BaseUID) {
		layers = append(layers, "uid")
	}
	if testbed.HasCapability(unix.CAP_SYS_ADMIN) {
		layers = append(layers, "userns", "mount", "pid", "net", "ipc", "uts")
	}
	return layers
}

// smokeTestNode is a smoke test of a node. It uses a provider plugin, a streamed response, the usage report, the
// request log and tenant deletion once each.
func smokeTestNode(n *node) {
	n.t.Helper()
	upstream := startUpstream(n.t)
	n.mustRun("", "plugin", "add", "openai", programPath("bulkhead-provider-openai"))
	key := n.createTenant("bank", "{}", nil)
	n.addProvider("bank", "up", upstream, ", plugin: true")
	n.chat(200, key.Key, chatBody("by a plugin"))
	n.openStream(key.Key, chatBody("x", `"stream":true`)).requireComplete()
	if row := n.waitForUsage("bank", 2); row.Served != 2 {
		n.t.Errorf("usage is %+v", row)
	}
	if lines := n.requestLog("bank"); len(lines) != 2 {
		n.t.Errorf("%d records in the log, want 2", len(lines))
	}
	n.mustRun("", "tenant", "delete", "bank", "--reason", "over", "--yes")
}

// linkTestBinary creates a symlink to the test binary beside the other programs, and returns its path.
func linkTestBinary(t *testing.T, name string) string {
	t.Helper()
	self, err := os.Executable()
	requireNoError(t, err)
	path := filepath.Join(programDir(), name)
	if err := os.Symlink(self, path); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	return path
}

// activeSandboxLayers returns the sandbox layers that `doctor` reports as on when it runs as program.
func activeSandboxLayers(t *testing.T, program string) []string {
	t.Helper()
	var output strings.Builder
	doctor := exec.Command(program, "doctor", "-o", "json")
	doctor.Stderr = &output
	out, err := doctor.Output() // The exit status is 1 if a layer is off.
	var layers []struct {
		Layer string
		On    bool
	}
	if json.Unmarshal(out, &layers) != nil || len(layers) == 0 {
		t.Fatalf("%s doctor: %v: %s%s", program, err, out, output.String())
	}
	var on []string
	for _, l := range layers {
		if l.On {
			on = append(on, l.Layer)
		}
	}
	return on
}
