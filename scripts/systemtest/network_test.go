package systemtest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// hosts are several hosts on this machine: network namespaces, joined by a bridge
// in another one without uplink, so that nothing can leave and the machine's own
// network is not touched. Single packets are not delayed or lost (that wants netem):
// the network cuts, drops one way, resets and unplugs. Clients, admins and the
// upstream are on the last host.
var hosts = []string{"n0", "n1", "n2", clientHost}

const (
	clientHost = "c"
	bridgeHost = "bh-sw"
)

// addrOf is a host's address. It is a private one: the range that is set aside for
// tests is refused as an upstream's by the programs, whatever their configuration says.
func addrOf(host string) string { return fmt.Sprintf("10.77.77.%d", 10+slices.Index(hosts, host)) }

// link is the bridge's end of a host's cable.
func link(host string) string { return "v-" + host }

// makeHosts makes the hosts and the bridge.
func makeHosts() error {
	steps := [][]string{
		{"netns", "add", bridgeHost},
		{"-n", bridgeHost, "link", "set", "lo", "up"},
		{"-n", bridgeHost, "link", "add", "br0", "type", "bridge", "stp_state", "0", "forward_delay", "0"},
		{"-n", bridgeHost, "link", "set", "br0", "up"},
	}
	for _, h := range hosts {
		steps = append(steps,
			[]string{"netns", "add", h},
			[]string{"-n", h, "link", "set", "lo", "up"},
			[]string{"link", "add", link(h), "netns", bridgeHost, "type", "veth", "peer", "name", "eth0", "netns", h},
			[]string{"-n", bridgeHost, "link", "set", link(h), "master", "br0", "up"},
			[]string{"-n", h, "addr", "add", addrOf(h) + "/24", "dev", "eth0"},
			[]string{"-n", h, "link", "set", "eth0", "up"},
		)
	}
	for _, s := range steps {
		if err := run("ip", s...); err != nil {
			return err
		}
	}
	return nil
}

// filter puts rules in force on a host in place of all others.
func filter(host string, in, out []string) error {
	cmd := spot{Host: host}.command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(`flush ruleset
table inet rig {
  chain in { type filter hook input priority 0; policy accept;
    %s
  }
  chain out { type filter hook output priority 0; policy accept;
    %s
  }
}
`, strings.Join(in, "\n    "), strings.Join(out, "\n    ")))
	if b, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("filter on %s: %w: %s", host, err, b)
	}
	return nil
}

// rules gives packets from (saddr) or to (daddr) hosts a verdict.
func rules(side, verdict string, hosts []string) (out []string) {
	for _, h := range hosts {
		out = append(out, fmt.Sprintf("ip %s %s %s", side, addrOf(h), verdict))
	}
	return out
}

// deafen makes a host hear nothing from others: a one-way partition.
func deafen(host string, others ...string) error {
	return filter(host, rules("saddr", "drop", others), nil)
}

// partition separates a host from others, both ways.
func partition(host string, others ...string) error {
	return filter(host, rules("saddr", "drop", others), rules("daddr", "drop", others))
}

// isolate separates a host from all others.
func isolate(host string) error {
	return filter(host, []string{`iifname "eth0" drop`}, []string{`oifname "eth0" drop`})
}

// reset answers every packet between a host and others with a TCP reset:
// connections break at once instead of falling silent.
func reset(host string, others ...string) error {
	const verdict = "tcp flags & rst == 0 reject with tcp reset"
	for _, o := range others {
		if err := filter(o, rules("saddr", verdict, []string{host}), nil); err != nil {
			return err
		}
	}
	return filter(host, rules("saddr", verdict, others), nil)
}

// unplug takes out a host's cable: the carrier is lost.
func unplug(host string) error { return run("ip", "-n", bridgeHost, "link", "set", link(host), "down") }

// heal undoes every fault of every host.
func heal() error {
	for _, h := range hosts {
		if err := errors.Join(filter(h, nil, nil), run("ip", "-n", bridgeHost, "link", "set", link(h), "up")); err != nil {
			return err
		}
	}
	return nil
}

// run runs a tool.
func run(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}

