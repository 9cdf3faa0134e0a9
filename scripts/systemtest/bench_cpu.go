package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// workload is a named set of loadgen flags.
type workload struct {
	name  string
	flags []string
}

// closedLoopWorkloads saturate the gateway.
var closedLoopWorkloads = []workload{
	{"closed, 64 connections", []string{"-c", "64", "-max-tokens", "256"}},
	{"100-chunk streams, 16", []string{"-c", "16", "-stream", "-mock", "c=100", "-max-tokens", "256"}},
}

// productionLikeWorkloads resemble production traffic, where requests mostly wait for the provider.
var productionLikeWorkloads = []workload{
	{"300/s, 50 ms upstream", []string{"-rate", "300", "-mock", "l=50", "-max-tokens", "256"}},
	{"20 streams/s, 10 ms a chunk", []string{"-rate", "20", "-stream", "-mock", "c=100 d=10", "-max-tokens", "256"}},
}

// cpuCostRounds is how often each workload is measured.
const cpuCostRounds = 3

// measureCPUCost prints the CPU time per request of Bulkhead and of the bare proxy.
func (b *bench) measureCPUCost() error {
	key, err := b.createTenantWithLimitsAndPrices("bench")
	if err != nil {
		return err
	}
	fmt.Println("\nCPU time per request in microseconds (user and system, all processes, including deferred work) and latency in ms,")
	fmt.Println("with API keys, all limits, the synced encrypted log and signed usage")
	fmt.Printf("%-28s %9s %9s %7s %9s %9s %9s %9s %9s %9s\n",
		"load", "proxy us", "bulkh. us", "ratio", "proxy/s", "bulkh./s", "proxy p50", "bulkh.p50", "proxy p99", "bulkh.p99")

	for _, w := range valueForFullOrShortRun(b, slices.Concat(closedLoopWorkloads, productionLikeWorkloads), closedLoopWorkloads) {
		flags := slices.Concat(w.flags, []string{"-d", valueForFullOrShortRun(b, "6s", "2s")})
		results, err := b.measureTargetsAlternately([]loadTarget{b.proxy, b.node.loadTargetWithCPUMeasurement(key)},
			cpuCostRounds, "2s", flags...)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		proxy, gateway := results[0], results[1]
		fmt.Printf("%-28s %9.0f %9.0f %7.2f %9.0f %9.0f %9.2f %9.2f %9.2f %9.2f\n", w.name,
			proxy.medianCPU(), gateway.medianCPU(), gateway.medianCPU()/proxy.medianCPU(), proxy.medianPerSecond(),
			gateway.medianPerSecond(),
			proxy.p50(), gateway.p50(), proxy.p99(), gateway.p99())
	}
	return nil
}

// compareWithOtherGateway prints the CPU time per request and the memory of the bare proxy, Bulkhead and the
// gateway that the flag -peer starts.
func (b *bench) compareWithOtherGateway() error {
	if b.otherGatewayCommand == "" {
		return errors.New("-peer is required; docs/about/benchmarks.md has an example")
	}
	key, err := b.createTenantWithLimitsAndPrices("bench")
	if err != nil {
		return err
	}
	peer, err := b.startOtherGateway()
	if err != nil {
		return err
	}

	names := []string{"proxy", "bulkhead", "peer"}
	targets := []loadTarget{b.proxy, b.node.loadTargetWithCPUMeasurement(key), peer}
	for _, w := range closedLoopWorkloads {
		results, err := b.measureTargetsAlternately(targets, cpuCostRounds, "3s", slices.Concat(w.flags, []string{"-d", "3s"})...)
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		for i, rs := range results {
			fmt.Printf("%-24s %-9s %7.0f us %7.1f x %5d MiB\n",
				w.name, names[i], rs.medianCPU(), rs.medianCPU()/results[0].medianCPU(), rs[len(rs)-1].RSS>>10)
		}
	}
	return nil
}

