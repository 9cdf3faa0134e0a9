package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// fault is one kind of failure of a cluster node.
type fault struct {
	name string

	// inject causes the failure and returns when its cause is gone, except that the caller heals
	// the network. It does not wait for the cluster to recover.
	inject func(c *clusterChaos, n *node) error

	// checkAvailable returns an error if the fault is unavailable in this run. It may be nil.
	checkAvailable func(o *options) error
}

// allFaults lists every fault. A seed selects faults by their position in this list.
var allFaults = []fault{
	{name: "kill", inject: (*clusterChaos).killNode},
	{name: "kill-supervisor", inject: (*clusterChaos).killSupervisor},
	{name: "freeze", inject: (*clusterChaos).freezeNode},
	{name: "restart", inject: (*clusterChaos).restartNode},
	{name: "clock", inject: (*clusterChaos).restartWithClockOffset},
	{name: "cut-off", inject: networkFault(machine.Partition, (*clusterChaos).allPeers)},
	{name: "partition", inject: networkFault(machine.Partition, (*clusterChaos).randomPeer)},
	{name: "one-way-cut-off", inject: networkFault(machine.DropInbound, (*clusterChaos).allPeers)},
	{name: "one-way-partition", inject: networkFault(machine.DropInbound, (*clusterChaos).randomPeer)},
	{name: "isolate", inject: singleHostNetworkFault(machine.Isolate)},
	{name: "unplug", inject: singleHostNetworkFault(machine.Unplug)},
	{name: "reset", inject: (*clusterChaos).resetConnections},
	{name: "power-cut", inject: (*clusterChaos).cutPower},
	{name: "full-disk", inject: (*clusterChaos).fillDisk},
	{name: "slow-disk", inject: (*clusterChaos).throttleDisk, checkAvailable: func(*options) error { return machine.CheckThrottling() }},
	{name: "failing-disk", inject: (*clusterChaos).failDisk},
	{name: "bit-flip", inject: (*clusterChaos).corruptReplica},
	{name: "wipe", inject: (*clusterChaos).replaceNode},
	{name: "old-disk", inject: (*clusterChaos).rollBackDisk},
	{name: "transfer", inject: (*clusterChaos).transferLeadership},
	{name: "drain", inject: (*clusterChaos).drainNode},
	{name: "upgrade", inject: (*clusterChaos).switchNodeVersion, checkAvailable: checkSecondBuildIsConfigured},
}

// selectFaults returns the faults that -only permits and that are available in this run.
func selectFaults(o *options) ([]fault, error) {
	var knownNames []string
	for _, f := range allFaults {
		knownNames = append(knownNames, f.name)
	}
	wanted, err := parseSelectedNames(o.selectedCaseNames, knownNames)
	if err != nil {
		return nil, err
	}

	var selected []fault
	for _, f := range allFaults {
		if !slices.Contains(wanted, f.name) {
			continue
		}
		if f.checkAvailable != nil {
			if err := f.checkAvailable(o); err != nil {
				fmt.Printf("cluster: skipping the fault %s: %v\n", f.name, err)
				continue
			}
		}
		selected = append(selected, f)
	}
	if len(selected) == 0 {
		return nil, errors.New("none of the selected faults is available")
	}
	return selected, nil
}

// parseSelectedNames parses the comma-separated value of -only. An empty list selects all known names.
func parseSelectedNames(list string, known []string) ([]string, error) {
	if list == "" {
		return known, nil
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("-only: unknown name %q; choose from %s", name, strings.Join(known, ", "))
		}
	}
	return names, nil
}

// singleHostNetworkFault returns an inject function that applies a network fault to a node's host and lets it
// last for 1 to 15 seconds.
func singleHostNetworkFault(apply func(host string) error) func(*clusterChaos, *node) error {
	return func(c *clusterChaos, n *node) error {
		if err := apply(n.placement.Host); err != nil {
			return err
		}
		c.sleepSeconds(1, 15)
		return nil
	}
}

