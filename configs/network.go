package configs

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// Egress configures outbound connections to providers.
type Egress struct {
	Proxies map[string]Proxy `yaml:"proxies"` // forward proxies by name
	// name of the proxy for providers that do not specify a proxy; default: connect directly
	Proxy   string         `yaml:"proxy"`
	NoProxy []string       `yaml:"no_proxy"` // hosts, .domains and networks that bypass the default proxy
	Allow   []netip.Prefix `yaml:"allow"`    // reserved networks that providers may be in, such as 100.64.0.0/10
	Source  netip.Addr     `yaml:"source"`   // source address of outbound connections; default: chosen by the operating system
}

// Proxy is a forward proxy. It must allow CONNECT to the ports of the providers.
type Proxy struct {
	URL          string `yaml:"url"`           // http://host:port
	User         string `yaml:"user"`          // user name for basic authentication
	PasswordFile string `yaml:"password_file"` // file with the password; read again for each connection
}

// The values of Balancer.Client.
const (
	ProxyProtocol = "proxy-protocol"  // PROXY protocol version 1 or 2 (send-proxy in HAProxy)
	ForwardedFor  = "x-forwarded-for" // the X-Forwarded-For header of each request
)

// Balancer configures the trusted load balancers that may report client addresses on the inference port.
type Balancer struct {
	Addresses []netip.Prefix `yaml:"addresses"` // networks of the load balancers; client addresses from other peers are ignored
	Client    string         `yaml:"client"`    // how the client address is reported: proxy-protocol or x-forwarded-for
}

func (v *validator) checkNetwork(s Server) {
	for name, p := range s.Egress.Proxies {
		v.checkName("egress.proxies", name)
		u, err := url.Parse(p.URL)
		if err != nil || u.Scheme != "http" || u.Hostname() == "" || u.Port() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
			v.add("egress.proxies."+name+".url", "must be http://host:port; put credentials in user and password_file")
		}
		if strings.Contains(p.User, ":") || (p.User == "") != (p.PasswordFile == "") {
			v.add("egress.proxies."+name, "must have both user (without a colon) and password_file, or neither")
		}
	}
	if _, ok := s.Egress.Proxies[s.Egress.Proxy]; s.Egress.Proxy != "" && !ok {
		v.add("egress.proxy", fmt.Sprintf("%.40q is not defined in egress.proxies", s.Egress.Proxy))
	}

	b := s.Balancer
	unused := len(b.Addresses) == 0 && b.Client == ""
	complete := len(b.Addresses) > 0 && (b.Client == ProxyProtocol || b.Client == ForwardedFor)
	if !unused && !complete {
		v.add("balancer", "must have addresses, and client: "+ProxyProtocol+" or "+ForwardedFor)
	}
}

// IsHTTPURL reports whether s is an http or https URL with a host.
func IsHTTPURL(s string) bool {
	u, err := url.Parse(s)
	return err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}

func (v *validator) checkTelemetry(t Telemetry) {
	if t.Endpoint != "" && !IsHTTPURL(t.Endpoint) {
		v.add("telemetry.endpoint", "must be a URL such as http://collector:4318")
	}
	v.checkInt("telemetry.trace_one_in", t.TraceOneIn, 0, 1_000_000)
	v.checkInt("telemetry.tenants", t.Tenants, 0, 100_000)
	v.checkDuration("telemetry.interval", t.Interval, time.Second, time.Hour)
}
