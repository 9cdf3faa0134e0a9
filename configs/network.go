package configs

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// Egress is the way out to the providers.
type Egress struct {
	Proxies map[string]Proxy `yaml:"proxies"`  // forward proxies by name
	Proxy   string           `yaml:"proxy"`    // the one for providers that name none; "" = they are reached directly
	NoProxy []string         `yaml:"no_proxy"` // hosts, .domains and networks for which that one does not count
	Allow   []netip.Prefix   `yaml:"allow"`    // networks that providers may be in though they are reserved, such as 100.64.0.0/10
	Source  netip.Addr       `yaml:"source"`   // address that connections come from; not given: the host chooses
}

// Proxy is a forward proxy. It must allow CONNECT to the ports of the providers.
type Proxy struct {
	URL          string `yaml:"url"`           // http://host:port
	User         string `yaml:"user"`          // for basic authentication
	PasswordFile string `yaml:"password_file"` // read for each connection
}

// The ways in which a balancer names the client, for Balancer.Client.
const (
	ProxyProtocol = "proxy-protocol"  // a line before the first byte, version 1 or 2; also what HAProxy calls send-proxy
	ForwardedFor  = "x-forwarded-for" // a header of each request
)

// Balancer says who may speak for clients on the data port.
type Balancer struct {
	Addresses []netip.Prefix `yaml:"addresses"` // of the balancers; nobody else is believed
	Client    string         `yaml:"client"`    // proxy-protocol or x-forwarded-for
}

func (v *validation) network(s Server) {
	for name, p := range s.Egress.Proxies {
		v.name("egress.proxies", name)
		u, err := url.Parse(p.URL)
		if err != nil || u.Scheme != "http" || u.Hostname() == "" || u.Port() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
			v.add("egress.proxies."+name+".url", "want http://host:port; the user has a field of its own")
		}
		if strings.Contains(p.User, ":") || (p.User == "") != (p.PasswordFile == "") {
			v.add("egress.proxies."+name, "want both user, without a colon, and password_file, or none")
		}
	}
	if _, ok := s.Egress.Proxies[s.Egress.Proxy]; s.Egress.Proxy != "" && !ok {
		v.add("egress.proxy", fmt.Sprintf("%.40q is none of egress.proxies", s.Egress.Proxy))
	}
	if b := s.Balancer; (len(b.Addresses) > 0) != (b.Client != "") || b.Client != "" && b.Client != ProxyProtocol && b.Client != ForwardedFor {
		v.add("balancer", "want addresses, and client: "+ProxyProtocol+" or "+ForwardedFor)
	}
}

// IsHTTPURL reports whether s is an http or https URL with a host.
func IsHTTPURL(s string) bool {
	u, err := url.Parse(s)
	return err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}

func (v *validation) telemetry(t Telemetry) {
	if t.Endpoint != "" && !IsHTTPURL(t.Endpoint) {
		v.add("telemetry.endpoint", "want a URL such as http://collector:4318")
	}
	v.number("telemetry.trace_one_in", t.TraceOneIn, 0, 1_000_000)
	v.number("telemetry.tenants", t.Tenants, 0, 100_000)
	v.span("telemetry.interval", t.Interval, time.Second, time.Hour)
}
