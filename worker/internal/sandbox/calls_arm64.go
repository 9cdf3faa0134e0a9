package sandbox

import "golang.org/x/sys/unix"

const (
	auditArch            = unix.AUDIT_ARCH_AARCH64
	hasX32               = false
	highestSyscallNumber = 467 // open_tree_attr, Linux 6.15
)

// archAllowedSyscalls lists the calls that workers and plugins may make on arm64 in addition to commonAllowedSyscalls.
var archAllowedSyscalls = []uint32{unix.SYS_NEWFSTATAT, unix.SYS_ACCEPT}

// archSyscallsDeniedToServers lists the arm64-specific calls that are denied to model servers. There are none.
var archSyscallsDeniedToServers []uint32
