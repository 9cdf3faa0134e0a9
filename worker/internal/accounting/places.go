package accounting

import (
	"net/netip"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
)

// places remembers from which networks each key is used on a day. It is safe for concurrent use.
type places struct {
	mu  sync.Mutex
	day string
	of  map[bulkhead.KeyID]map[netip.Prefix]bool
}

// The most keys, and networks of a key, that places remembers.
const (
	mostPlaced = 4096
	mostPlaces = 16
)

// note adds the network of a client: a /16 of IPv4 or a /32 of IPv6, which is about a provider or a
// company. client may be no address; then it does nothing.
func (p *places) note(day string, key bulkhead.KeyID, client string) {
	a, err := netip.ParseAddr(client)
	if err != nil || key == "" {
		return
	}
	bits := 16
	if a.Is6() {
		bits = 32
	}
	network, _ := a.Prefix(bits) // cannot fail: it fits
	p.mu.Lock()
	defer p.mu.Unlock()
	if day > p.day {
		p.day, p.of = day, map[bulkhead.KeyID]map[netip.Prefix]bool{}
	}
	seen := p.of[key]
	if seen == nil && len(p.of) < mostPlaced {
		seen = map[netip.Prefix]bool{}
		p.of[key] = seen
	}
	if day == p.day && seen != nil && len(seen) < mostPlaces {
		seen[network] = true
	}
}

// ClientNetworks returns from how many networks each key was used today, if from several. It forgets them
// when the worker ends.
func (b *Accountant) ClientNetworks() map[bulkhead.KeyID]int {
	b.places.mu.Lock()
	defer b.places.mu.Unlock()
	out := map[bulkhead.KeyID]int{}
	for key, networks := range b.places.of {
		if len(networks) > 1 {
			out[key] = len(networks)
		}
	}
	return out
}
