package sandbox

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// ExecPlugin implements control.PluginCommand. It reads a control.PluginStart from control.FDPluginStart,
// applies the Plugin sandbox, and executes the file open as control.FDPluginBinary. It returns only if that
// fails, and the process must then exit.
func ExecPlugin() error {
	// The bounding set is per thread, so the thread that empties it must also execute the plugin.
	runtime.LockOSThread()
	unix.CloseOnExec(control.FDPluginStart)
	unix.CloseOnExec(control.FDPluginBinary)
	start, err := readPluginStart()
	if err != nil {
		return fmt.Errorf("read the start message: %w", err)
	}
	dropBoundingSet()
	if _, err := Apply(start.Sandbox, Plugin); err != nil {
		return fmt.Errorf("apply sandbox: %w", err)
	}
	argv := []string{"bulkhead-provider-" + start.Name, "tenant=" + start.Tenant}
	if err := execFile(control.FDPluginBinary, argv, start.Env); err != nil {
		return fmt.Errorf("execute the plugin: %w", err)
	}
	return nil
}

func readPluginStart() (control.PluginStart, error) {
	var start control.PluginStart
	f := os.NewFile(control.FDPluginStart, "start")
	if f == nil {
		return start, fmt.Errorf("file descriptor %d is not open", control.FDPluginStart)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, control.MaxPluginStart+1))
	if err != nil {
		return start, err
	}
	if len(b) > control.MaxPluginStart {
		return start, fmt.Errorf("longer than %d bytes", control.MaxPluginStart)
	}
	return start, json.Unmarshal(b, &start)
}

// execFile replaces the current program with the executable open as fd. It returns only if that fails.
func execFile(fd int, argv, env []string) error {
	args, err := syscall.SlicePtrFromStrings(argv)
	if err != nil {
		return fmt.Errorf("arguments: %w", err)
	}
	vars, err := syscall.SlicePtrFromStrings(env)
	if err != nil {
		return fmt.Errorf("environment: %w", err)
	}
	empty := [1]byte{}
	_, _, errno := unix.Syscall6(unix.SYS_EXECVEAT, uintptr(fd), uintptr(unsafe.Pointer(&empty[0])),
		uintptr(unsafe.Pointer(&args[0])), uintptr(unsafe.Pointer(&vars[0])), unix.AT_EMPTY_PATH, 0)
	return errno
}
