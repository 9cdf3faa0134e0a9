package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/invariant"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// maxProcessMemoryMiB bounds each process during the chaos test. Processes need 20 to 80 MiB, so
// only a leak reaches it.
const maxProcessMemoryMiB = 512

// powerCutDiskSize is the size of the sparse disk image in the power cut test.
const powerCutDiskSize = 4 << 30

// nodeChaos crashes a single node under load. It then compares the responses that clients
// received, the calls that the provider charged, and the node's request log and ledger.
type nodeChaos struct {
	*harness
	node                       *node
	rng                        *rand.Rand
	tenants                    []*chaosTenant
	loadGenerators             []*testbed.Child
	killCounts                 map[string]int   // number of kills, by kind of process
	peakMemoryMiBByProcessKind map[string]int64 // largest resident size, by kind of process
}

func newNodeChaos(o *options, testName string) (*nodeChaos, error) {
	h, err := newHarness(o, testName)
	if err != nil {
		return nil, err
	}
	n, err := h.newNode("node", machine.Placement{})
	if err != nil {
		return nil, err
	}

	// A worker that crashes too often is not restarted for a while. With several tenants, some
	// requests always succeed.
	const unreachableLimit = 100_000_000_000
	return &nodeChaos{
		harness: h,
		node:    n,
		rng:     rand.New(rand.NewPCG(o.seed, o.seed)),
		tenants: []*chaosTenant{
			{name: "linked-1", tokenLimit: unreachableLimit},
			{name: "linked-2", tokenLimit: unreachableLimit},
			{name: "linked-3", tokenLimit: unreachableLimit},
			{name: "plugin-1", tokenLimit: unreachableLimit, usesPlugin: true},
			{name: "plugin-2", tokenLimit: unreachableLimit, usesPlugin: true},
			{name: "capped", tokenLimit: reachableDailyTokenLimit},
		},
		killCounts:                 map[string]int{},
		peakMemoryMiBByProcessKind: map[string]int64{},
	}, nil
}

func runChaos(o *options) error {
	c, err := newNodeChaos(o, "chaos")
	if err != nil {
		return err
	}
	fmt.Printf("chaos: seed %d, %d kills, files in %s\n", o.seed, o.killCount, c.dir)
	return c.finish(c.runKills())
}

func runPowerCut(o *options) error {
	return o.runInNewNamespaces(machine.CheckDisks(), "", func() error {
		c, err := newNodeChaos(o, "powercut")
		if err != nil {
			return err
		}
		fmt.Printf("chaos: seed %d, %d power cuts, files in %s\n", o.seed, o.powerCutCount, c.dir)
		if err := c.node.attachDisk(powerCutDiskSize); err != nil {
			return c.finish(err)
		}
		return c.finish(errors.Join(c.runPowerCuts(), c.node.disk.Unmount()))
	})
}

// setUp starts the provider and the node and creates the tenants.
func (c *nodeChaos) setUp() error {
	if err := c.startProvider(true); err != nil {
		return err
	}
	c.node.ConfigureDev()
	if err := c.node.startAndWait(); err != nil {
		return err
	}
	return c.createChaosTenants(c.node.CLI(), c.tenants)
}

func (c *nodeChaos) runKills() error {
	defer c.node.shutDown()
	if err := c.setUp(); err != nil {
		return err
	}
	if err := c.startLoadGenerators(); err != nil {
		return err
	}
	if err := c.killRandomProcesses(); err != nil {
		return err
	}
	c.stopLoadGenerators()

	fmt.Printf("chaos: killed %v; peak memory in MiB: %v\n", c.killCounts, c.peakMemoryMiBByProcessKind)
	if err := c.verify(); err != nil {
		return err
	}
	for kind, mib := range c.peakMemoryMiBByProcessKind {
		if mib > maxProcessMemoryMiB {
			return fmt.Errorf("a %s used %d MiB, want at most %d", kind, mib, maxProcessMemoryMiB)
		}
	}
	return nil
}

func (c *nodeChaos) runPowerCuts() error {
	defer c.node.shutDown()
	if err := c.setUp(); err != nil {
		return err
	}
	for cut := 1; cut <= c.powerCutCount; cut++ {
		if err := c.startLoadGenerators(); err != nil {
			return err
		}
		time.Sleep(time.Duration(1000+c.rng.IntN(3000)) * time.Millisecond)
		if err := c.node.cutPower(); err != nil {
			return fmt.Errorf("cut %d: %w", cut, err)
		}
		c.stopLoadGenerators()

		if err := c.node.startAndWait(); err != nil {
			return fmt.Errorf("start after cut %d: %w", cut, err)
		}
		fmt.Printf("chaos: cut %d of %d\n", cut, c.powerCutCount)
		if err := c.verify(); err != nil {
			return fmt.Errorf("after cut %d: %w", cut, err)
		}
	}
	return nil
}

// clientLogPath returns the file in which the tenant's load generators log their requests.
func (c *nodeChaos) clientLogPath(t *chaosTenant) string {
	return filepath.Join(c.dir, t.name+".ndjson")
}

// startLoadGenerators starts a mix of streaming and non-streaming requests for every tenant, of which
// a tenth is aborted.
func (c *nodeChaos) startLoadGenerators() error {
	for _, t := range c.tenants {
		flags := []string{"-c", "3"}
		if t.tokenLimit == reachableDailyTokenLimit {
			flags = []string{"-rate", "60"} // Limit the rate, or instant rejections would waste CPU.
		}
		flags = append(flags, "-d", "1h", "-max-tokens", "256", "-mix", "-cancel", "0.1", "-timeout", "20s", "-pause", "50ms",
			"-mock", "l=5 c=20 d=1 k="+t.name, "-out", c.clientLogPath(t))

		generator, err := c.startLoad(machine.Placement{}, c.node.chatTarget(t.apiKey), flags...)
		if err != nil {
			return err
		}
		c.loadGenerators = append(c.loadGenerators, generator)
	}
	return nil
}

