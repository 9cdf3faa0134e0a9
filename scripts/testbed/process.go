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

// ProcessInfo is a snapshot of one process, read from /proc.
type ProcessInfo struct {
	PID, Parent int
	State       string        // state letter, as ps prints it
	StartTime   string        // clock ticks since boot; distinguishes processes that reuse a PID
	CPU         time.Duration // user and system time, including that of reaped children
	RSS         int64         // resident memory in KiB
}

// clockTick is the unit of CPU times in /proc on Linux (USER_HZ).
const clockTick = 10 * time.Millisecond

// ReadProcess returns a snapshot of the process with the given PID.
func ReadProcess(pid int) (ProcessInfo, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ProcessInfo{}, err
	}

	// The command name may contain spaces, so indexes count from the field after it (proc(5)).
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	number := func(i int) int64 {
		n, _ := strconv.ParseInt(fields[i], 10, 64)
		return n
	}
	return ProcessInfo{
		PID:       pid,
		Parent:    int(number(1)),
		State:     fields[0],
		StartTime: fields[19],
		CPU:       time.Duration(number(11)+number(12)+number(13)+number(14)) * clockTick,
		RSS:       number(21) * int64(os.Getpagesize()) / 1024,
	}, nil
}

// Alive reports whether the process still exists and is not a zombie.
func (s ProcessInfo) Alive() bool {
	now, err := ReadProcess(s.PID)
	return err == nil && now.StartTime == s.StartTime && now.State != "Z"
}

// ProcessTitle returns the command line of a process, as ps prints it.
func ProcessTitle(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return strings.TrimSpace(string(bytes.ReplaceAll(b, []byte{0}, []byte(" "))))
}

// ProcessTree returns a process and all its descendants, parents before their children. It returns
// nil if the process does not exist.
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

// Child is a started program. The kernel kills it when the process that started it exits.
type Child struct {
	*exec.Cmd
	Exited chan struct{} // closed once the program has exited and been reaped
}

// Start starts cmd and reaps it in the background.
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

// Running reports whether the program is still running. It returns false for a nil Child.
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

// WaitUntilReady polls probe until it returns nil. It returns an error if the program exits first
// or if timeout passes.
func (c *Child) WaitUntilReady(timeout time.Duration, probe func() error) error {
	var err error
	poll(timeout, 5*minPollInterval, maxPollInterval, func() bool {
		err = probe()
		return err == nil || !c.Running()
	})

	switch {
	case err == nil:
		return nil
	case !c.Running():
		return fmt.Errorf("%s exited: %s", filepath.Base(c.Path), c.ProcessState)
	default:
		return fmt.Errorf("%s is not ready after %s: %w", filepath.Base(c.Path), timeout, err)
	}
}

// Stop sends a signal to the program and waits for it to exit. After timeout it kills the program
// and returns an error.
func (c *Child) Stop(s syscall.Signal, timeout time.Duration) error {
	if !c.Running() {
		return nil
	}
	c.Process.Signal(s)
	select {
	case <-c.Exited:
		return nil
	case <-time.After(timeout):
		return errors.Join(fmt.Errorf("%s did not exit within %s of signal %q", filepath.Base(c.Path), timeout, s), c.Kill())
	}
}

// Freeze sends SIGSTOP to the program and all its descendants, including any that start
// meanwhile, and returns their PIDs for Resume.
func (c *Child) Freeze() (stopped []int, err error) {
	seen := map[int]bool{}
	for range 100 {
		foundNew := false
		for _, s := range ProcessTree(c.Process.Pid) {
			if seen[s.PID] {
				continue
			}
			if err := syscall.Kill(s.PID, syscall.SIGSTOP); err != nil && !errors.Is(err, syscall.ESRCH) {
				return stopped, fmt.Errorf("stop process %d: %w", s.PID, err)
			}
			seen[s.PID] = true
			foundNew = true
			stopped = append(stopped, s.PID)
		}
		if !foundNew {
			return stopped, nil
		}
	}
	return stopped, errors.New("processes are started faster than they can be stopped")
}

// Resume sends SIGCONT to the processes that Freeze stopped.
func Resume(pids []int) {
	for _, pid := range pids {
		syscall.Kill(pid, syscall.SIGCONT)
	}
}

// Kill ends the program and all its descendants simultaneously, like a power cut, and waits for
// the program to exit.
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

// ResourceUsage returns the total CPU time and resident memory (in KiB) of the given processes and
// all their descendants.
func ResourceUsage(pids ...int) (cpu time.Duration, rssKiB int64, err error) {
	for _, pid := range pids {
		tree := ProcessTree(pid)
		if len(tree) == 0 {
			return 0, 0, fmt.Errorf("process %d does not exist", pid)
		}
		for _, p := range tree {
			cpu += p.CPU
			rssKiB += p.RSS
		}
	}
	return cpu, rssKiB, nil
}
