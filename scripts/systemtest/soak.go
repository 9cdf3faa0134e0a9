package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const (
	soakTenantCount = 8
	soakSampleCount = 60

	// soakIdleTimeout is so short that the workers of all tenants but the first stop between waves of load.
	// As a result, the test also covers starting and stopping workers.
	soakIdleTimeout = time.Second

	// maxFileDescriptorGrowth is how many more file descriptors an idle supervisor may hold after the test.
	maxFileDescriptorGrowth = 32
)

// resourceSample holds the resource usage of a node at one moment. The worker is that of the
// one tenant whose worker is never stopped for being idle.
type resourceSample struct {
	elapsed                  time.Duration
	supervisorKiB, workerKiB int64
	supervisorFDs, workerFDs int
	liveWorkers              int
}

// soakTest applies waves of load to a single node.
type soakTest struct {
	*harness
	node    *node
	apiKeys []string // one for each tenant
}

// runSoak loads a node and prints how fast its memory and file descriptors grow. It fails on
// client errors and leaked descriptors; memory is only reported.
func runSoak(o *options) error {
	h, err := newHarness(o, "soak")
	if err != nil {
		return err
	}
	defer h.close()
	if err := h.startProvider(false); err != nil {
		return err
	}
	s := &soakTest{harness: h}
	if s.node, err = h.startDevNode("node"); err != nil {
		return err
	}
	defer s.node.shutDown()
	if err := s.createTenants(); err != nil {
		return err
	}

	// A first wave allocates the long-lived resources, which are not leaks.
	if err := s.runLoadWave(time.Second); err != nil {
		return err
	}
	time.Sleep(2 * soakIdleTimeout)
	descriptorsBefore := countDescriptors(s.node.Process.Pid)

	samples, err := s.runWavesAndSample()
	if err != nil {
		return err
	}
	printResourceGrowth(samples)
	return s.checkDescriptorsReleased(descriptorsBefore)
}

func (s *soakTest) createTenants() error {
	for i := range soakTenantCount {
		tenant := testbed.Tenant{Name: fmt.Sprintf("soak-%d", i)}
		if i > 0 {
			tenant.IdleTimeout = soakIdleTimeout.String()
		}
		key, err := s.createTenant(s.node.CLI(), tenant)
		if err != nil {
			return err
		}
		s.apiKeys = append(s.apiKeys, key)
	}
	return nil
}

// runWavesAndSample alternates load with pauses in which workers hibernate, for the duration of
// the test, and samples the node's resources meanwhile.
func (s *soakTest) runWavesAndSample() ([]resourceSample, error) {
	start := time.Now()
	ctx, stopSampling := context.WithCancel(context.Background())
	var samples []resourceSample
	var sampler sync.WaitGroup
	sampler.Go(func() {
		ticker := time.NewTicker(max(s.soakDuration/soakSampleCount, 100*time.Millisecond))
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				samples = append(samples, s.sampleResources(time.Since(start)))
			}
		}
	})

	var err error
	for err == nil && time.Since(start) < s.soakDuration {
		err = s.runLoadWave(2 * time.Second)
		time.Sleep(3 * soakIdleTimeout / 2)
	}
	stopSampling()
	sampler.Wait()
	return samples, err
}

// runLoadWave loads all tenants at once with streaming, non-streaming and aborted requests.
func (s *soakTest) runLoadWave(duration time.Duration) error {
	errs := make([]error, len(s.apiKeys))
	var wg sync.WaitGroup
	for i, key := range s.apiKeys {
		wg.Go(func() {
			_, errs[i] = s.runErrorFreeLoad(s.node.chatTarget(key),
				"-c", "4", "-d", duration.String(), "-mix", "-cancel", "0.1", "-max-tokens", "256", "-mock", "l=2 c=20 d=1")
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (s *soakTest) sampleResources(elapsed time.Duration) resourceSample {
	sample := resourceSample{elapsed: elapsed}
	supervisor, err := testbed.ReadProcess(s.node.Process.Pid)
	if err != nil {
		return sample
	}
	sample.supervisorKiB = supervisor.RSS
	sample.supervisorFDs = countDescriptors(supervisor.PID)
	sample.liveWorkers = len(s.node.ProcessesWithPrefix(testbed.WorkerTitle))
	for _, worker := range s.node.ProcessesWithPrefix(testbed.WorkerTitle + "soak-0") {
		sample.workerKiB = worker.RSS
		sample.workerFDs = countDescriptors(worker.PID)
	}
	return sample
}

func countDescriptors(pid int) int {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	return len(entries)
}

// checkDescriptorsReleased waits until the idle supervisor holds about as many file descriptors
// as before the test.
func (s *soakTest) checkDescriptorsReleased(before int) error {
	return testbed.Retry(10*time.Second, func() error {
		after := countDescriptors(s.node.Process.Pid)
		if after > before+maxFileDescriptorGrowth {
			return fmt.Errorf("the idle supervisor holds %d file descriptors, but held %d before the test", after, before)
		}
		fmt.Printf("soak: file descriptors of the idle supervisor: %d before, %d after\n", before, after)
		return nil
	})
}

// printResourceGrowth prints the range and the slope of each resource. It ignores the first quarter of
// the samples, during which caches and heaps fill up.
func printResourceGrowth(samples []resourceSample) {
	if len(samples) < 4 {
		fmt.Println("soak: too few samples to compute slopes")
		return
	}
	steady := samples[len(samples)/4:]
	fmt.Printf("soak: %d samples over %s, slopes over the last three quarters\n",
		len(samples), samples[len(samples)-1].elapsed.Round(time.Second))

	for _, row := range []struct {
		name  string
		value func(resourceSample) float64
	}{
		{"supervisor KiB", func(s resourceSample) float64 { return float64(s.supervisorKiB) }},
		{"supervisor descriptors", func(s resourceSample) float64 { return float64(s.supervisorFDs) }},
		{"worker KiB", func(s resourceSample) float64 { return float64(s.workerKiB) }},
		{"worker descriptors", func(s resourceSample) float64 { return float64(s.workerFDs) }},
		{"live workers", func(s resourceSample) float64 { return float64(s.liveWorkers) }},
	} {
		lowest := row.value(steady[0])
		highest := lowest
		for _, sample := range steady {
			lowest = min(lowest, row.value(sample))
			highest = max(highest, row.value(sample))
		}
		fmt.Printf("  %-24s %10.0f to %10.0f, slope %+12.1f per hour\n", row.name, lowest, highest, slopePerHour(steady, row.value))
	}
}

// slopePerHour returns the least-squares slope of value over time.
func slopePerHour(samples []resourceSample, value func(resourceSample) float64) float64 {
	var sumX, sumY, sumXX, sumXY float64
	for _, sample := range samples {
		x := sample.elapsed.Hours()
		y := value(sample)
		sumX += x
		sumY += y
		sumXX += x * x
		sumXY += x * y
	}
	n := float64(len(samples))
	if denominator := n*sumXX - sumX*sumX; denominator != 0 {
		return (n*sumXY - sumX*sumY) / denominator
	}
	return 0
}
