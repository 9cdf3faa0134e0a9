package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// noisyNeighbor is one way in which a tenant misbehaves on 256 connections.
type noisyNeighbor struct {
	name        string
	isBaseline  bool     // no tenant misbehaves; this is the reference measurement
	flags       []string // additional loadgen flags
	killPlugins bool     // the test keeps killing the misbehaving tenant's plugin process
}

// noisyNeighbors lists the kinds of misbehavior to measure. The first entry is the baseline without any.
var noisyNeighbors = []noisyNeighbor{
	{name: "no neighbor", isBaseline: true},
	{name: "flood"},
	{name: "flood, 50 ms upstream", flags: []string{"-mock", "l=50"}},
	{name: "1 MiB bodies", flags: []string{"-prompt", "1048576"}},
	{name: "slow readers", flags: []string{"-stream", "-slow", "200ms", "-mock", "c=150 s=16384"}},
	{name: "hanging upstream", flags: []string{"-mock", "h=1"}},
	{name: "plugin crash loop", flags: []string{"-model", "plugin"}, killPlugins: true},
}

// victimResults holds repeated latency measurements of a well-behaved tenant (the victim) while another
// tenant misbehaves, and two baselines that were measured at the same time.
type victimResults struct {
	victim                   loadResults
	directToProviderBaseline loadResults // baseline: latency of a client that calls the mock provider directly
	diskWrites               loadResults // baseline: latency of a synced disk write; each gateway request needs two
}

// victimErrors returns the victim's errors over all rounds.
func (r *victimResults) victimErrors() record.ErrorCounts {
	counts := record.ErrorCounts{}
	for _, result := range r.victim {
		counts.Add(result.Errors)
	}
	return counts
}

// measureNoisyNeighbors prints a victim's latency while another tenant misbehaves, through the
// bare proxy and through Bulkhead. With -check, any error of Bulkhead's victim fails the test.
func (b *bench) measureNoisyNeighbors() error {
	attacker, victim, err := b.createNeighborTenants()
	if err != nil {
		return err
	}
	proxy := b.proxy.withoutCPUMeasurement()
	for _, to := range []loadTarget{proxy, victim} {
		// Start the worker and fill the caches.
		if _, err := b.runLoad(to, "-rate", "20", "-d", "2s"); err != nil {
			return err
		}
	}

	viaProxy := make([]victimResults, len(noisyNeighbors))
	viaGateway := make([]victimResults, len(noisyNeighbors))
	for range valueForFullOrShortRun(b, 3, 1) {
		for i, neighbor := range noisyNeighbors {
			if !neighbor.killPlugins {
				if err := b.measureVictim(neighbor, proxy, proxy, &viaProxy[i]); err != nil {
					return err
				}
			}
			if err := b.measureVictim(neighbor, attacker, victim, &viaGateway[i]); err != nil {
				return err
			}
		}
	}
	printNoisyNeighbors(viaProxy, viaGateway)

	var violations []error
	for i, neighbor := range noisyNeighbors {
		if counts := viaGateway[i].victimErrors(); b.failOnUnaffectedTenantErrors && len(counts) > 0 {
			violations = append(violations, fmt.Errorf("the victim of %q had errors: %v", neighbor.name, counts))
		}
	}
	return errors.Join(violations...)
}

// createNeighborTenants creates the two tenants of the noisy neighbor benchmark: the misbehaving attacker
// and the well-behaved victim. The attacker has a second model, "plugin", whose
// adapter runs as a plugin process.
func (b *bench) createNeighborTenants() (attacker, victim loadTarget, err error) {
	cli := b.node.CLI()
	attackerKey, err := b.createTenant(cli, testbed.Tenant{Name: "noisy"})
	if err != nil {
		return loadTarget{}, loadTarget{}, err
	}
	victimKey, err := b.createTenant(cli, testbed.Tenant{Name: "victim"})
	if err != nil {
		return loadTarget{}, loadTarget{}, err
	}
	if err := b.addOpenAIPlugin(cli); err != nil {
		return loadTarget{}, loadTarget{}, err
	}
	provider := testbed.Provider{
		Tenant:    "noisy",
		Name:      "plugin",
		URL:       b.providerURL,
		ExtraSpec: providerPluginYAML,
		Route:     "plugin",
		Model:     "mock",
	}
	return b.node.chatTarget(attackerKey), b.node.chatTarget(victimKey), cli.Apply(provider.Manifests())
}