// startOtherGateway starts the gateway product to compare with, whose command line is in the flag -peer,
// on the CPU that is otherwise used for Bulkhead.
func (b *bench) startOtherGateway() (loadTarget, error) {
	port, err := testbed.FreePort()
	if err != nil {
		return loadTarget{}, err
	}
	cmd := b.layout.Gateway.Command("sh", "-c", "exec "+b.otherGatewayCommand)
	cmd.Env = append(os.Environ(), fmt.Sprint("PORT=", port), "UPSTREAM="+b.providerURL+"/v1")
	cmd.Stderr = os.Stderr

	addr := fmt.Sprintf("%s:%d", loopbackIP, port)
	pid, err := b.startServer(cmd, addr)
	return loadTarget{url: "http://" + addr + chatPath, apiKey: b.otherGatewayAPIKey, measuredPIDs: fmt.Sprint(pid)}, err
}

// promptWithPersonalData is about 1 KB long and contains a card number and an email address.
var promptWithPersonalData = " Charge 4539 1488 0343 6467 and tell ann.lee@bank.example. " +
	strings.Repeat("The client asks about the fees of the account and the rate of the loan; see section 12. ", 12)

// measurePersonalDataMasking prints the CPU cost of masking personal data and secrets with all detectors enabled, and
// how much that delays the first text of a stream.
func (b *bench) measurePersonalDataMasking() error {
	tenants := []struct{ name, masking string }{
		{"unmasked", ""},
		{"prompts", "action: mask"},
		{"responses-too", "responses: mask"},
	}
	var targets []loadTarget
	for _, t := range tenants {
		key, err := b.createTenantWithLimitsAndPrices(t.name)
		if err != nil {
			return err
		}
		targets = append(targets, b.node.loadTargetWithCPUMeasurement(key))
		if t.masking == "" {
			continue
		}
		const policy = "kind: Policy\nmetadata: {name: pii, tenant: %s}\nspec: {masking: {profile: gdpr, detectors: [secret], %s}}\n"
		if err := b.node.CLI().Apply(fmt.Sprintf(policy, t.name, t.masking)); err != nil {
			return err
		}
	}

	const rounds = 15
	results, err := b.measureTargetsAlternately(targets, rounds, "1s", "-text", promptWithPersonalData, "-max-tokens", "256",
		"-d", valueForFullOrShortRun(b, "2s", "1s"))
	if err != nil {
		return err
	}

	fmt.Println("\nMasking with all detectors: 1 KB prompts with two values, 64 connections; streams of 32 bytes every 10 ms")
	fmt.Printf("%-14s %9s %7s %14s\n", "masking", "CPU us", "ratio", "first text ms")
	for i, t := range tenants {
		latencies := make([]time.Duration, 21)
		for j := range latencies {
			if latencies[j], err = b.timeToFirstText(targets[i].apiKey); err != nil {
				return err
			}
		}
		slices.Sort(latencies)
		fmt.Printf("%-14s %9.0f %7.2f %14.1f\n",
			t.name, results[i].medianCPU(), results[i].medianCPU()/results[0].medianCPU(), record.Quantile(latencies, 0.5))
	}
	return nil
}

var nonEmptyContent = regexp.MustCompile(`"content":"[^"]`)

// timeToFirstText returns the time from sending promptWithPersonalData to the first event with content.
func (b *bench) timeToFirstText(key string) (time.Duration, error) {
	body := `{"model":"mock","stream":true,"messages":[{"role":"user","content":"[[mock c=10 d=10]]` + promptWithPersonalData + `"}]}`
	start := time.Now()
	resp, err := b.node.Open(context.Background(), key, "chat/completions", body)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()

	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if nonEmptyContent.Match(lines.Bytes()) {
			return time.Since(start), nil
		}
	}
	return 0, fmt.Errorf("the stream had no content: %s", resp.Status)
}
