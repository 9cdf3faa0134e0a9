package sdk

import (
	"os"
	"syscall"
)

// exitWhenWorkerExits makes the process exit once the read end of its stdout pipe is closed, because
// go-plugin would let a plugin outlive a killed host. It waits in the runtime's poller, so it needs no
// thread and no system call that the sandbox denies. It has no effect if stdout is not a pipe.
func exitWhenWorkerExits() {
	fd, err := syscall.Dup(int(os.Stdout.Fd()))
	if err != nil {
		return
	}
	syscall.CloseOnExec(fd)
	if err := syscall.SetNonblock(fd, true); err != nil {
		return
	}
	f := os.NewFile(uintptr(fd), "stdout")
	conn, err := f.SyscallConn()
	if err != nil {
		return
	}
	go func() { // runs until the process exits
		// The first callback returns false to wait in the poller. The write end of a pipe becomes
		// readable only when its reader is gone.
		polled := false
		err := conn.Read(func(uintptr) bool {
			done := polled
			polled = true
			return done
		})
		if err == nil {
			os.Exit(0)
		}
	}()
}
