//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"os"
	"unsafe"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// applySeccomp installs the profile's seccomp filter on all threads.
func applySeccomp(profile Profile) control.Layer {
	program, err := assembleFilter(seccompRules(profile, os.Getpid()))
	if err != nil {
		return layerOff("seccomp", err.Error())
	}
	prog := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	thread, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&prog)))
	switch {
	case errno != 0:
		return layerOff("seccomp", errno.Error())
	case thread != 0:
		// A positive result without an errno is the ID of a thread that could not be synchronized. In that
		// case, no thread has the filter.
		return layerOff("seccomp", fmt.Sprintf("thread %d refused the filter", thread))
	}
	return layerOn("seccomp", fmt.Sprintf("allow-list, %d instructions", len(program)))
}
