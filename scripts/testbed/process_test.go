package testbed

import (
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// startShell runs a shell script and waits until it consists of the given number of processes.
func startShell(t *testing.T, script string, processes int) (*Child, []ProcessInfo) {
	t.Helper()
	c, err := Start(exec.Command("sh", "-c", script))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Kill() })
	Eventually(t, "all processes to start", func() bool { return len(ProcessTree(c.Process.Pid)) >= processes })
	return c, ProcessTree(c.Process.Pid)
}

func TestKillAlsoTerminatesSuspendedDescendantProcesses(t *testing.T) {
	c, tree := startShell(t, "sh -c 'sleep 1000 & wait' & wait", 3)
	if tree[0].PID != c.Process.Pid {
		t.Errorf("process tree %+v does not start with the child", tree)
	}
	Eventually(t, "the grandchild to run sleep", func() bool { return ProcessTitle(tree[2].PID) == "sleep 1000" })

	if stopped, err := c.Freeze(); err != nil || len(stopped) != len(tree) {
		t.Errorf("froze %v, %v", stopped, err)
	}
	Eventually(t, "the grandchild to stop", func() bool {
		info, err := ReadProcess(tree[2].PID)
		return err == nil && info.State == "T"
	})

	if err := c.Kill(); err != nil || c.Running() {
		t.Error("the child is still running: ", err)
	}
	for _, info := range tree {
		Eventually(t, "every descendant to exit", func() bool { return !info.Alive() })
	}
}

func TestStopKillsProgramThatIgnoresSignal(t *testing.T) {
	c, _ := startShell(t, "trap '' TERM; sleep 1000 & wait; wait", 2)
	if err := c.Stop(syscall.SIGTERM, 100*time.Millisecond); err == nil || c.Running() {
		t.Errorf("Stop returned %v, running: %t", err, c.Running())
	}

	err := c.WaitUntilReady(time.Hour, func() error { return errors.New("never") })
	if err == nil || !strings.Contains(err.Error(), "exited") {
		t.Errorf("WaitUntilReady after the exit returned %v", err)
	}
}
