package systemtest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
)

var (
	peer    = flag.String("peer", "", "peer: shell command that serves the model \"mock\" of $UPSTREAM on 127.0.0.1:$PORT")
	peerKey = flag.String("peer-key", "", "peer: the key that it wants")
)

// TestPeer prints CPU time per request and memory of another gateway, Bulkhead and the bare proxy,
// measured in turn on the same core and mock.
func TestPeer(t *testing.T) {
	b, err := newBench(begin(t), "peer")
	check(t, err)
	defer b.close()
	if *peer == "" {
		t.Skip("-peer names no command: see docs/why.md")
	}
	b.at = newLayout()
	b.preamble()
	check(t, b.startPeers())
	n, err := newNode(b.bin, filepath.Join(b.dir, "data"))
	check(t, err)
	n.at = b.at.gateway
	check(t, n.serve())
	defer n.stop()
	key, err := n.tenant("bench", b.mockURL+"/v1", everything)
	check(t, err)
	_, err = n.cli(prices, "apply", "-f", "-")
	check(t, err)

	port, err := freePort()
	check(t, err)
	cmd := b.at.gateway.command("sh", "-c", "exec "+*peer)
	cmd.Env, cmd.Stderr = append(os.Environ(), "PORT="+port, "UPSTREAM="+b.mockURL+"/v1"), os.Stderr
	check(t, cmd.Start())
	b.children = append(b.children, cmd)
	check(t, dialable("127.0.0.1:"+port))
	b.inTurn(t, [][]string{
		{"-name", "proxy", "-url", b.proxyURL + chatPath, "-pid", b.proxyPID},
		{"-name", "bulkhead", "-url", n.url(), "-key", key, "-pid", n.pid()},
		{"-name", "peer", "-url", "http://127.0.0.1:" + port + chatPath, "-key", *peerKey, "-pid", strconv.Itoa(cmd.Process.Pid)},
	})
}

// inTurn puts the closed loads of costs on each of sides, the generator's arguments for a gateway,
// and prints medians as ratios to the first. A round before those that count warms up.
func (b *bench) inTurn(t *testing.T, sides [][]string) {
	cpu := func(r result) float64 { return r.CPU }
	for _, c := range costs[:2] {
		results := make([][]result, len(sides))
		for range 1 + costRounds {
			for i, side := range sides {
				r, err := b.load(b.at.client, slices.Concat(side, c.args, []string{"-d", "3s"})...)
				if err != nil || len(r.Errors) > 0 {
					t.Fatal(r.Name, err, r.Errors)
				}
				results[i] = append(results[i], r)
			}
		}
		for _, rs := range results {
			us := median(rs[1:], cpu)
			fmt.Printf("%-24s %-9s %7.0f us %7.1f x %5d MiB\n", c.name, rs[0].Name, us, us/median(results[0][1:], cpu), rs[costRounds].RSS>>10)
		}
	}
}
