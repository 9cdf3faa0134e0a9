package accounting

import (
	"net/netip"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
)

// clientNetworks tracks the networks from which each API key is used today. It is safe for concurrent use.
type clientNetworks struct {
	mu    sync.Mutex
	day   string
	byKey map[bulkhead.KeyID]map[netip.Prefix]bool
}

// Limits on the size of clientNetworks.
const (
	maxTrackedKeys    = 4096
	maxNetworksPerKey = 16
)

// record notes that key was used on day from the IP address client. A network is an IPv4 /16 or an IPv6
// /32, which roughly corresponds to one ISP or company. It ignores an invalid address.
func (n *clientNetworks) record(day string, key bulkhead.KeyID, client string) {
	addr, err := netip.ParseAddr(client)
	if err != nil || key == "" {
		return
	}
	bits := 16
	if addr.Is6() {
		bits = 32
	}
	network, _ := addr.Prefix(bits) // cannot fail, because bits is within the address length

	n.mu.Lock()
	defer n.mu.Unlock()
	if day > n.day {
		n.day, n.byKey = day, map[bulkhead.KeyID]map[netip.Prefix]bool{}
	}
	seen := n.byKey[key]
	if seen == nil && len(n.byKey) < maxTrackedKeys {
		seen = map[netip.Prefix]bool{}
		n.byKey[key] = seen
	}
	if day == n.day && seen != nil && len(seen) < maxNetworksPerKey {
		seen[network] = true
	}
}

// ClientNetworks returns the number of networks from which each API key was used today, for keys with more
// than one. The counts are not persisted across restarts of the worker.
func (a *Accountant) ClientNetworks() map[bulkhead.KeyID]int {
	a.clientNetworks.mu.Lock()
	defer a.clientNetworks.mu.Unlock()
	out := map[bulkhead.KeyID]int{}
	for key, networks := range a.clientNetworks.byKey {
		if len(networks) > 1 {
			out[key] = len(networks)
		}
	}
	return out
}
