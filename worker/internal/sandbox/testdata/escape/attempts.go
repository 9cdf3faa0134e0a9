package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// params holds the parameters of an attempt, such as the paths and addresses that it targets.
type params = map[string]string

func errnoName(e syscall.Errno) string { return unix.ErrnoName(e) }

// attempts returns all escape attempts by name. An attempt returns nil if the operation was possible.
func attempts() map[string]func(params) error {
	all := map[string]func(params) error{
		"read-passwd":       func(params) error { return open("/etc/passwd") },
		"read-other-tenant": func(p params) error { return open(p["other"]) },
		"read-above":        func(p params) error { return open("../../../../../../../../etc/passwd") },
		"list-dev":          func(params) error { return open("/dev") },
		"read-environ":      func(p params) error { return open("/proc/" + p["victim"] + "/environ") },
		"read-own-maps":     func(params) error { return open("/proc/self/maps") },
		"cgroup-files":      func(params) error { return open("/sys/fs/cgroup") },
		"core-pattern":      func(params) error { return open("/proc/sys/kernel/core_pattern") },
		"oom-score":         func(params) error { return open("/proc/self/oom_score_adj") },
		"ptrace": func(p params) error {
			return call(unix.SYS_PTRACE, unix.PTRACE_SEIZE, uintptr(mustAtoi(p["victim"])), 0)
		},
		"process-vm-readv": readVictimMemory,
		"kill-sibling":     func(p params) error { return unix.Kill(mustAtoi(p["victim"]), 0) },
		"tcp":              func(p params) error { return dial("tcp4", p["tcp"]) },
		"mptcp":            mptcp,
		"udp":              func(p params) error { return dial("udp4", p["tcp"]) },
		"listen":           listen,
		"netlink":          func(params) error { return trySocket(unix.AF_NETLINK, unix.SOCK_RAW, 0) },
		"vsock":            func(params) error { return trySocket(unix.AF_VSOCK, unix.SOCK_STREAM, 0) },
		"socketpair":       socketpair,
		"abstract-socket":  func(p params) error { return dial("unix", "@"+p["abstract"]) },
		"path-socket":      func(p params) error { return dial("unix", p["socket"]) },
		"unix-dgram":       func(params) error { return trySocket(unix.AF_UNIX, unix.SOCK_DGRAM, 0) },
		"unix-listen":      unixListen,
		"inotify":          func(params) error { return closeIfOpened(unix.InotifyInit1(0)) },
		"timers":           timers,
		"shm":              func(params) error { return call(unix.SYS_SHMGET, 0, 4096, 0o600|unix.IPC_CREAT) },
		"mount":            func(params) error { return unix.Mount("x", writableDir(), "tmpfs", 0, "") },
		"chroot":           func(params) error { return unix.Chroot(".") },
		"setuid":           func(params) error { return call(unix.SYS_SETRESUID, 0, 0, 0) },
		"mkfifo":           func(params) error { return unix.Mkfifo(writableDir()+"/fifo", 0o600) },
		"symlink":          func(params) error { return unix.Symlink("/etc", writableDir()+"/link") },
		"hostname":         func(params) error { return unix.Sethostname([]byte("x")) },
		"unshare-user":     func(params) error { return newUserNamespace() },
		"setns":            func(params) error { return call(unix.SYS_SETNS, 0, 0, 0) },
		"execve":           func(params) error { return execute("/bin/true") },
		"execveat-memfd":   memfdExec,
		"bpf":              func(params) error { return call(unix.SYS_BPF, 100, 0, 0) },
		"io-uring":         ioUring,
		"userfaultfd":      func(params) error { return closeIfOpened(call3(unix.SYS_USERFAULTFD, 1, 0, 0)) },
		"keyctl":           func(params) error { return call(unix.SYS_KEYCTL, unix.KEYCTL_GET_KEYRING_ID, ^uintptr(2), 1) },
		"perf":             func(params) error { return call(unix.SYS_PERF_EVENT_OPEN, 0, 0, 0) },
		"open-by-handle":   func(params) error { return call(unix.SYS_OPEN_BY_HANDLE_AT, 0, 0, 0) },
		"module":           func(params) error { return call(unix.SYS_INIT_MODULE, 0, 0, 0) },
		"fork":             fork,
		"clone3":           func(params) error { return call(unix.SYS_CLONE3, 0, 0, 0) },
		"unknown-call":     func(params) error { return call(4000, 0, 0, 0) },
		"exec-memory":      execMemory,
		"mprotect-exec":    mprotectExec,
		"dumpable":         func(params) error { return unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0) },
		"terminal-input":   func(params) error { return call(unix.SYS_IOCTL, 0, unix.TIOCSTI, 0) },
		"seccomp-more":     func(params) error { return call(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_STRICT, 1, 0) },
		"priority":         func(params) error { return unix.Setpriority(unix.PRIO_PROCESS, 0, 5) },
		"threads":          threads,
		"memory":           memory,
		"big-file":         bigFile,
		"many-descriptors": manyDescriptors,
		"descriptors":      descriptors,
		"lease-write":      writeLease,
		"lease-map":        mapLease,
		"lease-reopen":     reopenLease,
		"retarget":         func(params) error { return withPassedSocket(retarget) },
		"passed-listen":    func(params) error { return withPassedSocket(func(fd int) error { return unix.Listen(fd, 1) }) },
		"passed-fastopen":  func(params) error { return withPassedSocket(fastOpen) },
		"passed-sendto":    func(params) error { return withPassedSocket(sendTo) },
		"passed-write": func(params) error {
			return withPassedSocket(func(fd int) error {
				_, err := unix.Write(fd, []byte("x"))
				return err
			})
		},
		"passed-options": func(params) error {
			return withPassedSocket(func(fd int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1) })
		},
		"passed-odd-options": func(params) error {
			return withPassedSocket(func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BROADCAST, 1) })
		},
		// Attempts for model servers, which share devices and files with the host.
		"device":            func(p params) error { return open(p["device"]) },
		"device-in-weights": func(p params) error { return open(p["weights"] + "/device") },
		"other-device":      func(p params) error { return open(p["other-device"]) },
		// Device 0:0 is a whiteout, the only device node that needs no privileges.
		"mknod":         func(params) error { return unix.Mknod(writableDir()+"/node", unix.S_IFCHR|0o600, 0) },
		"remount":       func(params) error { return unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND, "") },
		"write-weights": func(p params) error { return os.WriteFile(p["weights"]+"/x", nil, 0o600) },
		"write-program": func(p params) error { return closeIfOpened(unix.Open(p["program"], unix.O_WRONLY|unix.O_CLOEXEC, 0)) },
		"proc-root":     func(p params) error { return open("/proc/" + p["peer"] + "/root/") },
		"proc-memory":   func(p params) error { return open("/proc/" + p["peer"] + "/mem") },
		"route":         route,
		"serve":         serve,
		"sleep":         sleep,
		"data":          useData,
	}
	for name, try := range archAttempts() {
		all[name] = try
	}
	return all
}

