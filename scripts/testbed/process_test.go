package testbed

import (
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

func start(t *testing.T, script string, processes int) (*Child, []ProcessInfo) {
	t.Helper()
	c, err := Start(exec.Command("sh", "-c", script))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Kill() })
	if err := c.WaitUntilReady(time.Minute, func() error {
		if len(ProcessTree(c.Process.Pid)) < processes {
			return errors.New("not all are there yet")
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return c, ProcessTree(c.Process.Pid)
}

// TestKillEndsAll: descendants, too, and those that were frozen.
func TestKillEndsAll(t *testing.T) {
	c, family := start(t, "sh -c 'sleep 1000 & wait' & wait", 3)
	if family[0].PID != c.Process.Pid || !strings.HasPrefix(ProcessTitle(family[2].PID), "sleep 1000") {
		t.Errorf("family %+v", family)
	}
	if stopped, err := c.Freeze(); err != nil || len(stopped) != len(family) {
		t.Errorf("froze %v, %v", stopped, err)
	}
	if s, err := ReadProcess(family[2].PID); err != nil || s.State != "T" {
		t.Errorf("a frozen process is %+v, %v", s, err)
	}
	if err := c.Kill(); err != nil || c.Running() {
		t.Error("still runs: ", err)
	}
	for _, s := range family {
		for range 500 { // the system ends orphans when it comes to it
			if !s.Alive() {
				break
			}
			time.Sleep(20 * time.Millisecond)
		}
		if s.Alive() {
			t.Errorf("process %d is alive", s.PID)
		}
	}
}

// TestEnd: a program that does not obey is killed, and one that ended is not waited for.
func TestEnd(t *testing.T) {
	c, _ := start(t, "trap '' TERM; sleep 1000 & wait; wait", 2)
	if err := c.Stop(syscall.SIGTERM, 100*time.Millisecond); err == nil || c.Running() {
		t.Errorf("ended: %v, runs: %t", err, c.Running())
	}
	if err := c.WaitUntilReady(time.Hour, func() error { return errors.New("never") }); err == nil || !strings.Contains(err.Error(), "ended") {
		t.Error(err)
	}
}
