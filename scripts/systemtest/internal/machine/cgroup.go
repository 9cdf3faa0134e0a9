package machine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// highPriorityCgroupCPUShares gives the priority cgroup the CPU weight of eight tasks, so that other work on
// the machine disturbs a benchmark less. A higher weight would starve the kernel's threads, which
// are outside the cgroup, and fsync would then take hundreds of milliseconds.
const highPriorityCgroupCPUShares = "8192"

// priorityCgroupPrefix, followed by its creator's PID, is the name of a priority cgroup.
const priorityCgroupPrefix = "bulkhead-systemtest-"

// currentCgroup returns the controller list (such as "cpu,cpuacct") and the path of this process's
// cgroup in the v1 hierarchy that has the given controller. Both are empty if there is none.
func currentCgroup(controller string) (hierarchy, path string) {
	text, _ := os.ReadFile("/proc/self/cgroup")
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), controller) {
			return fields[1], fields[2]
		}
	}
	return "", ""
}

// currentCPUCgroup returns the directory of this process's v1 cpu cgroup, or "" if there is none.
func currentCPUCgroup() string {
	hierarchy, path := currentCgroup("cpu")
	if hierarchy == "" {
		return ""
	}
	return filepath.Join("/sys/fs/cgroup", hierarchy, path)
}

// JoinPriorityCgroup moves this process, and thus its future children, into a new cgroup with a
// high CPU weight. It also removes such cgroups that killed processes have left behind.
func JoinPriorityCgroup() error {
	parent := currentCPUCgroup()
	if parent == "" {
		return errors.New("no cgroup v1 cpu controller: other work on this machine affects the results")
	}
	existing, _ := filepath.Glob(filepath.Join(parent, priorityCgroupPrefix+"*"))
	for _, dir := range existing {
		pid := strings.TrimPrefix(filepath.Base(dir), priorityCgroupPrefix)
		if _, err := os.Stat(filepath.Join("/proc", pid)); err != nil {
			removeCgroup(dir)
		}
	}

	dir := filepath.Join(parent, priorityCgroupPrefix+strconv.Itoa(os.Getpid()))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("create cgroup: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "cpu.shares"), []byte(highPriorityCgroupCPUShares), 0); err != nil {
		return err
	}
	return moveToCgroup(dir)
}

// LeavePriorityCgroup undoes JoinPriorityCgroup, if it was called. It kills the processes that
// remain in the cgroup, all of which descend from this one.
func LeavePriorityCgroup() {
	dir := currentCPUCgroup()
	if !strings.HasPrefix(filepath.Base(dir), priorityCgroupPrefix) || moveToCgroup(filepath.Dir(dir)) != nil {
		return
	}
	// If this fails, the next JoinPriorityCgroup removes the cgroup.
	_ = testbed.Retry(2*time.Second, func() error {
		killCgroup(dir)
		return removeCgroup(dir)
	})
}

func moveToCgroup(dir string) error {
	return os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())), 0)
}

// killCgroup kills every process in a cgroup and its descendant cgroups.
func killCgroup(dir string) {
	filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return nil
		}
		pids, _ := os.ReadFile(filepath.Join(path, "cgroup.procs"))
		for field := range strings.FieldsSeq(string(pids)) {
			if pid, err := strconv.Atoi(field); err == nil && pid > 1 && pid != os.Getpid() {
				syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		return nil
	})
}

// removeCgroup removes an empty cgroup and its descendant cgroups.
func removeCgroup(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		if err := removeCgroup(filepath.Join(dir, entry.Name())); err != nil {
			return err
		}
	}
	return os.Remove(dir)
}
