//go:build linux && (amd64 || arm64)

package sandbox

import (
	"slices"

	"golang.org/x/sys/unix"
)

// serverPolicy is the filter of model servers, which are programs of others:
// interpreters, compilers at run time, drivers. They get every call that was
// known when the list was made but for those that reach beyond the process's own
// files, memory and network, and those that make new reach for kernel code that a
// model does not need. What is refused is refused with EPERM and not by the end of
// the process: runtimes try such calls and go on without.
func serverPolicy() rules {
	r := rules{
		arch: auditArch, x32: hasX32, highest: highestCall,
		absent: []uint32{unix.SYS_CLONE3}, // C libraries fall back to clone, whose flags can be seen
		guard: []guarded{
			{unix.SYS_CLONE, [][]condition{{masked(0, newNamespaces, 0)}}},
			// Its own loopback and sockets of the sandbox; of netlink what lists interfaces.
			// Others, as vsock, reach around the network namespace.
			{unix.SYS_SOCKET, append(anyOf(0, unix.AF_UNIX, unix.AF_INET, unix.AF_INET6),
				[]condition{equal(0, unix.AF_NETLINK), equal(2, unix.NETLINK_ROUTE)})},
		},
	}
	refused := slices.Concat(hostileCalls, serverRefused, archRefused, []uint32{unix.SYS_CLONE, unix.SYS_CLONE3, unix.SYS_SOCKET})
	for call := range r.highest + 1 {
		if call == unix.SYS_EXECVE || !slices.Contains(refused, call) {
			r.allow = append(r.allow, call)
		}
	}
	return r
}

// newNamespaces are the flags of clone that make a namespace.
const newNamespaces = newFlags &^ (unix.CLONE_PTRACE | unix.CLONE_VFORK)

// serverRefused are refused to model servers beyond hostileCalls. Instances of inotify also
// count for the user who made the namespace: root, who would get none any more.
var serverRefused = []uint32{
	unix.SYS_INOTIFY_INIT1, unix.SYS_MKNODAT, unix.SYS_QUOTACTL_FD, unix.SYS_PROCESS_MRELEASE, unix.SYS_MIGRATE_PAGES, unix.SYS_LOOKUP_DCOOKIE, unix.SYS_NFSSERVCTL,
}
