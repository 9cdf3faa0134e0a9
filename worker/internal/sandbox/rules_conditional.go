//go:build linux && (amd64 || arm64)

package sandbox

import "golang.org/x/sys/unix"

const fullArgumentMask = 1<<64 - 1

// A clone call may only create a thread: it must set all threadFlags and none of forbiddenCloneFlags. Other
// flags are ignored, because Go adds some, such as CLONE_SETTLS on amd64.
const (
	threadFlags         = unix.CLONE_VM | unix.CLONE_FS | unix.CLONE_FILES | unix.CLONE_SIGHAND | unix.CLONE_THREAD | unix.CLONE_SYSVSEM
	forbiddenCloneFlags = unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWUSER |
		unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_PTRACE | unix.CLONE_VFORK
)

// prSetVMA is the prctl option with which the Go runtime names its mappings.
const prSetVMA = 0x53564d41

// argEquals returns a condition that the low 32 bits of the argument equal want.
func argEquals(arg int, want uint32) argCondition { return argCondition{arg, 1<<32 - 1, uint64(want)} }

// argMasked returns a condition that the argument, ANDed with mask, equals want.
func argMasked(arg int, mask, want uint32) argCondition {
	return argCondition{arg, uint64(mask), uint64(want)}
}

// argIsNull returns a condition that the argument is a null pointer.
func argIsNull(arg int) argCondition { return argCondition{arg, fullArgumentMask, 0} }

// conditionalCalls returns the calls that workers and plugins may make only with certain arguments. pid is
// the ID of the process, which may send signals only to itself.
func conditionalCalls(pid int) []conditionalCall {
	self := argEquals(0, uint32(pid))
	return []conditionalCall{
		// Memory can never be made executable.
		{unix.SYS_MMAP, [][]argCondition{{argMasked(2, unix.PROT_EXEC, 0)}}},
		{unix.SYS_MPROTECT, [][]argCondition{{argMasked(2, unix.PROT_EXEC, 0)}}},
		{unix.SYS_CLONE, [][]argCondition{{argMasked(0, threadFlags|forbiddenCloneFlags, threadFlags)}}},
		{unix.SYS_TGKILL, [][]argCondition{{self}}},
		{unix.SYS_KILL, [][]argCondition{{self}}},
		{unix.SYS_PRLIMIT64, [][]argCondition{{argEquals(0, 0)}}},
		{unix.SYS_RENAMEAT2, [][]argCondition{{argMasked(4, unix.RENAME_WHITEOUT, 0)}}},
		{unix.SYS_PRCTL, argIsAnyOf(0, unix.PR_SET_NAME, unix.PR_GET_NAME, prSetVMA, unix.PR_GET_DUMPABLE,
			unix.PR_GET_NO_NEW_PRIVS, unix.PR_GET_SECCOMP, unix.PR_CAPBSET_READ)},
		{unix.SYS_FCNTL, argIsAnyOf(1, unix.F_DUPFD, unix.F_DUPFD_CLOEXEC, unix.F_GETFD, unix.F_SETFD, unix.F_GETFL, unix.F_SETFL,
			unix.F_GETLK, unix.F_SETLK, unix.F_SETLKW, unix.F_OFD_GETLK, unix.F_OFD_SETLK, unix.F_OFD_SETLKW, unix.F_GET_SEALS)},
		// A socket must not reach a new peer, so destination addresses and TCP Fast Open are forbidden.
		{unix.SYS_SENDTO, [][]argCondition{{argIsNull(4), argMasked(3, unix.MSG_FASTOPEN, 0)}}},
		{unix.SYS_SENDMSG, [][]argCondition{{argMasked(2, unix.MSG_FASTOPEN, 0)}}},
		{unix.SYS_SETSOCKOPT, append(
			socketOptions(unix.SOL_SOCKET, unix.SO_KEEPALIVE, unix.SO_LINGER, unix.SO_SNDBUF, unix.SO_RCVBUF, unix.SO_REUSEADDR),
			socketOptions(unix.IPPROTO_TCP, unix.TCP_NODELAY, unix.TCP_KEEPIDLE, unix.TCP_KEEPINTVL, unix.TCP_KEEPCNT,
				unix.TCP_USER_TIMEOUT, unix.TCP_NOTSENT_LOWAT)...)},
	}
}

// argIsAnyOf returns alternatives that allow the argument to have any of the given values.
func argIsAnyOf(arg int, values ...uint32) [][]argCondition {
	var all [][]argCondition
	for _, v := range values {
		all = append(all, []argCondition{argEquals(arg, v)})
	}
	return all
}

// socketOptions returns alternatives that allow setsockopt for the named options of the given level.
func socketOptions(level uint32, names ...uint32) [][]argCondition {
	var all [][]argCondition
	for _, name := range names {
		all = append(all, []argCondition{argEquals(1, level), argEquals(2, name)})
	}
	return all
}