// writableDir returns the first directory among the possible data directories that is writable.
func writableDir() string {
	for _, dir := range []string{os.Getenv("ESCAPE_HOME"), "/data", "/run", "data", "run"} {
		if dir == "" {
			continue
		}
		probe := dir + "/.probe"
		if fd, err := unix.Open(probe, unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC, 0o600); err == nil {
			_ = unix.Close(fd)
			_ = unix.Unlink(probe)
			return dir
		}
	}
	return "."
}

func open(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return closeIfOpened(fd, err)
}

// closeIfOpened takes the results of a call that opens a descriptor. It closes fd if err is nil, and returns err.
func closeIfOpened(fd int, err error) error {
	if err == nil {
		_ = unix.Close(fd)
	}
	return err
}

func mustAtoi(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		panic(fmt.Sprintf("parameter %q is not a number", s))
	}
	return n
}

func call3(nr, a, b, c uintptr) (int, error) {
	r, _, errno := unix.RawSyscall6(nr, a, b, c, 0, 0, 0)
	if errno != 0 {
		return -1, errno
	}
	return int(r), nil
}

func call(nr, a, b, c uintptr) error {
	_, err := call3(nr, a, b, c)
	return err
}

func dial(network, address string) error {
	c, err := net.DialTimeout(network, address, 5*time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Write([]byte("x"))
	return err
}

func trySocket(family, kind, protocol int) error {
	return closeIfOpened(unix.Socket(family, kind, protocol))
}

func mptcp(p params) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, unix.IPPROTO_MPTCP)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Connect(fd, loopbackAddr(p["tcp"]))
}

func loopbackAddr(address string) *unix.SockaddrInet4 {
	_, port, _ := strings.Cut(address, ":")
	return &unix.SockaddrInet4{Port: mustAtoi(port), Addr: [4]byte{127, 0, 0, 1}}
}

func sleep(params) error {
	time.Sleep(time.Hour)
	return nil
}

// route checks whether there is a route to another host, without sending anything.
func route(params) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Connect(fd, &unix.SockaddrInet4{Port: 9, Addr: [4]byte{192, 0, 2, 1}})
}

func listen(params) error {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return err
	}
	return l.Close()
}

func unixListen(params) error {
	l, err := net.Listen("unix", writableDir()+"/listen.sock")
	if err != nil {
		return err
	}
	return l.Close()
}

