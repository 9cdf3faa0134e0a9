//go:build cgo

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"unsafe"

	"github.com/landlock-lsm/go-landlock/landlock"
	ll "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"
)

// sandboxProcess forbids new privileges and sockets and, if the kernel has Landlock,
// all files except libraries, /proc, /sys and the driver's device files.
func sandboxProcess() error {
	const files = 1<<17 - 1 - ll.AccessFSIoctlDev // all Landlock file rights except ioctl, which the library needs
	all, err := landlock.NewConfig(landlock.AccessFSSet(files), landlock.AccessNetSet(1<<4-1), landlock.ScopedSet(1<<2-1))
	if err != nil {
		return fmt.Errorf("confine: %w", err)
	}
	read := append(filepath.SplitList(os.Getenv("LD_LIBRARY_PATH")), "/usr", "/lib", "/lib64", "/proc", "/sys")
	nodes, _ := filepath.Glob("/dev/nvidia*")
	if err := all.BestEffort().Restrict(
		landlock.RODirs(read...).IgnoreIfMissing(), landlock.ROFiles("/etc/ld.so.cache").IgnoreIfMissing(),
		landlock.PathAccess(ll.AccessFSReadFile|ll.AccessFSWriteFile, nodes...),
	); err != nil {
		return fmt.Errorf("confine files: %w", err)
	}
	return denySockets()
}

// denySockets installs a seccomp filter on all threads that denies the creation of sockets.
func denySockets() error {
	const refuse, allow = unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM), unix.SECCOMP_RET_ALLOW
	arch := map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}[runtime.GOARCH]
	program := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 4}, // seccomp_data.arch
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: arch, Jf: 5},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 0},                  // seccomp_data.nr
		{Code: unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K, K: 0x40000000, Jt: 3}, // the x32 ABI duplicates all calls
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_SOCKET, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_IO_URING_SETUP, Jt: 1}, // io_uring can create sockets
		{Code: unix.BPF_RET | unix.BPF_K, K: allow},
		{Code: unix.BPF_RET | unix.BPF_K, K: refuse},
	}
	runtime.LockOSThread() // the filter requires no_new_privs, which is set per thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("give up new privileges: %w", err)
	}
	prog := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	thread, _, errno := unix.Syscall(unix.SYS_SECCOMP,
		unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&prog)))
	if errno != 0 || thread != 0 {
		return fmt.Errorf("filter system calls: %w (thread %d)", errno, thread)
	}
	return nil
}
