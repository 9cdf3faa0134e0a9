package e2e_test

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// slowLink limits the total bandwidth of all connections that share it.
type slowLink struct {
	bytesPerSecond int // bytes per second

	mu        sync.Mutex
	busyUntil time.Time // when all bytes accepted so far will have been sent
}

// waitForBandwidth blocks for as long as n more bytes need to cross the link.
func (l *slowLink) waitForBandwidth(n int) {
	l.mu.Lock()
	now := time.Now()
	if l.busyUntil.Before(now) {
		l.busyUntil = now
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(n) * time.Second / time.Duration(l.bytesPerSecond))
	wait := l.busyUntil.Sub(now)
	l.mu.Unlock()
	time.Sleep(wait)
}

// forward copies from one connection to another at the link's speed, until either fails.
func (l *slowLink) forward(to, from net.Conn) {
	defer to.Close()
	for buf := make([]byte, 16<<10); ; {
		n, err := from.Read(buf)
		l.waitForBandwidth(n)
		if _, werr := to.Write(buf[:n]); err != nil || werr != nil {
			return
		}
	}
}

// throttleClusterPort puts a proxy in front of a stopped node's cluster port that limits each
// direction to rate bytes per second.
func (n *node) throttleClusterPort(rate int) {
	n.t.Helper()
	file := n.ConfigPath
	config, err := os.ReadFile(file)
	requireNoError(n.t, err)
	port := regexp.MustCompile(`name: e2e, listen: ("[^"]+")`).FindSubmatch(config)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(n.t, err)
	n.t.Cleanup(func() { l.Close() })
	// The proxy runs in the test process, which may stall on a busy machine, so Raft's timeouts are raised.
	cluster := fmt.Sprintf("%s, advertise: %q, raft_multiplier: 5", port[0], l.Addr())
	writeFile(n.t, file, strings.Replace(string(config), string(port[0]), cluster, 1))
	in, out := &slowLink{bytesPerSecond: rate}, &slowLink{bytesPerSecond: rate}
	go func() {
		for {
			outside, err := l.Accept()
			if err != nil {
				return
			}
			inside, err := net.Dial("tcp", strings.Trim(string(port[1]), `"`))
			if err != nil {
				outside.Close()
				continue
			}
			go in.forward(inside, outside)
			go out.forward(outside, inside)
		}
	}()
}

// With 100 Mbit/s between the nodes, one tenant floods its worker on another node with 1 MiB bodies.
// No node loses its lease (its time-limited right to serve tenants), and no request of another tenant fails.
//
// The test is not parallel, because CPU starvation would hide the effect of the slow link.
func TestUploadFloodOnSlowLinkDoesNotDisruptNodesOrOtherTenants(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 3, "")
	for _, n := range c.nodes {
		n.throttleClusterPort(100_000_000 / 8)
	}
	c.start()
	first := c.nodes[0]
	red := first.createTenant("red", "{}", startUpstream(t))
	first.chat(200, red.Key, chatBody("x"))

	// Nodes renew their leases with the Raft leader, so the flood must use a link to or from the leader.
	s, err := first.CLI().ClusterStatus()
	requireNoError(t, err)
	entryNode := c.nodes[0]
	for _, n := range c.nodes {
		if n.ID == s.Leader {
			entryNode = n
		}
	}
	if owner := c.workerNode("red"); owner == entryNode {
		entryNode = c.otherNodes(owner)[0]
	}
	workers := map[string]int{}
	unaffected := map[string]*traffic{}
	for _, name := range []string{"blue", "green", "white"} {
		key := first.createTenant(name, "{}", startUpstream(t))
		first.chat(200, key.Key, chatBody("x"))
		workers[name] = c.workerNode(name).requireSingleProcess(testbed.WorkerTitle + name)
		unaffected[name] = startTraffic([]*node{entryNode}, 1, key.Key, chatBody("x"))
	}
	flood := startTraffic([]*node{entryNode}, 128, red.Key, chatBody(strings.Repeat("x", 1<<20)))
	flood.waitForServed(t, 64) // 64 MiB take longer to cross the link than a node's lease on its tenants lasts.
	for name, tr := range unaffected {
		tr.stop()
		if bad := tr.failures(); len(bad) > 0 {
			t.Errorf("%s: %d of %d requests failed: %v", name, len(bad), len(bad)+len(tr.servedRequestIDs), bad[0])
		}
		if pid := c.workerNode(name).requireSingleProcess(testbed.WorkerTitle + name); pid != workers[name] {
			t.Errorf("%s: its worker was restarted", name)
		}
	}
	flood.stop()
	for _, n := range c.nodes {
		if log, err := os.ReadFile(n.LogPath); err != nil || strings.Contains(string(log), "this node lost its lease") {
			t.Errorf("%s has lost its lease: %v", n.ID, err)
		}
	}
}