// networkFault is like singleHostNetworkFault for a fault between a node and the hosts that peers selects.
func networkFault(
	apply func(host string, peers ...string) error,
	peers func(*clusterChaos, *node) []string,
) func(*clusterChaos, *node) error {
	return func(c *clusterChaos, n *node) error {
		return singleHostNetworkFault(func(host string) error { return apply(host, peers(c, n)...) })(c, n)
	}
}

// allPeers returns the hosts of all nodes except n.
func (c *clusterChaos) allPeers(n *node) []string {
	var hosts []string
	for _, other := range c.cluster.otherNodes(n) {
		hosts = append(hosts, other.placement.Host)
	}
	return hosts
}

// randomPeer returns one random element of allPeers.
func (c *clusterChaos) randomPeer(n *node) []string {
	hosts := c.allPeers(n)
	return []string{hosts[c.rng.IntN(len(hosts))]}
}

func (c *clusterChaos) killNode(n *node) error {
	if err := n.killAll(); err != nil {
		return err
	}
	c.sleepSeconds(0, 12)
	return n.start()
}

func (c *clusterChaos) killSupervisor(n *node) error {
	n.killSupervisor()
	c.sleepSeconds(0, 12)
	return n.start()
}

// freezeNode suspends all processes of a node and resumes them later, like a paused virtual machine.
func (c *clusterChaos) freezeNode(n *node) error {
	stopped, err := n.Freeze()
	c.sleepSeconds(1, 20)
	testbed.Resume(stopped)
	return err
}

func (c *clusterChaos) restartNode(n *node) error {
	n.shutDown()
	c.sleepSeconds(0, 5)
	return n.start()
}

// restartWithClockOffset restarts a node with different monotonic and boot-time clocks.
func (c *clusterChaos) restartWithClockOffset(n *node) error {
	n.shutDown()
	n.placement.ClockOffset = time.Duration(c.rng.IntN(1000)) * time.Hour
	return n.start()
}

// resetConnections repeatedly resets all connections between a node and its peers.
func (c *clusterChaos) resetConnections(n *node) error {
	for range 3 + c.rng.IntN(5) {
		if err := machine.ResetConnections(n.placement.Host, c.allPeers(n)...); err != nil {
			return err
		}
		time.Sleep(200 * time.Millisecond)
		if err := machine.HealNetwork(); err != nil {
			return err
		}
		time.Sleep(300 * time.Millisecond)
	}
	return nil
}

func (c *clusterChaos) cutPower(n *node) error {
	if err := n.cutPower(); err != nil {
		return err
	}
	c.sleepSeconds(0, 8)
	return n.start()
}

// fillDisk keeps a node's disk full until all its tenants have moved to other nodes.
func (c *clusterChaos) fillDisk(n *node) error {
	if err := n.disk.Fill(); err != nil {
		return err
	}
	err := testbed.Retry(testbed.Timeout, func() error {
		status, err := c.cluster.cli().ClusterStatus()
		if err != nil {
			return err
		}
		for _, member := range status.Nodes {
			if member.ID == n.ID && member.Tenants > 0 {
				return fmt.Errorf("%d tenants remain on the full disk of %s", member.Tenants, n.ID)
			}
		}
		return nil
	})
	c.sleepSeconds(2, 15)
	return errors.Join(err, n.disk.Unfill())
}

func (c *clusterChaos) throttleDisk(n *node) error {
	if err := n.disk.Throttle(1 + c.rng.IntN(20)); err != nil {
		return err
	}
	c.sleepSeconds(2, 15)
	return n.disk.Throttle(0)
}

// failDisk makes all writes of a node fail for a while, and then reboots it.
func (c *clusterChaos) failDisk(n *node) error {
	if err := n.disk.Fail(); err != nil {
		return err
	}
	c.sleepSeconds(1, 10)
	if err := n.killAll(); err != nil {
		return err
	}
	if err := n.disk.Remount(); err != nil {
		return err
	}
	return n.start()
}

