//go:build linux && (amd64 || arm64)

package sandbox

import (
	"slices"

	"golang.org/x/sys/unix"
)

// serverRules returns the filter rules for model servers. These are third-party programs with interpreters,
// JIT compilers and GPU drivers, so the rules are a deny list. They deny calls that reach beyond the process's
// own files, memory and network, or that expose kernel code that a model does not need.
//
// A denied call fails with EPERM instead of killing the process, because runtimes probe for such calls and
// can work without them.
func serverRules() filterRules {
	r := filterRules{
		arch: auditArch, killX32: hasX32, highestKnownSyscall: highestSyscallNumber,
		unimplemented: []uint32{unix.SYS_CLONE3}, // C libraries fall back to clone, whose flags the filter can inspect
		conditional: []conditionalCall{
			{unix.SYS_CLONE, [][]argCondition{{argMasked(0, namespaceFlags, 0)}}},
			// Allow Unix and IP sockets, which stay within the sandbox, and netlink for listing interfaces.
			// Other families, such as vsock, bypass the network namespace.
			{unix.SYS_SOCKET, append(argIsAnyOf(0, unix.AF_UNIX, unix.AF_INET, unix.AF_INET6),
				[]argCondition{argEquals(0, unix.AF_NETLINK), argEquals(2, unix.NETLINK_ROUTE)})},
		},
	}
	denied := slices.Concat(forbiddenCalls, serverDeniedCalls, archSyscallsDeniedToServers,
		[]uint32{unix.SYS_CLONE, unix.SYS_CLONE3, unix.SYS_SOCKET})
	for call := range r.highestKnownSyscall + 1 {
		if call == unix.SYS_EXECVE || !slices.Contains(denied, call) {
			r.allow = append(r.allow, call)
		}
	}
	return r
}

// namespaceFlags are the clone flags that create a namespace.
const namespaceFlags = forbiddenCloneFlags &^ (unix.CLONE_PTRACE | unix.CLONE_VFORK)

// serverDeniedCalls lists the calls that are denied to model servers in addition to forbiddenCalls. inotify is among
// them because its instances also count against the creator of the user namespace, so a server could use up
// root's quota.
var serverDeniedCalls = []uint32{
	unix.SYS_INOTIFY_INIT1, unix.SYS_MKNODAT, unix.SYS_QUOTACTL_FD, unix.SYS_PROCESS_MRELEASE,
	unix.SYS_MIGRATE_PAGES, unix.SYS_LOOKUP_DCOOKIE, unix.SYS_NFSSERVCTL,
}
