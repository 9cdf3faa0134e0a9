package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// veryHighTenantLimitsYAML enables every kind of limit at a level that a benchmark never reaches.
const veryHighTenantLimitsYAML = `{requests_per_minute: 100000000, tokens_per_minute: 100000000000, concurrency: 100000, ` +
	`daily: {requests: 1000000000, tokens: 1000000000000, cost: "1000000.00"}, monthly: {cost: "9000000.00"}}`

var benchPrices = priceBook(1_000_000, "0.25", "2.00")

// bench holds the processes that all benchmarks share. Results are ratios to a reference that is
// measured in the same run with the same mock provider, usually the bare reverse proxy.
type bench struct {
	*harness
	node  *node      // a single `bulkhead dev`
	proxy loadTarget // the bare reverse proxy
}

// benchmarkCommand returns a subcommand that sets up a bench and calls measure.
func benchmarkCommand(measure func(*bench) error) func(*options) error {
	return func(o *options) error {
		h, err := newHarness(o, "bench")
		if err != nil {
			return err
		}
		h.layout = machine.NewLayout()
		if err := machine.JoinPriorityCgroup(); err != nil {
			h.layout.Limitations = append(h.layout.Limitations, err.Error())
		}
		defer machine.LeavePriorityCgroup()
		defer h.close()

		b := &bench{harness: h}
		b.printEnvironment()
		if err := h.startProvider(false); err != nil {
			return err
		}
		proxyURL, proxyPID, err := h.startHelperServer(h.layout.Gateway, "bareproxy", h.providerURL)
		if err != nil {
			return err
		}
		b.proxy = loadTarget{url: proxyURL + chatPath, measuredPIDs: fmt.Sprint(proxyPID)}
		if b.node, err = h.startDevNode("node"); err != nil {
			return err
		}
		defer b.node.shutDown()
		return measure(b)
	}
}

func (b *bench) runAll() error {
	steps := []func() error{b.measureCPUCost}
	if !b.short {
		steps = append(steps, b.measurePersonalDataMasking)
	}
	steps = append(steps, b.measureNoisyNeighbors, b.measureCluster, b.measureColdStarts)
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	printAPIKeyLookupBenchmark()
	return nil
}

// printEnvironment prints the facts about the machine that affect the results.
func (b *bench) printEnvironment() {
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	loadAverage, _ := os.ReadFile("/proc/loadavg")
	fmt.Printf("Linux %s, %d CPUs, load average at the start: %s\n",
		strings.TrimSpace(string(kernel)), runtime.NumCPU(), strings.Join(strings.Fields(string(loadAverage))[:3], " "))
	fmt.Println("The gateway and the reference take turns on one CPU; the provider and the clients share another.")
	fmt.Println("Results are medians of a single run, so compare ratios rather than absolute values.")
	if result, err := measureSyncedWrites(b.dir, time.Second); err == nil {
		fmt.Printf("A synced 4 KiB write below %s takes %.2f ms (p50), %.2f ms (p99).\n", os.TempDir(), result.P50, result.P99)
	}
	for _, limitation := range b.layout.Limitations {
		fmt.Println("Limitation:", limitation)
	}
}

// createTenantWithLimitsAndPrices creates a tenant on the single node with all limits and prices enabled, and
// returns its API key.
func (b *bench) createTenantWithLimitsAndPrices(name string) (string, error) {
	key, err := b.createTenant(b.node.CLI(), testbed.Tenant{Name: name, Limits: veryHighTenantLimitsYAML})
	if err != nil {
		return "", err
	}
	return key, b.node.CLI().Apply(benchPrices)
}

// valueForFullOrShortRun returns full, or short if the flag -short is set.
func valueForFullOrShortRun[T any](b *bench, full, short T) T {
	if b.short {
		return short
	}
	return full
}

// measureTargetsAlternately sends the same load to each target in turn, for the given number of rounds, so
// that changes in the machine's speed affect all alike. A warm-up comes first. The results are
// indexed like targets.
func (b *bench) measureTargetsAlternately(targets []loadTarget, rounds int, warmUp string, flags ...string) ([]loadResults, error) {
	for _, to := range targets {
		if _, err := b.runLoad(to.withoutCPUMeasurement(), slices.Concat(flags, []string{"-d", warmUp})...); err != nil {
			return nil, err
		}
	}
	results := make([]loadResults, len(targets))
	for range rounds {
		for i, to := range targets {
			result, err := b.runErrorFreeLoad(to, flags...)
			if err != nil {
				return nil, err
			}
			results[i] = append(results[i], result)
		}
	}
	return results, nil
}

// loadResults holds repeated measurements of the same load. Its methods return medians.
type loadResults []record.LoadResult

func (rs loadResults) medianCPU() float64 {
	return rs.median(func(r record.LoadResult) float64 { return r.CPU })
}
func (rs loadResults) medianPerSecond() float64 {
	return rs.median(func(r record.LoadResult) float64 { return r.PerSecond })
}
func (rs loadResults) p50() float64 {
	return rs.median(func(r record.LoadResult) float64 { return r.P50 })
}
func (rs loadResults) p99() float64 {
	return rs.median(func(r record.LoadResult) float64 { return r.P99 })
}

func (rs loadResults) median(field func(record.LoadResult) float64) float64 {
	var values []float64
	for _, r := range rs {
		values = append(values, field(r))
	}
	return median(values)
}

// median returns the median of values, or 0 if there are none.
func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// measureSyncedWrites measures the smallest durable write below dir, 4 KiB followed by fdatasync,
// 20 times a second. It is the baseline for request latencies, which include synced writes to the
// tenant's journal.
func measureSyncedWrites(dir string, duration time.Duration) (record.LoadResult, error) {
	file, err := os.Create(filepath.Join(dir, "sync-control"))
	if err != nil {
		return record.LoadResult{}, err
	}
	defer os.Remove(file.Name())
	defer file.Close()

	// After the first write, overwriting the block changes no metadata.
	block := make([]byte, 4<<10)
	if _, err := file.Write(block); err != nil {
		return record.LoadResult{}, err
	}
	if err := file.Sync(); err != nil {
		return record.LoadResult{}, err
	}

	var latencies []time.Duration
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(duration); time.Now().Before(deadline); <-ticker.C {
		start := time.Now()
		if _, err := file.WriteAt(block, 0); err != nil {
			return record.LoadResult{}, err
		}
		if err := unix.Fdatasync(int(file.Fd())); err != nil {
			return record.LoadResult{}, err
		}
		latencies = append(latencies, time.Since(start))
	}
	slices.Sort(latencies)
	return record.LoadResult{OK: len(latencies), P50: record.Quantile(latencies, 0.5), P99: record.Quantile(latencies, 0.99)}, nil
}

// printAPIKeyLookupBenchmark runs the Go benchmark of API key lookups, if the toolchain is available.
func printAPIKeyLookupBenchmark() {
	fmt.Println("\nLookup of one API key among a million, which the gateway does for every request")
	out, err := exec.Command("go", "test", "-run", "^$", "-bench", "Lookup1M/table|Lookup1M/map", "-benchmem",
		"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable").CombinedOutput()
	if err != nil {
		fmt.Printf("skipped: go test: %v: %s\n", err, out)
		return
	}
	for line := range strings.Lines(string(out)) {
		if strings.HasPrefix(line, "Benchmark") {
			fmt.Print(line)
		}
	}
}