// corruptReplica flips a bit in a journal of a stopped node. It first waits for the node's tenants
// to fail over, so that the journal is only a replica. It returns once the damage is repaired,
// because until then any further fault would be a second, overlapping one.
func (c *clusterChaos) corruptReplica(n *node) error {
	if err := n.killAll(); err != nil {
		return err
	}
	c.sleepSeconds(8, 12)
	flip, err := n.disk.FlipBit(c.rng, func(path string) bool {
		return strings.HasPrefix(path, "data/tenants/") && strings.Contains(path, "/journal/")
	})
	if err != nil {
		return err
	}
	fmt.Println("cluster: flipped a bit:", flip)

	if err := n.start(); err != nil {
		return err
	}
	return testbed.Retry(recoveryTimeout, func() error {
		repaired, err := flip.Repaired()
		if err == nil && !repaired {
			return fmt.Errorf("the flipped bit was not repaired: %s", flip)
		}
		return err
	})
}

// replaceNode wipes a node's disk, removes the node from the cluster, and lets its host join as a
// new node.
func (c *clusterChaos) replaceNode(n *node) error {
	if err := n.killAll(); err != nil {
		return err
	}
	if err := n.disk.Wipe(); err != nil {
		return err
	}
	n.placement.ClockOffset = 0
	if err := c.cluster.runClusterCommand("remove", n.ID, "--reason", "its disk was lost"); err != nil {
		return err
	}
	return c.cluster.enrollNode(n, chaosNodeConfig)
}

// rollBackDisk restores an outdated image of a node's disk. The node must detect the rollback, log
// it and exit. It is then replaced.
func (c *clusterChaos) rollBackDisk(n *node) error {
	backup := filepath.Join(n.Dir, "backup.img")
	stopped, err := n.Freeze()
	if err == nil {
		err = n.disk.Snapshot(backup)
	}
	testbed.Resume(stopped)
	if err != nil {
		return err
	}

	// The cluster records a node's progress every five seconds, so the image must be older than that.
	c.sleepSeconds(8, 10)
	if err := n.killAll(); err != nil {
		return err
	}
	if err := n.disk.Restore(backup); err != nil {
		return err
	}
	if err := n.start(); err != nil {
		return err
	}
	select {
	case <-n.Exited:
	case <-time.After(testbed.Timeout):
		return errors.New("the node keeps running on a rolled-back disk")
	}

	log, err := n.LogSinceStart()
	if err != nil {
		return err
	}
	if !strings.Contains(log, "disk_rolled_back") && !strings.Contains(log, "rolled back") {
		return fmt.Errorf("the node exited without reporting the rollback: %s", log)
	}
	return c.replaceNode(n)
}

func (c *clusterChaos) transferLeadership(*node) error {
	return c.cluster.runClusterCommand("transfer")
}

func (c *clusterChaos) drainNode(n *node) error {
	return c.whileDrained(n, func() error {
		c.sleepSeconds(1, 3)
		return nil
	})
}

// whileDrained drains a node, calls action, and puts the node back into service.
func (c *clusterChaos) whileDrained(n *node, action func() error) error {
	if err := c.cluster.runClusterCommand("drain", n.ID, "--wait", "--timeout", "2m"); err != nil {
		return err
	}
	if err := action(); err != nil {
		return err
	}
	return c.cluster.runClusterCommand("drain", n.ID, "--off")
}

// switchNodeVersion moves a node from the build under test to the other build, or back, as in a rolling
// upgrade. The cluster therefore runs mixed builds most of the time.
func (c *clusterChaos) switchNodeVersion(n *node) error {
	return c.whileDrained(n, func() error {
		n.shutDown()
		if filepath.Dir(n.Program) == c.binDir {
			n.Program = filepath.Join(c.secondBuildBinDir, "bulkhead")
		} else {
			n.Program = filepath.Join(c.binDir, "bulkhead")
		}
		return n.start()
	})
}

func checkSecondBuildIsConfigured(o *options) error {
	if o.secondBuildBinDir == "" {
		return errors.New("-other is not set")
	}
	return nil
}
