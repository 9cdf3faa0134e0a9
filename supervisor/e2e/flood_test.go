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
)

// line lets some bytes a second through, whoever sends them, in turns.
type line struct {
	rate int

	mu   sync.Mutex
	free time.Time // when it has sent what it was given
}

func (l *line) pass(n int) {
	l.mu.Lock()
	now := time.Now()
	if l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(n) * time.Second / time.Duration(l.rate))
	wait := l.free.Sub(now)
	l.mu.Unlock()
	time.Sleep(wait)
}

func (l *line) carry(to, from net.Conn) {
	defer to.Close()
	for buf := make([]byte, 16<<10); ; {
		n, err := from.Read(buf)
		l.pass(n)
		if _, werr := to.Write(buf[:n]); err != nil || werr != nil {
			return
		}
	}
}

// behindLine puts a line of rate bytes a second each way between a node that has
// not started yet and those that dial it.
func (n *node) behindLine(rate int) {
	n.t.Helper()
	file := n.ConfigPath
	config, err := os.ReadFile(file)
	requireNoError(n.t, err)
	port := regexp.MustCompile(`name: e2e, listen: ("[^"]+")`).FindSubmatch(config)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(n.t, err)
	n.t.Cleanup(func() { l.Close() })
	// The line is in this process, which stalls while others have the processor.
	cluster := fmt.Sprintf("%s, advertise: %q, raft_multiplier: 5", port[0], l.Addr())
	writeFile(n.t, file, strings.Replace(string(config), string(port[0]), cluster, 1))
	in, out := &line{rate: rate}, &line{rate: rate}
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
			go in.carry(inside, outside)
			go out.carry(outside, inside)
		}
	}()
}

// TestFloodOfUploadsEndsNoLease: nodes have 100 Mbit/s between them. One tenant
// sends bodies of 1 MiB, as many at a time as it may, to its worker on another
// node. No node loses its lease and with it all workers, and no other tenant
// loses a request.
//
// It is not parallel: a machine that has no time for the calm tenants' nodes either
// would say nothing about the line.
func TestFloodOfUploadsEndsNoLease(t *testing.T) {
	longTest(t)
	f := newCluster(t, 3, "")
	for _, n := range f.nodes {
		n.behindLine(100_000_000 / 8)
	}
	f.start()
	first := f.nodes[0]
	red := first.createTenant("red", "{}", startUpstream(t))
	first.chat(200, red.Key, chatBody("x"))

	// Leases are renewed with the leader: it is at one end of the flood.
	s, err := first.CLI().ClusterStatus()
	requireNoError(t, err)
	door := f.nodes[0]
	for _, n := range f.nodes {
		if n.memberID() == s.Leader {
			door = n
		}
	}
	if owner := f.workerNode("red"); owner == door {
		door = f.others(owner)[0]
	}
	workers := map[string]int{}
	calm := map[string]*traffic{}
	for _, name := range []string{"blue", "green", "white"} {
		k := first.createTenant(name, "{}", startUpstream(t))
		first.chat(200, k.Key, chatBody("x"))
		workers[name] = f.workerNode(name).onlyProcess("bulkhead-worker tenant=" + name)
		calm[name] = startTraffic([]*node{door}, 1, k.Key, chatBody("x"))
	}
	flood := startTraffic([]*node{door}, 128, red.Key, chatBody(strings.Repeat("x", 1<<20)))
	eventually(t, "64 MiB are through, more than the line takes while a lease runs", func() error { return atLeast(flood, 64) })
	for name, tr := range calm {
		tr.stop()
		if bad := append(tr.unknown, tr.other...); len(bad) > 0 {
			t.Errorf("%s: %d of %d requests failed: %v", name, len(bad), len(bad)+len(tr.served), bad[0])
		}
		if pid := f.workerNode(name).onlyProcess("bulkhead-worker tenant=" + name); pid != workers[name] {
			t.Errorf("%s: its worker was ended", name)
		}
	}
	flood.stop()
	for _, n := range f.nodes {
		if log, err := os.ReadFile(n.LogPath); err != nil || strings.Contains(string(log), "this node has no lease any more") {
			t.Errorf("%s has lost its lease: %v", n.memberID(), err)
		}
	}
}
