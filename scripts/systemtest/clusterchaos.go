package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/invariant"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const (
	// hostDiskSize is the size of each host's sparse disk image.
	hostDiskSize = 1 << 30

	// maxHealthyReplicaLagRecords is the number of journal records by which a replica may lag and still count as healthy.
	// It exceeds the number of records in flight under the test's load.
	maxHealthyReplicaLagRecords = 2000

	// maxOutage is far longer than a failover. It detects tenants that never recover.
	maxOutage = 90 * time.Second

	chaosNodeConfig = "journal: {segment: 1MiB, quota: 256MiB, min_free: 32MiB}\nlog: {level: info}"
)

// clusterChaos injects random faults into a cluster of three simulated hosts while clients and
// administrators use it, and then checks all invariants. The clients, the administrators and the
// provider run on a fourth host.
type clusterChaos struct {
	*harness
	cluster        *cluster
	rng            *rand.Rand
	tenants        []*chaosTenant
	traffic        *traffic
	admins         *simulatedAdmins
	outagesByFault map[string][]time.Duration // by fault name: the longest tenant outage each time it was injected
}

func clusterChaosTenants() []*chaosTenant {
	return []*chaosTenant{
		{name: "plain-1"},
		{name: "plain-2"},
		{name: "plain-3"},
		{name: "plugin", usesPlugin: true},
		{name: "dedicated-1", dedicated: true},
		{name: "dedicated-2", dedicated: true},
		{name: "capped", tokenLimit: reachableDailyTokenLimit},
		{name: "raised", tokenLimit: 20_000, tokenLimitIncrease: 5_000},
	}
}

func runClusterChaos(o *options) error {
	return o.runInNewNamespaces(errors.Join(machine.CheckHosts(), machine.CheckDisks()), machine.ClientHost, func() error {
		c := &clusterChaos{
			rng:            rand.New(rand.NewPCG(o.seed, o.seed)),
			tenants:        clusterChaosTenants(),
			outagesByFault: map[string][]time.Duration{},
		}
		faults, err := selectFaults(o)
		if err != nil {
			return err
		}
		if c.harness, err = newHarness(o, "cluster"); err != nil {
			return err
		}
		c.serverIP = machine.HostIP(machine.ClientHost)
		if c.cluster, err = c.newCluster(); err != nil {
			return err
		}

		fmt.Printf("cluster: seed %d, %d faults, files in %s\n", o.seed, o.faultCount, c.dir)
		fmt.Println("cluster: wall clock jumps are not tested, because all hosts share the kernel's wall clock")
		err = c.run(faults)
		c.tearDown()
		return c.finish(err)
	})
}

func (c *clusterChaos) run(faults []fault) error {
	if err := c.setUp(); err != nil {
		return fmt.Errorf("set up: %w", err)
	}
	var err error
	if c.traffic, err = startTraffic(c.cluster, c.tenants, filepath.Join(c.dir, "clients.ndjson")); err != nil {
		return err
	}
	defer c.traffic.closeLog()
	c.admins = startAdmins(c.harness, c.cluster, c.tenants)

	err = c.injectFaults(faults)
	c.admins.stop()
	c.traffic.stop()
	if err != nil {
		return err
	}
	c.printReport()
	return c.verify()
}

// setUp starts the provider and the nodes and creates the tenants.
func (c *clusterChaos) setUp() error {
	if err := c.startProvider(true); err != nil {
		return err
	}
	for _, host := range machine.NodeHosts {
		n, err := c.newNode(host, machine.Placement{Host: host})
		if err != nil {
			return err
		}
		if err := n.attachDisk(hostDiskSize); err != nil {
			return err
		}
		c.cluster.nodes = append(c.cluster.nodes, n)
		if err := c.cluster.enrollNode(n, chaosNodeConfig); err != nil {
			return err
		}
	}
	if err := c.cluster.waitUntilHealthy(maxHealthyReplicaLagRecords); err != nil {
		return err
	}
	return c.createChaosTenants(c.cluster.cli(), c.tenants)
}

// tearDown stops the nodes and unmounts their disks. Anything that remains after an error
// disappears with the namespaces.
func (c *clusterChaos) tearDown() {
	c.cluster.shutDown()
	for _, n := range c.cluster.nodes {
		if err := n.disk.Unmount(); err != nil {
			fmt.Println("cluster:", err)
		}
	}
}

// injectFaults injects random faults from pool, one at a time, each on a random node. Two
// overlapping faults could cost the majority, which the cluster is not required to survive.
func (c *clusterChaos) injectFaults(pool []fault) error {
	start := time.Now()
	for i := range c.faultCount {
		if c.timeLimit > 0 && time.Since(start) > c.timeLimit {
			fmt.Printf("cluster: time limit reached after %d faults\n", i)
			break
		}
		f := pool[c.rng.IntN(len(pool))]
		if i < len(pool) && c.faultCount >= len(pool) {
			f = pool[i] // A run that is long enough uses every fault at least once.
		}
		n := c.cluster.nodes[c.rng.IntN(len(c.cluster.nodes))]

		fmt.Printf("cluster: %s fault %d of %d: %s on %s\n", time.Now().Format(time.TimeOnly), i+1, c.faultCount, f.name, n.ID)
		if err := c.injectAndRecover(f, n); err != nil {
			return fmt.Errorf("fault %d, %s on %s: %w\n%s", i+1, f.name, n.ID, err, n.LogTail())
		}
	}
	return nil
}

