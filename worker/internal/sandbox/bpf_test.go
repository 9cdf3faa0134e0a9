//go:build linux && (amd64 || arm64)

package sandbox

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// filterVM runs a compiled seccomp filter in a BPF virtual machine.
type filterVM struct {
	t  *testing.T
	vm *bpf.VM
}

func newFilterVM(t *testing.T, r filterRules) filterVM {
	t.Helper()
	program, err := assembleFilter(r)
	if err != nil {
		t.Fatal(err)
	}
	raw := make([]bpf.RawInstruction, len(program))
	for i, f := range program {
		raw[i] = bpf.RawInstruction{Op: f.Code, Jt: f.Jt, Jf: f.Jf, K: f.K}
	}
	instructions, ok := bpf.Disassemble(raw)
	if !ok {
		t.Fatal("the program is not valid")
	}
	vm, err := bpf.NewVM(instructions)
	if err != nil {
		t.Fatal(err)
	}
	return filterVM{t, vm}
}

// decide returns the filter's action for a system call. It encodes struct seccomp_data as big-endian 32-bit
// words, because that is how the virtual machine loads them.
func (m filterVM) decide(arch, call uint32, args [6]uint64) uint32 {
	m.t.Helper()
	data := binary.BigEndian.AppendUint32(nil, call)
	data = binary.BigEndian.AppendUint32(data, arch)
	data = append(data, make([]byte, 8)...)
	for _, a := range args {
		data = binary.BigEndian.AppendUint32(data, uint32(a))
		data = binary.BigEndian.AppendUint32(data, uint32(a>>32))
	}
	action, err := m.vm.Run(data)
	if err != nil {
		m.t.Fatal(err)
	}
	return uint32(action)
}

// expectedAction evaluates the rules directly, as a reference for the compiled filter.
func expectedAction(r filterRules, arch, call uint32, args [6]uint64) uint32 {
	isX32 := r.killX32 && call >= x32Bit
	if arch != r.arch || isX32 {
		return retKill
	}
	for _, g := range r.conditional {
		if g.syscallNumber != call {
			continue
		}
		for _, alternative := range g.alternatives {
			if !slices.ContainsFunc(alternative, func(c argCondition) bool { return args[c.argIndex]&c.mask != c.want }) {
				return retAllow
			}
		}
		return retEPERM
	}
	switch {
	case slices.Contains(r.allow, call):
		return retAllow
	case slices.Contains(r.kill, call):
		return retKill
	case slices.Contains(r.unimplemented, call), call > r.highestKnownSyscall:
		return retENOSYS
	}
	return retEPERM
}

func TestCompiledFilterMatchesRules(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	rounds := 200
	if testing.Short() {
		rounds = 20
	}
	for _, profile := range []Profile{Worker, Plugin, Server} {
		r := seccompRules(profile, 1)
		m := newFilterVM(t, r)
		// The arguments include values that the conditions test for, and system call numbers, which expose a
		// filter that confuses an argument with the number.
		interesting := []uint64{0, 1, 2, 3, unix.AF_INET, unix.AF_INET6, unix.AT_EMPTY_PATH, unix.MSG_FASTOPEN, threadFlags,
			threadFlags | unix.CLONE_SETTLS, threadFlags | unix.CLONE_NEWUSER, 1 << 32, 1<<32 | 1, unix.PROT_EXEC, fullArgumentMask}
		for call := range uint32(600) {
			for range rounds {
				var args [6]uint64
				for i := range args {
					switch random.IntN(3) {
					case 0:
						args[i] = interesting[random.IntN(len(interesting))]
					case 1:
						args[i] = uint64(random.IntN(600))
					default:
						args[i] = random.Uint64()
					}
				}
				if got, want := m.decide(r.arch, call, args), expectedAction(r, r.arch, call, args); got != want {
					t.Fatalf("profile %d, call %d %x: %#x, want %#x", profile, call, args, got, want)
				}
			}
		}
	}
}

