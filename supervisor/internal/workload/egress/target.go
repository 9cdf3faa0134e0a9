package egress

import (
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
)

// Target is the destination that a tenant's configuration allows for one provider.
type Target struct {
	Host         string // host name or IP address; empty if the provider cannot be dialed
	Port         uint16
	Proxy        string // name of the proxy to use, or Direct; empty uses the node's default
	AllowPrivate bool   // loopback and private addresses are allowed
	Hosted       bool   // the provider is a model server on this node; see Config.Hosted
	Plugin       bool   // the provider's adapter runs as a plugin process
	Adapter      string // name of the plugin
	Digest       string // SHA-256 (hex) of the plugin binary
}

// ParseTarget extracts the host and port from a provider's base URL. An empty URL yields a target
// that cannot be dialed. A scheme other than http or https, user information and an invalid host
// are errors.
func ParseTarget(baseURL string) (Target, error) {
	if baseURL == "" {
		return Target{}, nil
	}
	u, err := url.Parse(baseURL)
	if err != nil {
		return Target{}, fmt.Errorf("base URL: %w", err)
	}
	port := map[string]uint16{"http": 80, "https": 443}[u.Scheme]
	if port == 0 {
		return Target{}, fmt.Errorf("base URL: scheme %q is neither http nor https", u.Scheme)
	}
	if u.User != nil {
		return Target{}, fmt.Errorf("base URL: has user information")
	}
	if text := u.Port(); text != "" {
		n, err := strconv.ParseUint(text, 10, 16)
		if err != nil || n == 0 {
			return Target{}, fmt.Errorf("base URL: port %q", text)
		}
		port = uint16(n)
	}
	host := u.Hostname()
	if host == "" || strings.ContainsAny(host, "%/\\ ") {
		return Target{}, fmt.Errorf("base URL: host %q", host)
	}
	return Target{Host: host, Port: port}, nil
}

func (t Target) address() string {
	return net.JoinHostPort(t.Host, strconv.Itoa(int(t.Port)))
}