func (c *nodeChaos) stopLoadGenerators() {
	for _, generator := range c.loadGenerators {
		stopLoad(generator)
	}
	c.loadGenerators = nil
}

// killRandomProcesses kills about 2.5 processes per second at random times: 10 % supervisors,
// 30 % plugins and 60 % workers.
func (c *nodeChaos) killRandomProcesses() error {
	total := func() int { return c.killCounts["supervisor"] + c.killCounts["plugin"] + c.killCounts["worker"] }
	for attempt := 0; total() < c.killCount && attempt < 20*c.killCount; attempt++ {
		time.Sleep(time.Duration(20+c.rng.IntN(760)) * time.Millisecond)
		switch choice := c.rng.IntN(10); {
		case choice == 0:
			c.node.killSupervisor()
			if err := c.node.startAndWait(); err != nil {
				return fmt.Errorf("restart after kill %d: %w", total(), err)
			}
			c.killCounts["supervisor"]++
		case choice <= 3:
			c.killRandomProcess("plugin", testbed.PluginTitle)
		default:
			c.killRandomProcess("worker", testbed.WorkerTitle)
		}
		if attempt%10 == 0 {
			c.sampleMemory()
		}
	}
	return nil
}

// killRandomProcess kills one process whose command line starts with titlePrefix, if any is running.
func (c *nodeChaos) killRandomProcess(kind, titlePrefix string) {
	if candidates := c.node.ProcessesWithPrefix(titlePrefix); len(candidates) > 0 {
		syscall.Kill(candidates[c.rng.IntN(len(candidates))].PID, syscall.SIGKILL)
		c.killCounts[kind]++
	}
}

// sampleMemory reads the resident memory of the node's processes and records new maximums in
// peakMemoryMiBByProcessKind.
func (c *nodeChaos) sampleMemory() {
	supervisor, _ := testbed.ReadProcess(c.node.Process.Pid)
	for kind, processes := range map[string][]testbed.ProcessInfo{
		"supervisor": {supervisor},
		"worker":     c.node.ProcessesWithPrefix(testbed.WorkerTitle),
		"plugin":     c.node.ProcessesWithPrefix(testbed.PluginTitle),
	} {
		for _, p := range processes {
			c.peakMemoryMiBByProcessKind[kind] = max(c.peakMemoryMiBByProcessKind[kind], p.RSS>>10)
		}
	}
}

// verify checks the billing invariants for everything that has happened so far.
func (c *nodeChaos) verify() error {
	histories, err := c.collectTenantBillingHistories()
	if err != nil {
		return err
	}
	printHistorySummary(histories)

	var violations []error
	for _, h := range histories {
		violations = append(violations, invariant.CheckBilling(h)...)
	}
	if countServed(histories) == 0 {
		violations = append(violations, errNothingServed)
	}
	if err := joinViolations(append(violations, checkUsageTotalsMatchRequestLogs(c.node.CLI(), histories))); err != nil {
		return err
	}
	fmt.Println("chaos: clients, provider, logs and ledger agree; no limit was exceeded")
	return nil
}

func (c *nodeChaos) collectTenantBillingHistories() ([]invariant.History, error) {
	// One more request starts each worker, which then logs the requests that the last crash interrupted.
	for _, t := range c.tenants {
		_, err := c.runLoad(c.node.chatTarget(t.apiKey),
			"-n", "1", "-c", "1", "-d", "20s", "-max-tokens", "256", "-mock", "k="+t.name, "-out", c.clientLogPath(t))
		if err != nil {
			return nil, err
		}
	}
	calls, err := invariant.ReadCalls(c.callLogPath(), nil)
	if err != nil {
		return nil, err
	}

	var histories []invariant.History
	for _, t := range c.tenants {
		h := invariant.History{Tenant: t.name, Durable: true, TokenLimit: t.tokenLimit, Calls: calls[t.name]}
		if h.Log, err = readRequestLog(c.node.CLI(), t.name); err != nil {
			return nil, err
		}
		if h.Requests, err = record.ReadLines[record.ClientRequest](c.clientLogPath(t)); err != nil {
			return nil, err
		}
		histories = append(histories, h)
	}
	return histories, nil
}

func printHistorySummary(histories []invariant.History) {
	statusCounts := map[int]int{}
	var chargedCalls, unknownOutcomes int
	var cappedTokens int64
	for _, h := range histories {
		for _, req := range h.Requests {
			statusCounts[req.Status]++
		}
		for _, call := range h.Calls {
			if call.Charged {
				chargedCalls++
			}
			if call.Charged && h.TokenLimit == reachableDailyTokenLimit {
				cappedTokens += call.Tokens
			}
		}
		for _, records := range h.Log {
			if records[0].Code == invariant.CodeOutcomeUnknown {
				unknownOutcomes++
			}
		}
	}
	fmt.Printf("chaos: %d responses started, %d were complete, %d requests were rejected by a limit\n",
		statusCounts[http.StatusOK], countServed(histories), statusCounts[http.StatusTooManyRequests])
	fmt.Printf("chaos: the provider charged %d calls, %d outcomes are unknown; the capped tenant was charged %d of %d tokens\n",
		chargedCalls, unknownOutcomes, cappedTokens, reachableDailyTokenLimit)
}
