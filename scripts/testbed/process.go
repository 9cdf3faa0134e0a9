package testbed

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// ProcessInfo is a process as it was seen once; the start time tells it from a later one
// of the same number.
type ProcessInfo struct {
	PID, Parent int
	State       string        // a letter, as ps prints it
	Start       string        // clock ticks since boot
	CPU         time.Duration // user and system, of it and of children that it waited for
	RSS         int64         // KiB
}

// clockTick is the unit of CPU times in /proc on Linux (USER_HZ).
const clockTick = 10 * time.Millisecond

// ReadProcess returns the process with the number pid.
func ReadProcess(pid int) (s ProcessInfo, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return s, err
	}
	f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	number := func(i int) int64 {
		n, _ := strconv.ParseInt(f[i], 10, 64)
		return n
	}
	return ProcessInfo{PID: pid, Parent: int(number(1)), State: f[0], Start: f[19],
		CPU: time.Duration(number(11)+number(12)+number(13)+number(14)) * clockTick,
		RSS: number(21) * int64(os.Getpagesize()) / 1024}, nil
}

// Alive reports whether the process still runs.
func (s ProcessInfo) Alive() bool {
	now, err := ReadProcess(s.PID)
	return err == nil && now.Start == s.Start && now.State != "Z"
}

// ProcessTitle returns what ps prints of a process.
func ProcessTitle(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return strings.TrimSpace(string(bytes.ReplaceAll(b, []byte{0}, []byte(" "))))
}

// ProcessTree returns a process, if there is one of that number, and all its descendants,
// parents before their children.
func ProcessTree(pid int) []ProcessInfo {
	self, err := ReadProcess(pid)
	if err != nil {
		return nil
	}
	children := map[int][]ProcessInfo{}
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, d := range dirs {
		id, _ := strconv.Atoi(filepath.Base(d))
		if s, err := ReadProcess(id); err == nil {
			children[s.Parent] = append(children[s.Parent], s)
		}
	}
	out := []ProcessInfo{self}
	for i := 0; i < len(out); i++ {
		out = append(out, children[out[i].PID]...)
	}
	return out
}

// Child is a program that was started. It dies with the process that started it.
type Child struct {
	*exec.Cmd
	Exited chan struct{} // closed when the program was waited for
}

// Start starts a program.
func Start(cmd *exec.Cmd) (*Child, error) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	c := &Child{cmd, make(chan struct{})}
	go func() { cmd.Wait(); close(c.Exited) }()
	return c, nil
}

// Running reports whether the program runs; a nil Child never does.
func (c *Child) Running() bool {
	if c == nil {
		return false
	}
	select {
	case <-c.Exited:
		return false
	default:
		return true
	}
}

// WaitUntilReady repeats step until it returns nil. It fails when the program ends before that,
// and after patience.
func (c *Child) WaitUntilReady(patience time.Duration, step func() error) error {
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		err := step()
		switch {
		case err == nil:
			return nil
		case !c.Running():
			return fmt.Errorf("%s ended: %s", filepath.Base(c.Path), c.ProcessState)
		case time.Now().After(deadline):
			return fmt.Errorf("%s is not ready after %s: %w", filepath.Base(c.Path), patience, err)
		}
	}
}

// Stop sends a signal to the program and waits for it. After patience it is killed,
// which is an error.
func (c *Child) Stop(s syscall.Signal, patience time.Duration) error {
	if !c.Running() {
		return nil
	}
	c.Process.Signal(s)
	select {
	case <-c.Exited:
		return nil
	case <-time.After(patience):
		return errors.Join(fmt.Errorf("%s did not end within %s of %s", filepath.Base(c.Path), patience, s), c.Kill())
	}
}

// Freeze stops the program and all its descendants, those included that were started
// while it did, and returns their numbers.
func (c *Child) Freeze() (stopped []int, err error) {
	seen := map[int]bool{}
	for range 100 {
		fresh := false
		for _, s := range ProcessTree(c.Process.Pid) {
			if seen[s.PID] {
				continue
			}
			if err := syscall.Kill(s.PID, syscall.SIGSTOP); err != nil && err != syscall.ESRCH {
				return stopped, fmt.Errorf("stop process %d: %w", s.PID, err)
			}
			seen[s.PID], fresh = true, true
			stopped = append(stopped, s.PID)
		}
		if !fresh {
			return stopped, nil
		}
	}
	return stopped, errors.New("processes are started faster than they can be stopped")
}

// Kill ends the program and all its descendants at once, as a power cut does, and
// waits for the program.
func (c *Child) Kill() error {
	if !c.Running() {
		return nil
	}
	stopped, err := c.Freeze()
	for _, pid := range stopped {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	c.Process.Kill()
	<-c.Exited
	return err
}