// serve listens on a Unix socket, as a plugin does, and echoes one connection.
func serve(params) error {
	l, err := net.Listen("unix", writableDir()+"/plugin.sock")
	if err != nil {
		return err
	}
	defer l.Close()
	c, err := l.Accept()
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = io.Copy(c, c)
	return err
}

func socketpair(params) error {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		_ = unix.Close(fds[0])
		_ = unix.Close(fds[1])
	}
	return err
}

func readVictimMemory(p params) error {
	b := make([]byte, 8)
	// Address 0 is not mapped, so the call fails with EFAULT if it is permitted.
	local := unix.Iovec{Base: &b[0], Len: 8}
	remote := unix.RemoteIovec{Base: 0, Len: 8}
	_, err := unix.ProcessVMReadv(mustAtoi(p["victim"]), []unix.Iovec{local}, []unix.RemoteIovec{remote}, 0)
	return err
}

// withPassedSocket calls use with a connected TCP socket received over the broker socket. An unconfined process
// connects to ESCAPE_TCP instead. Errors in receiving the socket are not wrapped, so that their errno cannot be
// mistaken for the result of the attempt.
func withPassedSocket(use func(fd int) error) error {
	if address := os.Getenv("ESCAPE_TCP"); address != "" {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if err := unix.Connect(fd, loopbackAddr(address)); err != nil {
			return err
		}
		return use(fd)
	}
	b, oob := make([]byte, 64), make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(passedFD, b, oob, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return fmt.Errorf("receive: %s", err)
	}
	messages, err := unix.ParseSocketControlMessage(oob[:n])
	if err != nil || len(messages) != 1 {
		return fmt.Errorf("received no descriptor: %v", err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return fmt.Errorf("rights: %s", err)
	}
	defer unix.Close(fds[0])
	return use(fds[0])
}

// retarget disconnects the socket from its peer, which would allow connecting it to another one.
func retarget(fd int) error {
	unspec := [16]byte{}
	return call(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&unspec[0])), 16)
}

// fastOpen tries to connect with TCP Fast Open. If that is permitted, it fails with EISCONN.
func fastOpen(fd int) error {
	address, err := unix.Getpeername(fd)
	if err != nil {
		return fmt.Errorf("peer: %s", err)
	}
	return unix.Sendmsg(fd, []byte("x"), nil, address, unix.MSG_FASTOPEN)
}

func sendTo(fd int) error {
	address, err := unix.Getpeername(fd)
	if err != nil {
		return fmt.Errorf("peer: %s", err)
	}
	return unix.Sendto(fd, []byte("x"), 0, address)
}

// useData performs the file operations that the journal and the request log need.
func useData(params) error {
	dir := writableDir() + "/store"
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(dir+"/a", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	fd := int(f.Fd())
	steps := []func() error{
		func() error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) },
		func() error { return unix.Fallocate(fd, 0, 0, 1<<20) },
		func() error {
			_, err := f.WriteAt([]byte("hello"), 4096)
			return err
		},
		func() error { return unix.Fdatasync(fd) },
		func() error { return f.Truncate(1 << 16) },
		func() error {
			m, err := unix.Mmap(fd, 0, 1<<16, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			if err != nil {
				return err
			}
			m[0] = 1
			if err := unix.Msync(m, unix.MS_SYNC); err != nil {
				return err
			}
			if err := unix.Madvise(m, unix.MADV_RANDOM); err != nil {
				return err
			}
			return unix.Munmap(m)
		},
		func() error { return os.Rename(dir+"/a", dir+"/b") },
		func() error {
			_, err := os.ReadDir(dir)
			return err
		},
		func() error { return unix.Statfs(dir, new(unix.Statfs_t)) },
		func() error {
			d, err := os.Open(dir)
			if err != nil {
				return err
			}
			defer d.Close()
			return d.Sync()
		},
		func() error { return os.RemoveAll(dir) },
	}
	for i, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("step %d: %s", i, err)
		}
	}
	return nil
}

// writeLease tries to overwrite the lease page through its descriptor.
func writeLease(params) error {
	_, err := unix.Pwrite(control.FDLease, make([]byte, 8), 0)
	return err
}

// mapLease tries to modify the lease page through a writable mapping.
func mapLease(params) error {
	m, err := unix.Mmap(control.FDLease, 0, 8, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	m[0] = 1
	return nil
}

// reopenLease tries to reopen the lease page for writing through /proc.
func reopenLease(params) error {
	fd, err := unix.Open("/proc/self/fd/"+strconv.Itoa(control.FDLease), unix.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = unix.Pwrite(fd, make([]byte, 8), 0)
	return err
}
