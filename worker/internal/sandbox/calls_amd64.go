package sandbox

import "golang.org/x/sys/unix"

const (
	auditArch            = unix.AUDIT_ARCH_X86_64
	hasX32               = true
	highestSyscallNumber = 467 // open_tree_attr, Linux 6.15
)

// archAllowedSyscalls lists the calls that workers and plugins may make on amd64 in addition to
// commonAllowedSyscalls. They are legacy variants of those calls, or needed at program startup.
var archAllowedSyscalls = []uint32{
	unix.SYS_NEWFSTATAT, unix.SYS_ARCH_PRCTL, unix.SYS_EPOLL_WAIT, unix.SYS_EPOLL_CREATE, unix.SYS_EVENTFD, unix.SYS_POLL, unix.SYS_SELECT,
	unix.SYS_OPEN, unix.SYS_STAT, unix.SYS_LSTAT, unix.SYS_ACCESS, unix.SYS_READLINK, unix.SYS_UNLINK, unix.SYS_RMDIR,
	unix.SYS_MKDIR, unix.SYS_RENAME, unix.SYS_CHMOD, unix.SYS_DUP2, unix.SYS_PIPE, unix.SYS_GETDENTS, unix.SYS_ACCEPT,
}

// archSyscallsDeniedToServers lists the amd64-specific calls that are denied to model servers.
var archSyscallsDeniedToServers = []uint32{
	unix.SYS_MKNOD, unix.SYS_IOPL, unix.SYS_IOPERM, unix.SYS_MODIFY_LDT, unix.SYS_USELIB, unix.SYS_CREATE_MODULE, unix.SYS__SYSCTL,
	unix.SYS_INOTIFY_INIT,
}