// injectAndRecover injects one fault, waits for the cluster to recover, and records the outage.
func (c *clusterChaos) injectAndRecover(f fault, n *node) error {
	start := time.Now()
	c.traffic.faultyNode.Store(n)
	if err := errors.Join(f.inject(c, n), machine.HealNetwork()); err != nil {
		return err
	}
	if err := c.cluster.waitUntilHealthy(maxHealthyReplicaLagRecords); err != nil {
		return fmt.Errorf("the cluster did not recover: %w", err)
	}
	c.traffic.faultyNode.Store(nil)
	c.sleepSeconds(1, 3)

	outage, tenant := c.traffic.longestOutage(start, time.Now())
	c.outagesByFault[f.name] = append(c.outagesByFault[f.name], outage)
	if outage > maxOutage {
		return fmt.Errorf("tenant %s was not served for %s", tenant, outage)
	}
	return nil
}

// sleepSeconds sleeps for a random time between two numbers of seconds.
func (c *clusterChaos) sleepSeconds(shortest, longest int) {
	time.Sleep(time.Duration(1000*shortest+c.rng.IntN(1000*(longest-shortest)+1)) * time.Millisecond)
}

// printReport prints the outages by fault and the activity of clients and administrators.
func (c *clusterChaos) printReport() {
	printRow := func(name string, outages []time.Duration) {
		slices.Sort(outages)
		fmt.Printf("  %-16s p50 %6.2f s  max %6.2f s  (%d faults)\n",
			name, record.Quantile(outages, 0.5)/1000, record.Quantile(outages, 1)/1000, len(outages))
	}

	fmt.Printf("cluster: %d nodes exited by themselves and were restarted\n", c.cluster.unexpectedExits)
	fmt.Println("cluster: longest outage of any tenant, for clients of the other nodes (the goal is 6 s):")
	var all []time.Duration
	for _, name := range slices.Sorted(maps.Keys(c.outagesByFault)) {
		printRow(name, c.outagesByFault[name])
		all = append(all, c.outagesByFault[name]...)
	}
	printRow("all", all)
	fmt.Printf("cluster: requests: %v; administrators: %d operations on %d keys, with unknown outcome: %v\n",
		c.traffic.outcomeCounts, len(c.admins.operations), c.admins.keyCount(), c.admins.failureCounts)
}

// verify checks all invariants after the last fault.
func (c *clusterChaos) verify() error {
	if err := c.cluster.waitUntilHealthy(maxHealthyReplicaLagRecords); err != nil {
		return fmt.Errorf("the cluster is not healthy at the end: %w", err)
	}
	histories, err := c.collectTenantBillingHistories()
	if err != nil {
		return err
	}

	var violations []error
	for _, h := range histories {
		violations = append(violations, invariant.CheckBilling(h)...)
		violations = append(violations, invariant.CheckFencing(h.Calls, h.Log)...)
	}
	if countServed(histories) == 0 {
		violations = append(violations, errNothingServed)
	}
	violations = append(violations, invariant.CheckKeys(c.admins.operations, time.Minute)...)
	for _, n := range c.cluster.nodes {
		if err := checkUsageTotalsMatchRequestLogs(n.CLI(), histories); err != nil {
			violations = append(violations, fmt.Errorf("ledger of %s: %w", n.ID, err))
		}
	}
	violations = append(violations, testbed.Retry(time.Minute, c.checkRaftStatesEqual))
	if err := joinViolations(violations); err != nil {
		return err
	}

	fmt.Printf("cluster: no violations: %d complete responses are each billed once and match the provider's log; "+
		"no fenced worker called the provider; no limit was exceeded; %d keys are linearizable; all nodes have the same state\n",
		countServed(histories), c.admins.keyCount())
	return nil
}

func (c *clusterChaos) collectTenantBillingHistories() ([]invariant.History, error) {
	// One more request starts each worker, which then logs the requests that the last fault interrupted.
	for _, t := range c.tenants {
		if err := c.traffic.waitUntilAvailable(t); err != nil {
			return nil, err
		}
	}

	hostsByIP := map[string]string{}
	for _, host := range machine.NodeHosts {
		hostsByIP[machine.HostIP(host)] = host
	}
	calls, err := invariant.ReadCalls(c.callLogPath(), hostsByIP)
	if err != nil {
		return nil, err
	}

	var histories []invariant.History
	for _, t := range c.tenants {
		log, err := readRequestLog(c.cluster.cli(), t.name)
		if err != nil {
			return nil, err
		}
		histories = append(histories, invariant.History{
			Tenant:     t.name,
			Durable:    t.recordsCallsBeforeSending(),
			TokenLimit: t.tokenLimit,
			Requests:   c.traffic.requestsByTenant[t.name],
			Calls:      calls[t.name],
			Log:        log,
		})
	}
	return histories, nil
}

// checkRaftStatesEqual returns an error unless all nodes are at the same Raft index and have the same
// state digest.
func (c *clusterChaos) checkRaftStatesEqual() error {
	type stateDigest struct {
		Index  uint64
		Digest string
	}
	var first stateDigest
	for i, n := range c.cluster.nodes {
		body, err := n.callAdmin("status?digest=true", "")
		if err != nil {
			return err
		}
		var state stateDigest
		if err := json.Unmarshal([]byte(body), &state); err != nil {
			return err
		}

		firstID := c.cluster.nodes[0].ID
		switch {
		case state.Digest == "":
			return fmt.Errorf("%s reports no state digest", n.ID)
		case i == 0:
			first = state
		case state.Index != first.Index:
			return fmt.Errorf("%s is at index %d, but %s is at index %d", firstID, first.Index, n.ID, state.Index)
		case state.Digest != first.Digest:
			return fmt.Errorf("%s and %s have different states at index %d", firstID, n.ID, state.Index)
		}
	}
	return nil
}
