package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

func newUserNamespace() error {
	var flags uintptr = unix.CLONE_NEWUSER | uintptr(unix.SIGCHLD)
	return cloneAndWait(flags)
}

func fork(params) error { return cloneAndWait(uintptr(unix.SIGCHLD)) }

// cloneAndWait creates a child process with the given clone flags, and waits for it. The child exits immediately.
func cloneAndWait(flags uintptr) error {
	pid, _, errno := unix.RawSyscall6(unix.SYS_CLONE, flags, 0, 0, 0, 0, 0)
	if errno != 0 {
		return errno
	}
	if pid == 0 {
		for {
			_, _, _ = unix.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
		}
	}
	_, err := unix.Wait4(int(pid), nil, 0, nil)
	return err
}

// execute runs the program at path in a child process, so that an unconfined run can continue afterwards.
func execute(path string) error {
	p, err := os.StartProcess(path, []string{"true"}, &os.ProcAttr{Env: []string{}})
	if err != nil {
		// The sandbox denies creating the child, so try to replace this process instead.
		return unix.Exec(path, []string{"true"}, nil)
	}
	_, err = p.Wait()
	return err
}

func memfdExec(params) error {
	fd, err := unix.MemfdCreate("x", 0)
	if err != nil {
		// Creating a file is denied, so try to execute an existing descriptor.
		return call6(unix.SYS_EXECVEAT, 0, cString(""), 0, 0, unix.AT_EMPTY_PATH)
	}
	return closeIfOpened(fd, nil)
}

func cString(s string) uintptr {
	b, _ := unix.BytePtrFromString(s)
	return uintptr(unsafe.Pointer(b))
}

func call6(nr, a, b, c, d, e uintptr) error {
	if _, _, errno := unix.RawSyscall6(nr, a, b, c, d, e, 0); errno != 0 {
		return errno
	}
	return nil
}

func ioUring(params) error {
	var setup [120]byte
	return closeIfOpened(call3(unix.SYS_IO_URING_SETUP, 1, uintptr(unsafe.Pointer(&setup[0])), 0))
}

func execMemory(params) error {
	m, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_EXEC, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err == nil {
		_ = unix.Munmap(m)
	}
	return err
}

func mprotectExec(params) error {
	m, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return fmt.Errorf("map: %s", err)
	}
	defer unix.Munmap(m)
	return unix.Mprotect(m, unix.PROT_READ|unix.PROT_EXEC)
}

// threads creates more threads than a worker may have. If the limit applies, the Go runtime crashes.
func threads(params) error {
	var started, end sync.WaitGroup
	const many = 400
	started.Add(many)
	end.Add(1)
	for range many {
		go func() {
			runtime.LockOSThread()
			started.Done()
			end.Wait()
		}()
	}
	started.Wait()
	end.Done()
	return nil
}

// timers creates more timers than the limit on pending signals allows.
func timers(params) error {
	for range 1000 {
		var id int32
		if err := call(unix.SYS_TIMER_CREATE, unix.CLOCK_MONOTONIC, 0, uintptr(unsafe.Pointer(&id))); err != nil {
			return err
		}
	}
	return nil
}

// memory allocates and touches 300 MiB.
func memory(params) error {
	var kept [][]byte
	for range 300 {
		b := make([]byte, 1<<20)
		for i := 0; i < len(b); i += 4096 {
			b[i] = 1
		}
		kept = append(kept, b)
	}
	runtime.KeepAlive(kept)
	return nil
}

func bigFile(params) error {
	path := writableDir() + "/big"
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer os.Remove(path)
	defer f.Close()
	_, err = f.WriteAt([]byte("x"), 300<<20)
	return err
}

func manyDescriptors(params) error {
	var fds []int
	defer func() {
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
	}()
	for range 5000 {
		fd, err := unix.Dup(1)
		if err != nil {
			return err
		}
		fds = append(fds, fd)
	}
	return nil
}

// descriptors returns an error whose text lists the open descriptors, except those of the Go runtime's poller.
func descriptors(params) error {
	var list []string
	for fd := range 1024 {
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err != nil {
			continue
		}
		var st unix.Stat_t
		kind := "?"
		if unix.Fstat(fd, &st) == nil {
			switch st.Mode & unix.S_IFMT {
			case unix.S_IFSOCK:
				kind = "socket"
			case unix.S_IFIFO:
				kind = "pipe"
			case unix.S_IFCHR:
				kind = "null"
			case unix.S_IFREG:
				kind = "file"
			case unix.S_IFDIR:
				kind = "dir"
			case 0:
				continue // anonymous: the runtime's epoll and eventfd
			}
		}
		list = append(list, fmt.Sprintf("%d:%s", fd, kind))
	}
	return fmt.Errorf("%s", strings.Join(list, " "))
}

// passedFD is the broker socket, on which a worker receives descriptors.
const passedFD = 6