// echo listens at args[0] and returns what it hears.
func echo(args []string) error {
	l, err := net.Listen("tcp", args[0])
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go io.Copy(c, c)
	}
}

// What a host hears of another's echo.
const heard, broken, silent = 0, 3, 4

// say ends with what came back from the echo at args[0].
func say(args []string) error {
	c, err := net.DialTimeout("tcp", args[0], time.Second)
	if err == nil {
		c.SetDeadline(time.Now().Add(time.Second))
		c.Write([]byte("x"))
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	switch {
	case err == nil:
		os.Exit(heard)
	case strings.Contains(err.Error(), "refused") || strings.Contains(err.Error(), "reset"):
		os.Exit(broken)
	}
	os.Exit(silent)
	return nil
}

func needHosts(t *testing.T) {
	t.Helper()
	if why := noHosts(); why != "" {
		t.Skip("hosts cannot be made here: ", why)
	}
}

func TestFaultsOfTheNetwork(t *testing.T) {
	if needHosts(t); !inside(t, clientHost) {
		return
	}
	for _, h := range hosts {
		server := spot{Host: h}.command(self, "echo", addrOf(h)+":7")
		check(t, server.Start())
		defer func() { server.Process.Kill(); server.Wait() }()
	}
	reach := func(from, to string) int {
		err := spot{Host: from}.command(self, "say", addrOf(to)+":7").Run()
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			return exit.ExitCode()
		}
		return heard
	}
	for range 100 { // until the servers listen
		if reach("c", "n0") == 0 && reach("c", "n1") == 0 && reach("n0", "c") == 0 {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	for _, f := range []struct {
		name           string
		make           func() error
		ab, ba, ca, cb int
	}{
		{"none", func() error { return nil }, heard, heard, heard, heard},
		{"partition", func() error { return partition("n0", "n1") }, silent, silent, heard, heard},
		{"deaf", func() error { return deafen("n0", "n1") }, silent, silent, heard, heard},
		{"isolate", func() error { return isolate("n0") }, silent, silent, silent, heard},
		{"unplug", func() error { return unplug("n0") }, silent, silent, silent, heard},
		{"reset", func() error { return reset("n0", "n1") }, broken, broken, heard, heard},
	} {
		check(t, f.make())
		for _, link := range []struct {
			from, to string
			want     int
		}{{"n0", "n1", f.ab}, {"n1", "n0", f.ba}, {"c", "n0", f.ca}, {"c", "n1", f.cb}} {
			if got := reach(link.from, link.to); got != link.want {
				t.Errorf("%s: %s to %s: %d, want %d", f.name, link.from, link.to, got, link.want)
			}
		}
		check(t, heal())
		if got := reach("n1", "n0"); got != heard {
			t.Errorf("%s: still there after healing: %d", f.name, got)
		}
	}
}

func TestClocksAhead(t *testing.T) {
	if needHosts(t); !inside(t, clientHost) {
		return
	}
	uptime := func(ahead time.Duration) string {
		out, err := spot{Host: "n0", Ahead: ahead}.command("cat", "/proc/uptime").CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		whole, _, _ := strings.Cut(string(out), ".")
		return whole
	}
	here, there := uptime(0), uptime(1000*time.Hour)
	if len(there) <= len(here) && there < here {
		t.Errorf("up for %s s, with a clock that is ahead %s s", here, there)
	}
}

// TestNothingIsLeftBehind: the first process dies without cleaning up.
func TestNothingIsLeftBehind(t *testing.T) {
	needHosts(t)
	if os.Getenv(confined) != "" {
		check(t, spot{Host: "n0"}.command("sleep", "1000").Start())
		os.Exit(7)
	}
	before, _ := os.ReadDir(netnsDir)
	if err := confine(t.Name(), clientHost); err == nil {
		t.Fatal("the inside did not end as told")
	}
	after, _ := os.ReadDir(netnsDir)
	if len(after) != len(before) {
		t.Errorf("network namespaces are left: %v", after)
	}
	mine, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, f := range mine {
		if b, _ := os.ReadFile(f); string(b) == "sleep\x001000\x00" {
			t.Errorf("%s is left running", f)
		}
	}
}
