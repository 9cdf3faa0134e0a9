package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"unsafe"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// maxThreads limits the threads and processes of a worker or plugin.
const maxThreads = 128

// maxServerThreads limits the threads and processes of a model server, in case there is no cgroup to do that.
const maxServerThreads = 4096

// Defaults for the limits in control.Sandbox.
const (
	defaultOpenFiles   = 4096
	defaultMemoryBytes = 1 << 30
	defaultFileBytes   = 256 << 20
)

// maxPendingSignals limits pending signals and timers. They also count against the creator of the user namespace, so
// a process without this limit could prevent all other workers from starting.
const maxPendingSignals = 256

// limitResources lowers the resource limits of the process. The error names the limits that it could not lower.
func limitResources(cfg control.Sandbox, profile Profile) error {
	if profile == Server {
		return limitServerResources()
	}
	file := cmp.Or(cfg.FileBytes, defaultFileBytes)
	if profile == Plugin {
		file = 0 // a plugin may create its socket but must not store data
	}
	limits := []rlimit{
		{"core", unix.RLIMIT_CORE, 0},
		{"nofile", unix.RLIMIT_NOFILE, uint64(cmp.Or(cfg.OpenFiles, defaultOpenFiles))},
		{"fsize", unix.RLIMIT_FSIZE, uint64(file)},
		{"data", unix.RLIMIT_DATA, uint64(cmp.Or(cfg.MemoryBytes, defaultMemoryBytes))},
		{"memlock", unix.RLIMIT_MEMLOCK, 64 << 10},
		{"msgqueue", unix.RLIMIT_MSGQUEUE, 0},
		{"sigpending", unix.RLIMIT_SIGPENDING, maxPendingSignals},
	}
	// The kernel counts threads per UID. If the UID is shared, other programs would count against the limit
	// and could prevent the Go runtime from creating threads.
	_, _, dedicated := hostUID()
	if dedicated || cfg.Namespaces {
		limits = append(limits, rlimit{"nproc", unix.RLIMIT_NPROC, maxThreads})
	}
	return lowerLimits(limits)
}

// limitServerResources sets the resource limits of a model server. It leaves memory to the cgroup.
func limitServerResources() error {
	return lowerLimits([]rlimit{
		// Weights and prompts must not end up in a core dump. If the host pipes dumps to a program, the
		// kernel starts that program despite a limit of 0, but not with the special limit of 1.
		{"core", unix.RLIMIT_CORE, 1},
		{"msgqueue", unix.RLIMIT_MSGQUEUE, 0},
		{"sigpending", unix.RLIMIT_SIGPENDING, maxPendingSignals},
		{"nproc", unix.RLIMIT_NPROC, maxServerThreads},
	})
}

// rlimit is the maximum value for one resource of setrlimit. name is used in error messages.
type rlimit struct {
	name     string
	resource int
	max      uint64
}

// lowerLimits applies the limits to this process. The error names those that failed.
func lowerLimits(limits []rlimit) error {
	var failures []string
	for _, l := range limits {
		if err := lowerLimit(0, l.resource, l.max); err != nil {
			failures = append(failures, fmt.Sprintf("%s: %v", l.name, err))
		}
	}
	if failures != nil {
		return errors.New(strings.Join(failures, ", "))
	}
	return nil
}

// lowerLimit sets the soft and hard limit of a resource to limit, or to the current hard limit if that is
// lower. A pid of 0 selects this process.
func lowerLimit(pid, resource int, limit uint64) error {
	var current unix.Rlimit
	if err := unix.Prlimit(pid, resource, nil, &current); err != nil {
		return err
	}
	limit = min(limit, current.Max)
	return unix.Prlimit(pid, resource, &unix.Rlimit{Cur: limit, Max: limit}, nil)
}

// dropCapabilities empties the capability sets of all threads.
func dropCapabilities() error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var none [2]unix.CapUserData
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_CAPSET,
		uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&none[0])), 0)
	switch {
	case errno == syscall.ENOTSUP:
		return errors.New("cannot drop capabilities on all threads because the binary was built with cgo")
	case errno != 0:
		return errno
	}
	return nil
}

// dropBoundingSet empties the capability bounding set of the calling thread, so that a program that it
// executes as the namespace's root gains no capabilities. The caller must have locked the OS thread.
func dropBoundingSet() {
	for c := uintptr(0); c <= unix.CAP_LAST_CAP; c++ {
		// This fails without CAP_SETPCAP, in which case there are no capabilities to regain either.
		_ = unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0)
	}
}

// setNoNewPrivileges sets no_new_privs on all threads and makes the process non-dumpable. In a PID namespace,
// it also arranges for the process to be killed when the spawner exits.
func setNoNewPrivileges() error {
	if _, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0); errno != 0 {
		return errno
	}
	// Keep debuggers with the same UID and core dumps from exposing the process's memory.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("dumpable: %w", err)
	}
	// Set the parent death signal again, because changing credentials clears it. Setting it on one thread is
	// enough. As a fallback, the process also exits at EOF on its control socket.
	if os.Getppid() == 0 { // the parent, which is the spawner, is outside this PID namespace
		if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0); err != nil {
			return fmt.Errorf("parent death signal: %w", err)
		}
	}
	return nil
}

// cStringPointer returns the address of a NUL-terminated copy of s, or 0 if s contains a NUL byte.
func cStringPointer(s string) uintptr {
	b, err := unix.BytePtrFromString(s)
	if err != nil {
		return 0
	}
	return uintptr(unsafe.Pointer(b))
}
