package egress

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Direct is the proxy name that selects a direct connection.
const Direct = "direct"

// Proxy is a forward proxy that supports CONNECT (RFC 9110, section 9.3.6). The tunnel carries TLS
// between the worker and the provider.
type Proxy struct {
	Address      string // host:port
	User         string // user name for Basic authentication; empty disables it
	PasswordFile string
}

// maxProxyResponseBytes is the maximum size of a proxy's response headers in bytes.
const maxProxyResponseBytes = 16 << 10

// proxyOf returns the proxy for a target, nil if it is reached directly.
func (c *Config) proxyOf(t Target) (*Proxy, error) {
	name := cmp.Or(t.Proxy, c.Proxy)
	if name == "" || name == Direct {
		return nil, nil
	}
	if t.Proxy == "" && c.Bypass != nil && c.Bypass(t.address()) {
		return nil, nil
	}
	p, ok := c.Proxies[name]
	if !ok {
		return nil, newDialError("this node's configuration has no proxy " + name)
	}
	return &p, nil
}

// newDialError returns a broker error with a fixed detail for the operator. The underlying error is
// omitted, because it can contain internal addresses.
func newDialError(detail string) error {
	return &control.BrokerError{Op: control.OpDial, Code: control.CodeFailed, Detail: detail}
}

// dialViaProxy connects to a target through p. The proxy resolves host names, so the address
// policy applies only if the target is an IP address.
func (c *Config) dialViaProxy(ctx context.Context, p *Proxy, t Target) (*net.TCPConn, error) {
	if a, err := netip.ParseAddr(t.Host); err == nil {
		if err := c.addressPolicy(t).check(a); err != nil {
			return nil, err
		}
	}
	d := net.Dialer{Resolver: c.Resolver, LocalAddr: c.localAddr(), ControlContext: setUserTimeout}
	conn, err := d.DialContext(ctx, "tcp", p.Address)
	if err != nil {
		return nil, newDialError("the proxy cannot be reached")
	}
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	err = p.connect(conn, t.address())
	if !stop() && err == nil {
		err = newDialError("the proxy did not respond in time")
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

// connect asks the proxy at the other end of conn for a tunnel to address. It reads the response
// one byte at a time, because everything after it belongs to the worker.
func (p *Proxy) connect(conn net.Conn, address string) error {
	request := "CONNECT " + address + " HTTP/1.1\r\nHost: " + address + "\r\n"
	if p.User != "" {
		password, err := os.ReadFile(p.PasswordFile)
		if err != nil {
			return newDialError("the proxy's password cannot be read")
		}
		pair := p.User + ":" + strings.TrimRight(string(password), "\r\n")
		request += "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(pair)) + "\r\n"
	}
	if _, err := conn.Write([]byte(request + "\r\n")); err != nil {
		return newDialError("the proxy closed the connection")
	}

	raw := make([]byte, 0, 256)
	var one [1]byte
	for !bytes.HasSuffix(raw, []byte("\r\n\r\n")) {
		if _, err := conn.Read(one[:]); err != nil {
			return newDialError("the proxy did not respond")
		}
		if len(raw) == maxProxyResponseBytes {
			return newDialError("the proxy's response is too large")
		}
		raw = append(raw, one[0])
	}
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(raw)), &http.Request{Method: http.MethodConnect})
	if err != nil {
		return newDialError("the proxy's response is not HTTP")
	}
	if resp.StatusCode/100 != 2 {
		return newDialError(fmt.Sprintf("the proxy responded with status %d", resp.StatusCode))
	}
	return nil
}
