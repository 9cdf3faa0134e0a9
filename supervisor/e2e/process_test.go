package e2e_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// find lists the node's processes that ps prints as name.
func (n *node) find(name string) []int {
	var out []int
	for _, p := range testbed.ProcessTree(n.Process.Pid) {
		if testbed.ProcessTitle(p.PID) == name {
			out = append(out, p.PID)
			*n.family = append(*n.family, p)
		}
	}
	return out
}

// one is the node's only process of that name.
func (n *node) one(name string) int {
	n.t.Helper()
	pids := n.find(name)
	if len(pids) != 1 {
		n.t.Fatalf("%d processes %q, want 1", len(pids), name)
	}
	return pids[0]
}

// killProcess ends a process of the node with kill -9 and waits until its parent
// has reaped it: before that it may still hold sockets that take connections.
func killProcess(t testing.TB, pid int) {
	t.Helper()
	before, err := testbed.ReadProcess(pid)
	check(t, err)
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	eventually(t, "the killed process is reaped", func() error {
		if now, err := testbed.ReadProcess(pid); err == nil && now.Start == before.Start {
			return fmt.Errorf("process %d is there, state %s", pid, now.State)
		}
		return nil
	})
}
