package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// tenantKey is a tenant's name together with an API key for it.
type tenantKey struct{ tenant, apiKey string }

// measureColdStarts prints the cost of one process per tenant: how long a client waits for a
// worker to start, and the memory and CPU time of many idle workers.
func (b *bench) measureColdStarts() error {
	n, err := b.startDevNode("many")
	if err != nil {
		return err
	}
	defer n.shutDown()

	tenants := make([]tenantKey, valueForFullOrShortRun(b, 200, 50))
	for i := range tenants {
		tenants[i].tenant = fmt.Sprintf("t%03d", i)
		if tenants[i].apiKey, err = b.createTenant(n.CLI(), testbed.Tenant{Name: tenants[i].tenant}); err != nil {
			return err
		}
	}

	availableBefore := availableMemoryKiB()
	fmt.Println("\nCold start in ms: from dialing, for a tenant without a process, to the response headers")
	fmt.Printf("%-34s %6s %8s %8s %8s %8s\n", "start", "n", "p50", "p99", "max", "failed")
	if err := b.printColdStarts(n, "of a new tenant", tenants, false); err != nil {
		return err
	}
	footprint, err := describeIdleFootprint(n, len(tenants), availableBefore)
	if err != nil {
		return err
	}

	n.shutDown()
	if err := n.startAndWait(); err != nil {
		return err
	}
	sample := tenants[:valueForFullOrShortRun(b, 100, 20)]
	if err := b.printColdStarts(n, "with its data, node restarted", sample, false); err != nil {
		return err
	}
	if err := b.printColdStarts(n, "with its data, after kill -9", sample, true); err != nil {
		return err
	}
	fmt.Print("\n", footprint)
	return nil
}

// printColdStarts sends one request to each tenant in sequence and prints a row of latencies. If
// killFirst is true, it kills each tenant's worker just before the request.
func (b *bench) printColdStarts(n *node, rowName string, tenants []tenantKey, killFirst bool) error {
	var latencies []time.Duration
	failures := record.ErrorCounts{}
	for _, t := range tenants {
		if killFirst {
			for _, worker := range n.ProcessesWithPrefix(testbed.WorkerTitle + t.tenant) {
				syscall.Kill(worker.PID, syscall.SIGKILL)
			}
		}
		result, err := b.runLoad(n.chatTarget(t.apiKey), "-n", "1", "-c", "1", "-d", "30s")
		if err != nil {
			return err
		}
		failures.Add(result.Errors)
		if result.OK == 1 {
			latencies = append(latencies, time.Duration(result.HeadersP50*float64(time.Millisecond)))
		}
	}

	slices.Sort(latencies)
	fmt.Printf("%-34s %6d %8.1f %8.1f %8.1f %8d\n", rowName, len(tenants),
		record.Quantile(latencies, 0.5), record.Quantile(latencies, 0.99), record.Quantile(latencies, 1), failures.Total())
	if len(failures) > 0 {
		fmt.Printf("  errors: %v\n", failures)
	}
	return nil
}

// describeIdleFootprint measures the memory and the CPU time of a node whose workers are all idle.
func describeIdleFootprint(n *node, tenants int, availableBeforeKiB int64) (string, error) {
	time.Sleep(2 * time.Second) // Let the deferred work of the last request finish.
	workers := len(n.ProcessesWithPrefix(testbed.WorkerTitle))
	supervisorKiB := proportionalMemoryKiB(n.Process.Pid)
	var totalKiB int64
	for _, p := range testbed.ProcessTree(n.Process.Pid) {
		totalKiB += proportionalMemoryKiB(p.PID)
	}
	consumedKiB := availableBeforeKiB - availableMemoryKiB()

	const idleTime = 5 * time.Second
	cpuBefore, _, err := testbed.ResourceUsage(n.Process.Pid)
	if err != nil {
		return "", err
	}
	time.Sleep(idleTime)
	cpuAfter, _, err := testbed.ResourceUsage(n.Process.Pid)
	if err != nil {
		return "", err
	}

	verdict := "within 8 GiB"
	if totalKiB > 8<<20 {
		verdict = "NOT within 8 GiB"
	}
	perWorkerMiB := float64(totalKiB-supervisorKiB) / 1024 / float64(max(workers, 1))
	idlePercent := 100 * float64(cpuAfter-cpuBefore) / float64(idleTime)
	return fmt.Sprintf("%d tenants, %d live workers after one request each: %d MiB in total (PSS), %s\n"+
		"supervisor %d MiB, %.1f MiB per worker; available memory fell by %d MiB; together they use %.2f %% of a CPU when idle\n",
		tenants, workers, totalKiB>>10, verdict, supervisorKiB>>10, perWorkerMiB, consumedKiB>>10, idlePercent), nil
}

// proportionalMemoryKiB returns a process's PSS, which divides shared pages among their users.
func proportionalMemoryKiB(pid int) int64 {
	return readProcField(fmt.Sprintf("/proc/%d/smaps_rollup", pid), "Pss:")
}

func availableMemoryKiB() int64 { return readProcField("/proc/meminfo", "MemAvailable:") }

// readProcField returns the number on the line of a /proc file that starts with label, or 0.
func readProcField(path, label string) int64 {
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == label {
			value, _ := strconv.ParseInt(fields[1], 10, 64)
			return value
		}
	}
	return 0
}
