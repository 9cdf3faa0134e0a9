package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// unpinnedTenant is the tenant that may run on any node, and that therefore fails over.
const unpinnedTenant = "unpinned"

// clusterBench measures a cluster of three nodes on loopback.
type clusterBench struct {
	*bench
	cluster      *cluster
	keysByTenant map[string]string // API key by tenant

	// unaffectedTenantErrors counts the failed requests of tenants that should notice nothing when another
	// tenant's node is killed or another tenant floods the gateway with requests.
	unaffectedTenantErrors int
}

// measureCluster prints the cost of planned operations, failover, forwarding and replication.
// With -check, any error of an unaffected tenant fails the test.
func (b *bench) measureCluster() error {
	fmt.Println("\nThree nodes on loopback, all on the gateway's CPU. The reference values come from prototypes that had two CPUs.")
	c, err := b.newCluster()
	if err != nil {
		return err
	}
	defer c.shutDown()

	cb := &clusterBench{bench: b, cluster: c, keysByTenant: map[string]string{}}
	for _, step := range []func() error{
		cb.setUp, cb.measureDrainsAndLeadershipTransfers, cb.measureFailovers, cb.createPinnedTenants, cb.measureForwarding,
		cb.measureReplication,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	if b.failOnUnaffectedTenantErrors && cb.unaffectedTenantErrors > 0 {
		return fmt.Errorf("%d requests of unaffected tenants failed during node losses and floods", cb.unaffectedTenantErrors)
	}
	return nil
}

func (b *clusterBench) setUp() error {
	for i := range clusterSize {
		n, err := b.newNode(fmt.Sprint("member-", i), b.layout.Gateway)
		if err != nil {
			return err
		}
		b.cluster.nodes = append(b.cluster.nodes, n)
		if err := b.cluster.enrollNode(n, "log: {level: warn}"); err != nil {
			return err
		}
	}
	if err := b.cluster.waitUntilHealthy(0); err != nil {
		return err
	}
	if err := b.addTenant(unpinnedTenant, false, nil); err != nil {
		return err
	}
	return b.cluster.cli().Apply(benchPrices)
}

// addTenant creates a tenant with all limits and stores its key. pinnedTo may be nil.
func (b *clusterBench) addTenant(name string, dedicated bool, pinnedTo *node) error {
	tenant := testbed.Tenant{Name: name, Limits: veryHighTenantLimitsYAML, ExtraSpec: tenantTierYAML(dedicated)}
	if pinnedTo != nil {
		tenant.ExtraSpec += ", placement: {labels: {seat: " + pinnedTo.ID + "}}"
	}
	var err error
	b.keysByTenant[name], err = b.createTenant(b.cluster.cli(), tenant)
	return err
}

// createPinnedTenants creates two tenants of each tier (standard and dedicated) that may run only on the
// first node.
func (b *clusterBench) createPinnedTenants() error {
	for _, t := range []struct {
		name      string
		dedicated bool
	}{{"standard-a", false}, {"standard-b", false}, {"dedicated-a", true}, {"dedicated-b", true}} {
		if err := b.addTenant(t.name, t.dedicated, b.cluster.nodes[0]); err != nil {
			return err
		}
	}
	return nil
}

// printComparison measures the targets with 1 and with 32 connections, and prints a table with
// ratios to the first target. names is indexed like targets.
func (b *clusterBench) printComparison(title string, names []string, targets []loadTarget) error {
	fmt.Printf("%-34s %6s %8s %8s %8s %8s | %7s %7s %7s %7s\n",
		title, "conns", "req/s", "p50 ms", "p99 ms", "CPU us", "req/s", "p50", "p99", "CPU")

	for _, connections := range []string{"1", "32"} {
		results, err := b.measureTargetsAlternately(targets, valueForFullOrShortRun(b.bench, 3, 1),
			valueForFullOrShortRun(b.bench, "2s", "300ms"),
			"-c", connections, "-d", valueForFullOrShortRun(b.bench, "6s", "1s"), "-drain",
			valueForFullOrShortRun(b.bench, "1500ms", "300ms"),
			"-max-tokens", "256")
		if err != nil {
			return fmt.Errorf("%s: %w", title, err)
		}
		base := results[0]
		for i, rs := range results {
			fmt.Printf("%-34s %6s %8.0f %8.2f %8.2f %8.0f | %7.2f %7.2f %7.2f %7.2f\n", names[i], connections,
				rs.medianPerSecond(), rs.p50(), rs.p99(), rs.medianCPU(),
				rs.medianPerSecond()/base.medianPerSecond(), rs.p50()/base.p50(), rs.p99()/base.p99(), rs.medianCPU()/base.medianCPU())
		}
	}
	return nil
}

// measureForwarding prints the cost of sending a request to a node that does not own the tenant.
func (b *clusterBench) measureForwarding() error {
	fmt.Println("\nForwarding: 1 KiB requests and responses, CPU time of all nodes per request; ratios to the first row")
	key := b.keysByTenant["standard-a"]
	err := b.printComparison("entry node", []string{"the owner", "another node"},
		[]loadTarget{
			b.cluster.loadTargetWithCPUMeasurement(b.cluster.nodes[0], key),
			b.cluster.loadTargetWithCPUMeasurement(b.cluster.nodes[1], key),
		})
	if err != nil {
		return err
	}
	fmt.Println("Reference (only the tunnel; no keys, limits or log): p50 ratio 1.6-1.8 with 1 connection, req/s ratio 0.65-0.75 with 32")
	return nil
}

// measureReplication prints the cost of three journal replicas compared with a single node, and
// the effect of a flood on another tenant in each configuration.
func (b *clusterBench) measureReplication() error {
	singleKeyA, err := b.createTenantWithLimitsAndPrices("single-a")
	if err != nil {
		return err
	}
	singleKeyB, err := b.createTenantWithLimitsAndPrices("single-b")
	if err != nil {
		return err
	}

	owner := b.cluster.nodes[0]
	names := []string{"single node", "three replicas, standard", "three replicas, dedicated"}
	loaded := []loadTarget{
		b.node.loadTargetWithCPUMeasurement(singleKeyA),
		b.cluster.loadTargetWithCPUMeasurement(owner, b.keysByTenant["standard-a"]),
		b.cluster.loadTargetWithCPUMeasurement(owner, b.keysByTenant["dedicated-a"]),
	}
	victims := []loadTarget{
		b.node.chatTarget(singleKeyB),
		owner.chatTarget(b.keysByTenant["standard-b"]),
		owner.chatTarget(b.keysByTenant["dedicated-b"]),
	}

	fmt.Println("\nReplication of a tenant's journal: closed loop, all limits enabled; ratios to the single node")
	if err := b.printComparison("journal", names, loaded); err != nil {
		return err
	}
	fmt.Println("Reference (one append of up to 1 KiB): p50 0.51-0.55 ms and p99 2.1-3.5 ms with a quorum, 0.2-0.4 ms for only the disk")

	fmt.Println("\nLatency in ms of a victim at 20 requests/s, without and with a flood of 64 connections by another tenant of its node")
	fmt.Printf("%-34s %8s %8s %9s %9s %7s %9s\n", "journal", "p50", "p99", "flood p50", "flood p99", "ratio", "failed")
	for _, i := range valueForFullOrShortRun(b.bench, []int{0, 1, 2}, []int{0, 2}) {
		if err := b.printEffectOfRequestFloodOnVictim(names[i], loaded[i].withoutCPUMeasurement(), victims[i]); err != nil {
			return err
		}
	}
	return nil
}

// printEffectOfRequestFloodOnVictim measures the victim tenant's latency, first alone and then while the
// attacker tenant floods the gateway with requests, and prints both as a table row.
func (b *clusterBench) printEffectOfRequestFloodOnVictim(rowName string, attacker, victim loadTarget) error {
	steady := []string{"-rate", "20", "-d", valueForFullOrShortRun(b.bench, "8s", "1500ms"), "-timeout", "20s", "-max-tokens", "256"}
	if _, err := b.runLoad(victim, slices.Concat(steady, []string{"-d", "500ms"})...); err != nil {
		return err
	}
	baseline, err := b.runLoad(victim, steady...)
	if err != nil {
		return err
	}

	flood, err := b.startLoad(b.layout.Attacker, attacker, "-c", "64", "-d", "5m", "-timeout", "1m", "-max-tokens", "256")
	if err != nil {
		return err
	}
	defer stopLoad(flood)
	time.Sleep(500 * time.Millisecond)
	flooded, err := b.runLoad(victim, steady...)
	if err != nil {
		return err
	}

	failed := flooded.Errors.Total()
	b.unaffectedTenantErrors += failed
	fmt.Printf("%-34s %8.2f %8.2f %9.2f %9.2f %7.2f %9s\n", rowName, baseline.P50, baseline.P99, flooded.P50, flooded.P99,
		flooded.P99/baseline.P99, fmt.Sprintf("%d/%d", failed, flooded.OK+failed))
	return nil
}
