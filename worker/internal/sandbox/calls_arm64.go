package sandbox

import "golang.org/x/sys/unix"

const (
	auditArch   = unix.AUDIT_ARCH_AARCH64
	hasX32      = false
	highestCall = 467 // open_tree_attr, Linux 6.15
)

// archCalls lists the calls that workers and plugins may make on arm64 in addition to commonCalls.
var archCalls = []uint32{unix.SYS_NEWFSTATAT, unix.SYS_ACCEPT}

// archServerDenied lists the arm64-specific calls that are denied to model servers. There are none.
var archServerDenied []uint32
