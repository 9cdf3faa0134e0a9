package gateway

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"
)

var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}

// TestForwardedFor: of the addresses in the header the last one that is no balancer's counts, and
// none counts unless a balancer sends it.
func TestForwardedFor(t *testing.T) {
	t.Parallel()
	hops := append([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, loopback...)
	for lines, want := range map[string]string{
		"192.0.2.7":                       "192.0.2.7",
		"203.0.113.9, 192.0.2.7":          "192.0.2.7", // the first is the client's own word
		"192.0.2.7, 10.1.2.3":             "192.0.2.7",
		"203.0.113.9|192.0.2.7|10.1.2.3":  "192.0.2.7", // several lines are one list
		"192.0.2.7:4711":                  "192.0.2.7",
		"[2001:db8::7]:4711, 10.1.2.3:80": "2001:db8::7",
		"::ffff:192.0.2.7":                "192.0.2.7",
		"192.0.2.7, unknown":              "127.0.0.1", // who cannot be told apart is the balancer
		"":                                "127.0.0.1",
		"10.1.2.3":                        "10.1.2.3",
	} {
		g := &Gateway{cfg: Config{TrustedProxies: hops, UseForwardedFor: true}}
		if got := g.clientAddr(netip.MustParseAddr("127.0.0.1"), strings.Split(lines, "|")); got.String() != want {
			t.Errorf("%q: %s, want %s", lines, got, want)
		}
		if got := g.clientAddr(netip.MustParseAddr("192.0.2.1"), strings.Split(lines, "|")); got.String() != "192.0.2.1" {
			t.Errorf("%q from a stranger: %s", lines, got)
		}
	}
}

// TestClientBehindBalancer: keys that are bound to an address, and what the worker is told, follow
// the client, in both ways that a balancer can name it.
func TestClientBehindBalancer(t *testing.T) {
	t.Parallel()
	for _, forwarded := range []bool{false, true} {
		r := newRig(t, func(c *Config) { c.TrustedProxies, c.UseForwardedFor = loopback, forwarded })
		r.fleet.start("acme", echo)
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
			if res, body := w.answer(); res.StatusCode != status || status == 200 && !strings.Contains(body, "X-Bulkhead-Client: "+client) {
				t.Errorf("forwarded %t, from %s: %d %s", forwarded, client, res.StatusCode, body)
			}
		}
	}
}

// TestCrowdBehindBalancer: a client that holds all connections that an address may have shuts out
// nobody else who comes through the same balancer.
func TestCrowdBehindBalancer(t *testing.T) {
	t.Parallel()
	for _, forwarded := range []bool{false, true} {
		r := newRig(t, func(c *Config) { c.TrustedProxies, c.UseForwardedFor, c.ListenerLimits.PerIP = loopback, forwarded, 4 })
		r.fleet.start("acme", echo)
		open := func(client string) *wire {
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
		if res, body := w.answer(); res.StatusCode != 200 {
			t.Errorf("forwarded %t: %d %s", forwarded, res.StatusCode, body)
		}
	}
}

// TestProxyLineIsRequired: a client cannot reach a node past the balancer's word, and cannot
// speak it itself from another address.
func TestProxyLineIsRequired(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.TrustedProxies = loopback })
	w := r.dial(t)
	w.send(get("/v1/models", "x-api-key: "+acmeKey))
	w.ends()
	r = newRig(t, nil)
	w = r.dial(t)
	w.send("PROXY TCP4 192.0.2.7 192.0.2.1 4711 443\r\n" + get("/v1/models", "x-api-key: "+acmeKey))
	if res, _ := w.answer(); res.StatusCode != 400 {
		t.Errorf("a stranger's PROXY line: %d", res.StatusCode)
	}
}

// TestHealthChecks: what balancers ask, in the words that they ask it, needs no key and counts as no
// failure.
func TestHealthChecks(t *testing.T) {
	t.Parallel()
	well := true
	refused := new(refusals)
	r := newRig(t, func(c *Config) {
		c.Available, c.OnAuthFailure, c.ListenerLimits.FailuresPerMin = func() bool { return well }, refused.add, 1
	})
	for _, well = range []bool{true, false} {
		for request, ready := range map[string]bool{
			"GET /healthz HTTP/1.1\r\nHost: h\r\n\r\n": false, "GET /healthz HTTP/1.0\r\n\r\n": false, "HEAD /readyz HTTP/1.1\r\nHost: h\r\n\r\n": true,
			"GET /readyz HTTP/1.0\r\n\r\n": true, "OPTIONS / HTTP/1.0\r\n\r\n": true,
		} {
			want := 200
			if ready && !well {
				want = 503
			}
			w := r.dial(t)
			w.send(request)
			line, err := w.r.ReadString('\n')
			if err != nil && err != io.EOF || !strings.Contains(line, fmt.Sprintf(" %d ", want)) {
				t.Errorf("%q: %q, %v, want %d", request, line, err, want)
			}
		}
	}
	if n := len(refused.take()); n != 0 {
		t.Errorf("%d checks count as wrong keys", n)
	}
}

// TestClosing: clients of a node that is about to end, and those whose request names two keys, are told
// not to use their connection again.
func TestClosing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		well, closed bool
		headers      string
	}{
		{true, false, "x-api-key: " + acmeKey}, {false, true, "x-api-key: " + acmeKey},
		{true, true, "Authorization: Bearer " + acmeKey + "\r\nAuthorization: Bearer " + acmeKey},
	} {
		r := newRig(t, func(cfg *Config) { cfg.Available = func() bool { return c.well } })
		r.fleet.start("acme", echo)
		w := r.dial(t)
		w.send(get("/v1/models", c.headers))
		if res, body := w.answer(); res.Close != c.closed {
			t.Errorf("%+v: close %t, %d %s", c, res.Close, res.StatusCode, body)
		}
	}
}

func tcpAddr(ip string) *net.TCPAddr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 4711} }
