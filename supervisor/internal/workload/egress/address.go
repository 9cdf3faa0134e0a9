package egress

import (
	"fmt"
	"net"
	"net/netip"
)

// privateRanges are the ranges that a provider's allow_private setting permits. Link-local
// addresses are not included, because cloud metadata services use them.
var privateRanges = mustParsePrefixes("127.0.0.0/8", "::1/128", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7")

// reservedRanges are ranges from the IANA special-purpose registries in which no provider can be.
// The IPv6 ranges on the last line embed or translate to IPv4 addresses, including private ones.
var reservedRanges = mustParsePrefixes(
	"0.0.0.0/8", "100.64.0.0/10", "169.254.0.0/16", "192.0.0.0/24", "192.0.2.0/24", "192.88.99.0/24",
	"198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/4", "240.0.0.0/4",
	"fe80::/10", "fec0::/10", "ff00::/8", "100::/64", "2001:db8::/32", "3fff::/20", "5f00::/16",
	"::/96", "::ffff:0:0/96", "::ffff:0:0:0/96", "64:ff9b::/96", "64:ff9b:1::/48", "2001::/23", "2002::/16",
)

// DeniedError reports that connections to a resolved address are not allowed.
type DeniedError struct {
	Address netip.Addr
	Reason  string
}

func (e *DeniedError) Error() string { return fmt.Sprintf("address %s is %s", e.Address, e.Reason) }

// addressPolicy decides whether an IP address may be dialed. The zero value allows only public
// addresses.
type addressPolicy struct {
	allowPrivate bool
	allowlist    []netip.Prefix // Config.Allow: ranges that are allowed even if they are private or reserved
	denyOwnHost  bool           // also deny the addresses of this host
}

// check returns nil or a *DeniedError for the address of a connection attempt.
func (r addressPolicy) check(address netip.Addr) error {
	a := address.Unmap().WithZone("")
	switch {
	case !a.IsValid():
		return &DeniedError{address, "not a valid address"}
	case contains(r.allowlist, a):
		return nil
	case contains(privateRanges, a):
		if r.allowPrivate {
			return nil
		}
		return &DeniedError{a, "private and the provider has no allow_private"}
	case contains(reservedRanges, a):
		return &DeniedError{a, "in a reserved range"}
	case r.denyOwnHost && isHostAddress(a):
		return &DeniedError{a, "an address of this host"}
	}
	return nil
}

func contains(ranges []netip.Prefix, a netip.Addr) bool {
	for _, p := range ranges {
		if p.Contains(a) {
			return true
		}
	}
	return false
}

// isHostAddress reports whether a belongs to one of this host's interfaces. It queries the kernel
// on every call, because interfaces change. If the query fails, it returns true.
func isHostAddress(a netip.Addr) bool {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return true
	}
	for _, addr := range addrs {
		ip, ok := addr.(*net.IPNet)
		if !ok {
			continue
		}
		if own, ok := netip.AddrFromSlice(ip.IP); ok && own.Unmap() == a {
			return true
		}
	}
	return false
}

func mustParsePrefixes(texts ...string) []netip.Prefix {
	out := make([]netip.Prefix, len(texts))
	for i, s := range texts {
		out[i] = netip.MustParsePrefix(s)
	}
	return out
}
