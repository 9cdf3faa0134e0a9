package gateway

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"
)

var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}

// The client is the last address that is not a trusted proxy. The header is ignored unless a
// trusted proxy sends it.
func TestXForwardedForIsHonoredOnlyFromTrustedProxies(t *testing.T) {
	t.Parallel()
	hops := append([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, loopback...)
	for lines, want := range map[string]string{
		"192.0.2.7":                       "192.0.2.7",
		"203.0.113.9, 192.0.2.7":          "192.0.2.7", // The client wrote the first address itself.
		"192.0.2.7, 10.1.2.3":             "192.0.2.7",
		"203.0.113.9|192.0.2.7|10.1.2.3":  "192.0.2.7", // Several lines form one list.
		"192.0.2.7:4711":                  "192.0.2.7",
		"[2001:db8::7]:4711, 10.1.2.3:80": "2001:db8::7",
		"::ffff:192.0.2.7":                "192.0.2.7",
		"192.0.2.7, unknown":              "127.0.0.1", // An unparsable address falls back to the proxy's.
		"":                                "127.0.0.1",
		"10.1.2.3":                        "10.1.2.3",
	} {
		g := &Gateway{cfg: Config{TrustedProxies: hops, UseForwardedFor: true}}
		if got := g.clientAddr(netip.MustParseAddr("127.0.0.1"), strings.Split(lines, "|")); got.String() != want {
			t.Errorf("%q: %s, want %s", lines, got, want)
		}
		if got := g.clientAddr(netip.MustParseAddr("192.0.2.1"), strings.Split(lines, "|")); got.String() != "192.0.2.1" {
			t.Errorf("%q from an untrusted peer: %s", lines, got)
		}
	}
}

// Source restrictions and the address passed to the worker use the client's address, both with
// X-Forwarded-For and with the PROXY protocol.
func TestClientAddressIsUsedBehindProxy(t *testing.T) {
	t.Parallel()
	for _, forwarded := range []bool{false, true} {
		r := newTestGateway(t, func(c *Config) { c.TrustedProxies, c.UseForwardedFor = loopback, forwarded })
		r.workers.start("acme", echo)
		r.keys.add("bh_bound", Identity{Tenant: "acme", Key: "k_src", Sources: []netip.Prefix{netip.MustParsePrefix("192.0.2.7/32")}})
		for client, status := range map[string]int{"192.0.2.7": 200, "192.0.2.8": 403} {
			w, header := r.dial(t), ""
			if forwarded {
				header = "X-Forwarded-For: " + client + "\r\n"
			} else {
				h := proxyproto.HeaderProxyFromAddrs(2, tcpAddr(client), tcpAddr("192.0.2.1"))
				if _, err := h.WriteTo(w); err != nil {
					t.Fatal(err)
				}
			}
			w.send("GET /v1/models HTTP/1.1\r\nHost: h\r\n" + header + "x-api-key: bh_bound\r\n\r\n")
			res, body := w.readResponse()
			missingClient := status == 200 && !strings.Contains(body, "X-Bulkhead-Client: "+client)
			if res.StatusCode != status || missingClient {
				t.Errorf("forwarded %t, from %s: %d %s", forwarded, client, res.StatusCode, body)
			}
		}
	}
}

// A client at its per-address connection limit must not lock out others behind the same proxy.
func TestPerAddressLimitDoesNotApplyToProxy(t *testing.T) {
	t.Parallel()
	for _, forwarded := range []bool{false, true} {
		r := newTestGateway(t, func(c *Config) {
			c.TrustedProxies, c.UseForwardedFor = loopback, forwarded
			c.ListenerLimits.PerIP = 4
		})
		r.workers.start("acme", echo)
		open := func(client string) *clientConn {
			w := r.dial(t)
			if !forwarded {
				w.send(fmt.Sprintf("PROXY TCP4 %s 192.0.2.1 4711 443\r\n", client))
			}
			return w
		}
		for range 20 {
			open("192.0.2.66")
		}
		w := open("192.0.2.7")
		w.send(get("/v1/models", "x-api-key: "+acmeKey))
		if res, body := w.readResponse(); res.StatusCode != 200 {
			t.Errorf("forwarded %t: %d %s", forwarded, res.StatusCode, body)
		}
	}
}

func TestPROXYHeaderIsRequiredFromTrustedProxiesAndRejectedFromOthers(t *testing.T) {
	t.Parallel()
	r := newTestGateway(t, func(c *Config) { c.TrustedProxies = loopback })
	w := r.dial(t)
	w.send(get("/v1/models", "x-api-key: "+acmeKey))
	w.expectClosed()
	r = newTestGateway(t, nil)
	w = r.dial(t)
	w.send("PROXY TCP4 192.0.2.7 192.0.2.1 4711 443\r\n" + get("/v1/models", "x-api-key: "+acmeKey))
	if res, _ := w.readResponse(); res.StatusCode != 400 {
		t.Errorf("PROXY header from an untrusted peer: %d", res.StatusCode)
	}
}

// The requests are the default probes of common load balancers. They do not count as failed logins.
func TestHealthChecksNeedNoKey(t *testing.T) {
	t.Parallel()
	available := true
	refused := new(authFailures)
	r := newTestGateway(t, func(c *Config) {
		c.Available = func() bool { return available }
		c.OnAuthFailure = refused.add
		c.ListenerLimits.FailuresPerMin = 1
	})
	for _, available = range []bool{true, false} {
		for request, ready := range map[string]bool{
			"GET /healthz HTTP/1.1\r\nHost: h\r\n\r\n": false,
			"GET /healthz HTTP/1.0\r\n\r\n":            false,
			"HEAD /readyz HTTP/1.1\r\nHost: h\r\n\r\n": true,
			"GET /readyz HTTP/1.0\r\n\r\n":             true,
			"OPTIONS / HTTP/1.0\r\n\r\n":               true,
		} {
			want := 200
			if ready && !available {
				want = 503
			}
			w := r.dial(t)
			w.send(request)
			line, err := w.r.ReadString('\n')
			if err != nil || !strings.Contains(line, fmt.Sprintf(" %d ", want)) {
				t.Errorf("%q: %q, %v, want %d", request, line, err, want)
			}
		}
	}
	if n := len(refused.take()); n != 0 {
		t.Errorf("%d checks count as wrong keys", n)
	}
}

func TestConnectionClosesIfNodeIsUnavailableOrAuthHeaderIsRepeated(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		available, closed bool
		headers           string
	}{
		{true, false, "x-api-key: " + acmeKey}, {false, true, "x-api-key: " + acmeKey},
		{true, true, "Authorization: Bearer " + acmeKey + "\r\nAuthorization: Bearer " + acmeKey},
	} {
		r := newTestGateway(t, func(cfg *Config) { cfg.Available = func() bool { return c.available } })
		r.workers.start("acme", echo)
		w := r.dial(t)
		w.send(get("/v1/models", c.headers))
		if res, body := w.readResponse(); res.Close != c.closed {
			t.Errorf("%+v: close %t, %d %s", c, res.Close, res.StatusCode, body)
		}
	}
}

func tcpAddr(ip string) *net.TCPAddr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 4711} }