// measureVictim measures the latency of the victim tenant at 20 requests per second while the attacker
// tenant misbehaves as neighbor describes. It appends the measurement to results.
func (b *bench) measureVictim(neighbor noisyNeighbor, attacker, victim loadTarget, results *victimResults) error {
	if !neighbor.isBaseline {
		flags := slices.Concat([]string{"-c", "256", "-d", "5m", "-timeout", "1m"}, neighbor.flags)
		generator, err := b.startLoad(b.layout.Attacker, attacker, flags...)
		if err != nil {
			return err
		}
		defer time.Sleep(time.Second) // Let the gateway clean up before the next measurement.
		defer stopLoad(generator)
		time.Sleep(1500 * time.Millisecond)
	}
	if neighbor.killPlugins {
		ctx, cancel := context.WithCancel(context.Background())
		var killer sync.WaitGroup
		killer.Go(func() { b.killPluginsUntilDone(ctx) })
		defer killer.Wait()
		defer cancel()
	}

	duration := valueForFullOrShortRun(b, 8*time.Second, 3*time.Second)
	steady := []string{"-rate", "20", "-d", duration.String(), "-timeout", "20s"}
	var direct, disk record.LoadResult
	var directErr, diskErr error
	var controls sync.WaitGroup
	controls.Go(func() { direct, directErr = b.runLoad(loadTarget{url: b.providerURL + chatPath}, steady...) })
	controls.Go(func() { disk, diskErr = measureSyncedWrites(b.dir, duration) })
	result, err := b.runLoad(victim, steady...)
	controls.Wait()

	results.victim = append(results.victim, result)
	results.directToProviderBaseline = append(results.directToProviderBaseline, direct)
	results.diskWrites = append(results.diskWrites, disk)
	return errors.Join(err, directErr, diskErr)
}

// killPluginsUntilDone kills the node's plugin processes every 50 ms until ctx ends.
func (b *bench) killPluginsUntilDone(ctx context.Context) {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for ctx.Err() == nil {
		for _, plugin := range b.node.ProcessesWithPrefix(testbed.PluginTitle) {
			syscall.Kill(plugin.PID, syscall.SIGKILL)
		}
		<-ticker.C
	}
}

// printNoisyNeighbors prints one row for each element of noisyNeighbors.
func printNoisyNeighbors(viaProxy, viaGateway []victimResults) {
	const textColumns = " %8s %8s %7s %9s %8s %7s |"
	columns := func(r, baseline victimResults) string {
		if len(r.victim) == 0 {
			return fmt.Sprintf(textColumns, "-", "-", "-", "-", "-", "-")
		}
		failed := r.victimErrors().Total()
		total := failed
		for _, result := range r.victim {
			total += result.OK
		}
		return fmt.Sprintf(" %8.2f %8.2f %7.2f %9s %8.2f %7.2f |", r.victim.p50(), r.victim.p99(), r.victim.p99()/baseline.victim.p99(),
			fmt.Sprintf("%d/%d", failed, total), r.directToProviderBaseline.p99(), r.diskWrites.p99())
	}

	fmt.Println("\nLatency in ms of a victim at 20 requests/s beside a neighbor on 256 connections; the ratio is of p99 to the first row")
	fmt.Println("Simultaneous controls (p99): \"direct\" is a client of the provider itself, \"disk\" is a synced 4 KiB write")
	fmt.Printf("%-22s | %-52s | %-52s\n", "", "proxy", "bulkhead")
	header := fmt.Sprintf(textColumns, "p50", "p99", "ratio", "failed", "direct", "disk")
	fmt.Printf("%-22s |%s%s\n", "neighbor", header, header)
	for i, neighbor := range noisyNeighbors {
		fmt.Printf("%-22s |%s%s\n", neighbor.name, columns(viaProxy[i], viaProxy[0]), columns(viaGateway[i], viaGateway[0]))
	}
}
