package systemtest

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// used sums CPU time and memory (KiB) over the comma-separated processes and all
// their descendants.
func used(pids string) (cpu time.Duration, rss int64, err error) {
	for p := range strings.FieldsFuncSeq(pids, func(r rune) bool { return r == ',' }) {
		pid, err := strconv.Atoi(p)
		if err != nil {
			return 0, 0, fmt.Errorf("pid %q: %w", p, err)
		}
		family := testbed.ProcessTree(pid)
		if len(family) == 0 {
			return 0, 0, fmt.Errorf("no process %d", pid)
		}
		for _, s := range family {
			cpu, rss = cpu+s.CPU, rss+s.RSS
		}
	}
	return cpu, rss, nil
}

// find lists the node's processes whose title starts with prefix.
func (n *node) find(prefix string) []testbed.ProcessInfo {
	return slices.DeleteFunc(testbed.ProcessTree(n.Process.Pid), func(s testbed.ProcessInfo) bool { return !strings.HasPrefix(testbed.ProcessTitle(s.PID), prefix) })
}

// keepKilling kills what find finds, every so often, until end is closed.
func (n *node) keepKilling(prefix string, every time.Duration, end <-chan struct{}) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		for _, s := range n.find(prefix) {
			syscall.Kill(s.PID, syscall.SIGKILL)
		}
		select {
		case <-end:
			return
		case <-tick.C:
		}
	}
}

// memory is what processes hold together, shared pages counted once (KiB).
func memory(of []testbed.ProcessInfo) (pss int64) {
	for _, s := range of {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", s.PID))
		pss += field(b, "Pss:")
	}
	return pss
}

// available is what the machine could still give (KiB).
func available() int64 {
	b, _ := os.ReadFile("/proc/meminfo")
	return field(b, "MemAvailable:")
}

// field of a file of /proc: the number behind a name at the start of a line.
func field(b []byte, name string) int64 {
	for line := range bytes.Lines(b) {
		if rest, ok := bytes.CutPrefix(line, []byte(name)); ok {
			n, _ := strconv.ParseInt(string(bytes.Fields(rest)[0]), 10, 64)
			return n
		}
	}
	return 0
}