func TestWorkerAndPluginSeccompFiltersAllowAndDenyExpectedSyscalls(t *testing.T) {
	worker, plugin := newFilterVM(t, seccompRules(Worker, 1)), newFilterVM(t, seccompRules(Plugin, 1))
	type args = [6]uint64
	cases := []struct {
		name           string
		call           uint32
		args           args
		worker, plugin uint32
	}{
		{"unix socket", unix.SYS_SOCKET, args{unix.AF_UNIX, unix.SOCK_STREAM | unix.SOCK_CLOEXEC | unix.SOCK_NONBLOCK}, retEPERM, retAllow},
		{"unix datagrams", unix.SYS_SOCKET, args{unix.AF_UNIX, unix.SOCK_DGRAM}, retEPERM, retEPERM},
		{"unix packets", unix.SYS_SOCKET, args{unix.AF_UNIX, unix.SOCK_SEQPACKET}, retEPERM, retEPERM},
		{"internet socket", unix.SYS_SOCKET, args{unix.AF_INET, unix.SOCK_STREAM}, retEPERM, retEPERM},
		{"connect", unix.SYS_CONNECT, args{3}, retEPERM, retEPERM},
		{"bind", unix.SYS_BIND, args{3}, retEPERM, retAllow},
		{"send", unix.SYS_SENDTO, args{3, 1, 1, 0, 0, 0}, retAllow, retAllow},
		{"send to an address", unix.SYS_SENDTO, args{3, 1, 1, 0, 0x7000, 16}, retEPERM, retEPERM},
		{"send to a high address", unix.SYS_SENDTO, args{3, 1, 1, 0, 1 << 40, 16}, retEPERM, retEPERM},
		{"fast open", unix.SYS_SENDMSG, args{3, 1, unix.MSG_FASTOPEN | unix.MSG_NOSIGNAL}, retEPERM, retEPERM},
		{"thread", unix.SYS_CLONE, args{threadFlags | unix.CLONE_SETTLS}, retAllow, retAllow},
		{"process", unix.SYS_CLONE, args{uint64(unix.SIGCHLD)}, retEPERM, retEPERM},
		{"thread in a user namespace", unix.SYS_CLONE, args{threadFlags | unix.CLONE_NEWUSER}, retEPERM, retEPERM},
		{"execute by path", unix.SYS_EXECVE, args{}, retKill, retKill},
		{"execute by descriptor", unix.SYS_EXECVEAT, args{4, 1, 1, 1, unix.AT_EMPTY_PATH}, retKill, retAllow},
		{"execute below a directory", unix.SYS_EXECVEAT, args{4, 1, 1, 1, 0}, retKill, retEPERM},
		{"signal to itself", unix.SYS_TGKILL, args{1, 5, uint64(unix.SIGURG)}, retAllow, retAllow},
		{"signal to another", unix.SYS_TGKILL, args{2, 5, uint64(unix.SIGURG)}, retEPERM, retEPERM},
		{"signal to all", unix.SYS_KILL, args{fullArgumentMask, 9}, retEPERM, retEPERM},
		{"unknown call", 4000, args{}, retENOSYS, retENOSYS},
		{"clone3", unix.SYS_CLONE3, args{}, retENOSYS, retENOSYS},
	}
	for _, c := range cases {
		if got := worker.decide(auditArch, c.call, c.args); got != c.worker {
			t.Errorf("%s by a worker: %#x, want %#x", c.name, got, c.worker)
		}
		if got := plugin.decide(auditArch, c.call, c.args); got != c.plugin {
			t.Errorf("%s by a plugin: %#x, want %#x", c.name, got, c.plugin)
		}
	}
	if got := worker.decide(unix.AUDIT_ARCH_I386, unix.SYS_READ, args{}); got != retKill {
		t.Errorf("a foreign architecture: %#x", got)
	}
	if hasX32 {
		if got := worker.decide(auditArch, x32Bit|unix.SYS_READ, args{}); got != retKill {
			t.Errorf("an x32 call: %#x", got)
		}
	}
}

func TestModelServerSeccompFilterAllowsAndDeniesExpectedSyscalls(t *testing.T) {
	server := newFilterVM(t, seccompRules(Server, 1))
	type args = [6]uint64
	for _, c := range []struct {
		name string
		call uint32
		args args
		want uint32
	}{
		{"internet socket", unix.SYS_SOCKET, args{unix.AF_INET, unix.SOCK_STREAM}, retAllow},
		{"list of interfaces", unix.SYS_SOCKET, args{unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE}, retAllow},
		{"netfilter", unix.SYS_SOCKET, args{unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_NETFILTER}, retEPERM},
		{"vsock", unix.SYS_SOCKET, args{unix.AF_VSOCK, unix.SOCK_STREAM}, retEPERM},
		{"process", unix.SYS_CLONE, args{uint64(unix.SIGCHLD) | unix.CLONE_VM | unix.CLONE_VFORK}, retAllow},
		{"process in a network namespace", unix.SYS_CLONE, args{uint64(unix.SIGCHLD) | unix.CLONE_NEWNET}, retEPERM},
		{"execute", unix.SYS_EXECVE, args{}, retAllow},
		{"executable memory", unix.SYS_MMAP, args{0, 4096, unix.PROT_EXEC}, retAllow},
		{"anonymous file", unix.SYS_MEMFD_CREATE, args{}, retAllow},
		{"mount", unix.SYS_MOUNT, args{}, retEPERM},
		{"mount attributes", unix.SYS_MOUNT_SETATTR, args{}, retEPERM},
		{"device node", unix.SYS_MKNODAT, args{}, retEPERM},
		{"clone3", unix.SYS_CLONE3, args{}, retENOSYS},
		{"unknown call", highestSyscallNumber + 1, args{}, retENOSYS},
	} {
		if got := server.decide(auditArch, c.call, c.args); got != c.want {
			t.Errorf("%s: %#x, want %#x", c.name, got, c.want)
		}
	}
}

func TestNoSyscallHasTwoFilterRules(t *testing.T) {
	for _, profile := range []Profile{Worker, Plugin, Server} {
		r := seccompRules(profile, 1)
		seen := make(map[uint32]bool)
		all := slices.Concat(r.allow, r.unimplemented, r.kill)
		for _, g := range r.conditional {
			all = append(all, g.syscallNumber)
		}
		for _, call := range all {
			if seen[call] {
				t.Errorf("profile %d: call %d has two rules", profile, call)
			}
			seen[call] = true
			if call > r.highestKnownSyscall {
				t.Errorf("profile %d: call %d is above the highest known", profile, call)
			}
		}
	}
}

func TestSeccompFilterWithTooManyConditionsFailsToCompile(t *testing.T) {
	long := conditionalCall{syscallNumber: 1}
	for range 100 {
		long.alternatives = append(long.alternatives, []argCondition{argIsNull(0)})
	}
	if _, err := assembleFilter(filterRules{conditional: []conditionalCall{long}}); err == nil {
		t.Error("assemble accepted a block that is too long to jump over")
	}
}
