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

// Direct is the name that says that a provider is reached without a proxy.
const Direct = "direct"

// Proxy is a forward proxy that connects to a provider on request (CONNECT, RFC 9110, section
// 9.3.6). What flows then is TLS between worker and provider.
type Proxy struct {
	Address      string // host:port
	User         string // for Basic authentication; "" = none
	PasswordFile string
}

// maxProxyAnswer is the longest head of a proxy's answer in bytes.
const maxProxyAnswer = 16 << 10

// proxyOf returns the proxy for a target, nil if it is reached directly.
func (c *Config) proxyOf(t Target) (*Proxy, error) {
	name := cmp.Or(t.Proxy, c.Proxy)
	if name == "" || name == Direct || t.Proxy == "" && c.Bypass != nil && c.Bypass(t.address()) {
		return nil, nil
	}
	p, ok := c.Proxies[name]
	if !ok {
		return nil, failed("this node's configuration has no proxy " + name)
	}
	return &p, nil
}

// failed returns a refusal that the operator reads. The errors behind it name addresses of the inside.
func failed(detail string) error {
	return &control.BrokerError{Op: control.OpDial, Code: control.CodeFailed, Detail: detail}
}

// through connects to a target by way of p. The proxy resolves the name, so that the rules see a
// literal address only.
func (c *Config) through(ctx context.Context, p *Proxy, t Target) (*net.TCPConn, error) {
	if a, err := netip.ParseAddr(t.Host); err == nil {
		if err := c.rules(t).check(a); err != nil {
			return nil, err
		}
	}
	d := net.Dialer{Resolver: c.Resolver, LocalAddr: c.local(), ControlContext: giveUpUnheard}
	conn, err := d.DialContext(ctx, "tcp", p.Address)
	if err != nil {
		return nil, failed("the proxy cannot be reached")
	}
	stop := context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	err = p.connect(conn, t.address())
	if !stop() && err == nil {
		err = failed("the proxy answers too late")
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

// connect asks the proxy at the other end of conn for a connection to address. It reads the
// answer byte by byte, because what comes after it is the worker's.
func (p *Proxy) connect(conn net.Conn, address string) error {
	head := "CONNECT " + address + " HTTP/1.1\r\nHost: " + address + "\r\n"
	if p.User != "" {
		password, err := os.ReadFile(p.PasswordFile)
		if err != nil {
			return failed("the proxy's password cannot be read")
		}
		pair := p.User + ":" + strings.TrimRight(string(password), "\r\n")
		head += "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(pair)) + "\r\n"
	}
	if _, err := conn.Write([]byte(head + "\r\n")); err != nil {
		return failed("the proxy ends the connection")
	}
	answer := make([]byte, 0, 256)
	for one := make([]byte, 1); !bytes.HasSuffix(answer, []byte("\r\n\r\n")); answer = append(answer, one[0]) {
		if _, err := conn.Read(one); err != nil {
			return failed("the proxy does not answer")
		}
		if len(answer) == maxProxyAnswer {
			return failed("the proxy answers too much")
		}
	}
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(answer)), &http.Request{Method: http.MethodConnect})
	if err != nil {
		return failed("the proxy does not answer with HTTP")
	}
	if resp.StatusCode/100 != 2 {
		return failed(fmt.Sprintf("the proxy answers %d", resp.StatusCode))
	}
	return nil
}
