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

// refusals are hosts that refuse a node something. The kernel's answers are real;
// only that it refuses is arranged, by a filter of system calls.
var refusals = map[string]func() error{
	// Docker's default profile: no namespaces, no mounts.
	"docker": func() error {
		const namespaces = unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET
		return filterCalls(
			refuse(unix.SYS_MOUNT, unix.EPERM), refuse(unix.SYS_UNSHARE, unix.EPERM), refuse(unix.SYS_SETNS, unix.EPERM), refuse(unix.SYS_CLONE3, unix.ENOSYS),
			refuseIf(unix.SYS_CLONE, bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: namespaces, SkipFalse: 1}),
		)
	},
	// gVisor: one limit of seven cannot be set.
	"gvisor": func() error {
		return filterCalls(refuseIf(unix.SYS_PRLIMIT64, bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.RLIMIT_MSGQUEUE, SkipFalse: 1}))
	},
	// The unit that is shipped has UMask=0077.
	"umask": func() error { unix.Umask(0o077); return nil },
}

// underPrefix begins the names of programs that are this test binary: each puts a
// refusal on itself and becomes bulkhead.
const underPrefix = "bulkhead-under-"

// becomeBulkhead is the life of such a program.
func becomeBulkhead(refusal string) error {
	runtime.LockOSThread()
	if err := refusals[refusal](); err != nil {
		return fmt.Errorf("put the refusal %s on: %w", refusal, err)
	}
	real := filepath.Join(filepath.Dir(os.Args[0]), "bulkhead")
	return syscall.Exec(real, append([]string{real}, os.Args[1:]...), os.Environ())
}

// refuse answers call with errno.
func refuse(call uint32, errno syscall.Errno) []bpf.Instruction {
	return []bpf.Instruction{bpf.JumpIf{Cond: bpf.JumpEqual, Val: call, SkipFalse: 1}, refusal(errno)}
}

// refuseIf answers call with EPERM when its argument meets the condition: the
// first one of clone, the second one of prlimit64.
func refuseIf(call uint32, condition bpf.JumpIf) []bpf.Instruction {
	argument := uint32(16)
	if call == unix.SYS_PRLIMIT64 {
		argument += 8
	}
	return []bpf.Instruction{
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: call, SkipFalse: 4},
		bpf.LoadAbsolute{Off: argument, Size: 4}, condition, refusal(unix.EPERM), bpf.RetConstant{Val: unix.SECCOMP_RET_ALLOW},
	}
}

func refusal(errno syscall.Errno) bpf.Instruction {
	return bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(errno)}
}

// filterCalls puts the rules on the calling thread, and so on what it executes.
func filterCalls(rules ...[]bpf.Instruction) error {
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

// TestHostsThatRefuse: where a host refuses a layer, doctor says so of that layer
// and of no other, and a node there does everything all the same.
func TestHostsThatRefuse(t *testing.T) {
	t.Parallel()
	here := layersOn(t, program("bulkhead"))
	for _, layer := range owed() {
		if !slices.Contains(here, layer) {
			t.Errorf("layer %s does not hold, and nothing on this host refuses it", layer)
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
			program := link(t, underPrefix+c.host)
			want := slices.DeleteFunc(slices.Clone(here), c.costs)
			if got := layersOn(t, program); !slices.Equal(got, want) {
				t.Errorf("layers that hold: %v, want %v", got, want)
			}
			n := newNode(t)
			n.Program = program
			n.ConfigureDev()
			n.start()
			doesEverything(n)
		})
	}
}

// owed returns layers that must hold here, whatever doctor says: those that need nothing
// of the host, and those for which this process has the right.
func owed() []string {
	layers := []string{"capabilities", "no_new_privs", "seccomp"}
	if testbed.CanSwitchUser(spawn.BaseUID) {
		layers = append(layers, "uid")
	}
	if testbed.HasCapability(unix.CAP_SYS_ADMIN) {
		layers = append(layers, "userns", "mount", "pid", "net", "ipc", "uts")
	}
	return layers
}

// doesEverything asks a node of each kind of thing once.
func doesEverything(n *node) {
	n.t.Helper()
	up := startUpstream(n.t)
	n.mustRun("", "plugin", "add", "openai", program("bulkhead-provider-openai"))
	k := n.createTenant("bank", "{}", nil)
	n.addProvider("bank", "up", up, ", plugin: true")
	n.chat(200, k.Key, chatBody("by a plugin"))
	n.openStream(k.Key, chatBody("x", `"stream":true`)).requireComplete()
	if row := n.waitForUsage("bank", 2); row.Served != 2 {
		n.t.Errorf("booked %+v", row)
	}
	if lines := n.requestLog("bank"); len(lines) != 2 {
		n.t.Errorf("%d lines in the log, want 2", len(lines))
	}
	n.mustRun("", "tenant", "delete", "bank", "--reason", "over", "--yes")
}

// link makes the program of a refusal and returns its path.
func link(t *testing.T, name string) string {
	t.Helper()
	self, err := os.Executable()
	requireNoError(t, err)
	if err := os.Symlink(self, program(name)); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	return program(name)
}

// layersOn are the layers that doctor finds when it runs as the program.
func layersOn(t *testing.T, program string) []string {
	t.Helper()
	var said strings.Builder
	doctor := exec.Command(program, "doctor", "-o", "json")
	doctor.Stderr = &said
	out, err := doctor.Output() // exits 1 where a layer is missing
	var layers []struct {
		Layer string
		On    bool
	}
	if json.Unmarshal(out, &layers) != nil || len(layers) == 0 {
		t.Fatalf("%s doctor: %v: %s%s", program, err, out, said.String())
	}
	var on []string
	for _, l := range layers {
		if l.On {
			on = append(on, l.Layer)
		}
	}
	return on
}
