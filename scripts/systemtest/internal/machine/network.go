package machine

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// NodeHosts are the simulated hosts for cluster nodes.
var NodeHosts = []string{"n0", "n1", "n2"}

// ClientHost is the simulated host for clients, administrators and the provider.
const ClientHost = "c"

var allHosts = append(slices.Clone(NodeHosts), ClientHost)

// bridgeNamespace holds the bridge between the hosts. It has no uplink, so no packet can leave,
// and the machine's own network is untouched.
const bridgeNamespace = "bh-sw"

// HostIP returns the IP address of a simulated host. It is a private address, because Bulkhead
// always rejects providers in the ranges that are reserved for testing.
func HostIP(host string) string { return fmt.Sprintf("10.77.77.%d", 10+slices.Index(allHosts, host)) }

// bridgePort returns the name of the bridge's end of a host's veth pair.
func bridgePort(host string) string { return "v-" + host }

// createHosts creates the bridge and all hosts.
func createHosts() error {
	commands := [][]string{
		{"netns", "add", bridgeNamespace},
		{"-n", bridgeNamespace, "link", "set", "lo", "up"},
		{"-n", bridgeNamespace, "link", "add", "br0", "type", "bridge", "stp_state", "0", "forward_delay", "0"},
		{"-n", bridgeNamespace, "link", "set", "br0", "up"},
	}
	for _, host := range allHosts {
		commands = append(commands,
			[]string{"netns", "add", host},
			[]string{"-n", host, "link", "set", "lo", "up"},
			[]string{"link", "add", bridgePort(host), "netns", bridgeNamespace, "type", "veth", "peer", "name", "eth0", "netns", host},
			[]string{"-n", bridgeNamespace, "link", "set", bridgePort(host), "master", "br0", "up"},
			[]string{"-n", host, "addr", "add", HostIP(host) + "/24", "dev", "eth0"},
			[]string{"-n", host, "link", "set", "eth0", "up"},
		)
	}

	for _, args := range commands {
		if err := runTool("ip", args...); err != nil {
			return err
		}
	}
	return nil
}

// setFirewall replaces all nftables rules of a host.
func setFirewall(host string, inputRules, outputRules []string) error {
	cmd := Placement{Host: host}.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(`flush ruleset
table inet faults {
  chain in { type filter hook input priority 0; policy accept;
    %s
  }
  chain out { type filter hook output priority 0; policy accept;
    %s
  }
}
`, strings.Join(inputRules, "\n    "), strings.Join(outputRules, "\n    ")))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("set firewall rules on %s: %w: %s", host, err, out)
	}
	return nil
}

// firewallRulesForHosts returns one rule per host that applies action to packets whose field ("saddr" or
// "daddr") is that host's address.
func firewallRulesForHosts(field, action string, hosts []string) []string {
	var rules []string
	for _, host := range hosts {
		rules = append(rules, fmt.Sprintf("ip %s %s %s", field, HostIP(host), action))
	}
	return rules
}

// DropInbound drops the packets that host receives from peers, which is a one-way partition.
func DropInbound(host string, peers ...string) error {
	return setFirewall(host, firewallRulesForHosts("saddr", "drop", peers), nil)
}

// Partition drops the packets between host and peers in both directions.
func Partition(host string, peers ...string) error {
	return setFirewall(host, firewallRulesForHosts("saddr", "drop", peers), firewallRulesForHosts("daddr", "drop", peers))
}

// Isolate drops all packets to and from host, including those of clients.
func Isolate(host string) error {
	return setFirewall(host, []string{`iifname "eth0" drop`}, []string{`oifname "eth0" drop`})
}

// ResetConnections rejects every packet between host and peers with a TCP reset, so connections
// fail at once instead of timing out.
func ResetConnections(host string, peers ...string) error {
	const action = "tcp flags & rst == 0 reject with tcp reset"
	for _, peer := range peers {
		if err := setFirewall(peer, firewallRulesForHosts("saddr", action, []string{host}), nil); err != nil {
			return err
		}
	}
	return setFirewall(host, firewallRulesForHosts("saddr", action, peers), nil)
}

// Unplug takes the link of host down, so that its interface loses the carrier.
func Unplug(host string) error { return setLink(host, "down") }

// HealNetwork removes all network faults from all hosts.
func HealNetwork() error {
	for _, host := range allHosts {
		if err := errors.Join(setFirewall(host, nil, nil), setLink(host, "up")); err != nil {
			return err
		}
	}
	return nil
}

func setLink(host, state string) error {
	return runTool("ip", "-n", bridgeNamespace, "link", "set", bridgePort(host), state)
}
