package sandbox

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// selfTest checks that the Go runtime and the data directory work inside the sandbox, and that forbidden
// operations fail. Without it, a layer that is accidentally ineffective would go unnoticed.
func selfTest(dir string, profile Profile, layers []control.Layer) error {
	if err := checkGoRuntimeWorks(); err != nil {
		return err
	}
	if err := checkFileOperationsWork(dir, profile); err != nil {
		return fmt.Errorf("use %s: %w", dir, err)
	}
	for _, op := range forbiddenOperations() {
		blocked := slices.ContainsFunc(op.blockedBy, func(name string) bool { return isLayerOn(layers, name) })
		if blocked && op.try() == nil {
			return fmt.Errorf("%s was possible", op.description)
		}
	}
	return nil
}

// checkGoRuntimeWorks checks that the runtime can create threads, collect garbage and fire timers.
func checkGoRuntimeWorks() error {
	const threads = 4
	var started, done sync.WaitGroup
	started.Add(threads)
	for range threads {
		done.Go(func() {
			runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
			started.Done()
			started.Wait() // forces all threads to exist at the same time
		})
	}
	done.Wait()
	runtime.GC()
	timer := time.NewTimer(time.Millisecond)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-time.After(10 * time.Second):
		return errors.New("timers do not fire")
	}
}

// checkFileOperationsWork checks that the process can create, map, rename and remove a file in dir.
func checkFileOperationsWork(dir string, profile Profile) error {
	before, after := dir+"/.selftest", dir+"/.selftest.renamed"
	f, err := os.OpenFile(before, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if profile == Plugin { // a plugin can create only empty files
		return os.Remove(before)
	}
	if err := checkMmap(f); err != nil {
		return errors.Join(err, os.Remove(before))
	}
	if err := os.Rename(before, after); err != nil {
		return err
	}
	return os.Remove(after)
}

// checkMmap checks that f can be extended, mapped and written through the mapping.
func checkMmap(f *os.File) error {
	size := os.Getpagesize()
	if err := f.Truncate(int64(size)); err != nil {
		return err
	}
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("map: %w", err)
	}
	m[0] = 1
	// MS_ASYNC proves that the call is allowed without making a cold start wait for the disk.
	return errors.Join(unix.Msync(m, unix.MS_ASYNC), unix.Munmap(m))
}

// forbiddenOperation is an operation that must fail if any of the isolation mechanisms in blockedBy is active.
type forbiddenOperation struct {
	description string
	blockedBy   []string
	try         func() error
}

// forbiddenOperations returns the operations that the self-test tries.
func forbiddenOperations() []forbiddenOperation {
	seccomp := []string{"seccomp"}
	landlock := []string{"landlock"}
	mountOrLandlock := []string{"mount", "landlock"}
	return []forbiddenOperation{
		{"creating an internet socket", seccomp, func() error { return trySocket(unix.AF_INET, unix.SOCK_STREAM) }},
		{"creating a datagram socket", seccomp, func() error { return trySocket(unix.AF_UNIX, unix.SOCK_DGRAM) }},
		{"creating a netlink socket", seccomp, func() error { return trySocket(unix.AF_NETLINK, unix.SOCK_RAW) }},
		{"creating an anonymous file", seccomp, func() error { return closeIfOpened(unix.MemfdCreate("x", unix.MFD_CLOEXEC)) }},
		{"mapping executable memory", seccomp, tryExecutableMapping},
		{"becoming dumpable again", seccomp, func() error { return unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0) }},
		{"signaling all processes", seccomp, func() error { return unix.Kill(-1, 0) }},
		{"reading /etc/passwd", mountOrLandlock, func() error { return tryOpen("/etc/passwd", 0) }},
		{"reading /proc/self/environ", mountOrLandlock, func() error { return tryOpen("/proc/self/environ", 0) }},
		{"listing the parent of the root", landlock, func() error { return tryOpen("/..", unix.O_DIRECTORY) }},
		{"creating a directory in the root", mountOrLandlock, func() error { return unix.Mkdir("/selftest", 0o700) }},
	}
}

func tryExecutableMapping() error {
	m, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_EXEC, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	return unix.Munmap(m)
}

func tryOpen(path string, flags int) error {
	return closeIfOpened(unix.Open(path, flags|unix.O_RDONLY|unix.O_CLOEXEC, 0))
}

func trySocket(family, kind int) error {
	return closeIfOpened(unix.Socket(family, kind|unix.SOCK_CLOEXEC, 0))
}

// closeIfOpened takes the results of a call that opens a descriptor. It closes fd if err is nil, and returns err.
func closeIfOpened(fd int, err error) error {
	if err == nil {
		_ = unix.Close(fd)
	}
	return err
}
