package egress

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// forwardProxy runs a proxy that accepts one user and tunnels every request to the address to. It
// returns the proxy's address and sends each request's method and host to requests.
func forwardProxy(t *testing.T, to string, requests chan<- string) string {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	t.Cleanup(func() { l.Close(); <-done })
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			in := bufio.NewReader(conn)
			r, err := http.ReadRequest(in)
			if err != nil {
				conn.Close()
				continue
			}
			requests <- r.Method + " " + r.Host
			if r.Header.Get("Proxy-Authorization") != "Basic YnVsa2hlYWQ6cHc=" { // bulkhead:pw
				io.WriteString(conn, "HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
				conn.Close()
				continue
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				conn.Close()
				continue
			}
			// The provider's first bytes may follow immediately.
			io.WriteString(conn, "HTTP/1.1 200 Connection established\r\n\r\nhello")
			go func() { defer far.Close(); io.Copy(far, in) }()
		}
	}()
	return l.Addr().String()
}

// A provider uses the proxy that it names, or else the node's default unless Bypass matches its host.
func TestDialUsesConfiguredProxy(t *testing.T) {
	u := newUpstream(t)
	asked := make(chan string, 10)
	password := filepath.Join(t.TempDir(), "pw")
	if err := os.WriteFile(password, []byte("pw\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	corp := Proxy{Address: forwardProxy(t, u.target.address(), asked), User: "bulkhead", PasswordFile: password}
	wrong := corp
	wrong.User = "nobody"
	cfg := Config{
		Proxies: map[string]Proxy{"corp": corp, "wrong": wrong}, Proxy: "corp",
		Bypass: func(address string) bool { return strings.HasPrefix(address, "127.") },
	}
	outside := Target{Host: "api.provider.example", Port: 443}
	with := func(to Target, proxy string) Target { to.Proxy = proxy; return to }
	s := startBroker(t, cfg, nil, map[string]Target{
		"outside": outside, "inside": u.target, "direct": with(outside, Direct), "named": with(u.target, "corp"),
		"locked": with(outside, "wrong"), "lost": with(outside, "gone"), "metadata": {Host: "169.254.169.254", Port: 80},
	})
	for name, want := range map[string]string{"outside": "CONNECT api.provider.example:443", "named": "CONNECT " + u.target.address(), "inside": ""} {
		conn, err := s.client.Dial(t.Context(), name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if want != "" {
			if got := <-asked; got != want {
				t.Errorf("%s: %q, want %q", name, got, want)
			}
			first := make([]byte, 5)
			if _, err := io.ReadFull(conn, first); err != nil || string(first) != "hello" {
				t.Errorf("%s: the first bytes are %q, %v", name, first, err)
			}
		}
		io.WriteString(conn, "ping\n")
		far := <-u.accepted
		if line, err := bufio.NewReader(far).ReadString('\n'); err != nil || line != "ping\n" {
			t.Errorf("%s: the provider got %q, %v", name, line, err)
		}
		conn.Close()
		far.Close()
	}
	for name, detail := range map[string]string{"locked": "the proxy responded with status 407", "lost": "no proxy gone", "metadata": "reserved range"} {
		if _, err := s.client.Dial(t.Context(), name); err == nil || !strings.Contains(err.Error(), detail) {
			t.Errorf("%s: %v, want %q", name, err, detail)
		}
	}
}

// blackholeAddr returns an address that neither accepts nor refuses connections, because its
// listener's backlog is full.
func blackholeAddr(t *testing.T, port uint16) netip.Addr {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	at := &unix.SockaddrInet4{Port: int(port), Addr: [4]byte{127, 0, 0, 2}}
	if err := errors.Join(unix.Bind(fd, at), unix.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		filler, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(filler) })
		if err := unix.Connect(filler, at); err != nil && !errors.Is(err, unix.EINPROGRESS) {
			t.Fatal(err)
		}
	}
	return netip.AddrFrom4(at.Addr)
}

// The first address is unresponsive, refuses the connection, or is denied.
func TestDialFallsBackToNextAddress(t *testing.T) {
	u := newUpstream(t)
	cfg := Config{}.withDefaults()
	for _, first := range []netip.Addr{blackholeAddr(t, u.target.Port), netip.MustParseAddr("127.0.0.3"), netip.MustParseAddr("169.254.169.254")} {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		conn, err := cfg.dialFirstReachable(ctx, u.target, []netip.Addr{first, netip.MustParseAddr("127.0.0.1")})
		cancel()
		if err != nil {
			t.Fatalf("%s first: %v", first, err)
		}
		conn.Close()
		(<-u.accepted).Close()
	}
	if _, err := cfg.dialFirstReachable(t.Context(), u.target, []netip.Addr{netip.MustParseAddr("169.254.169.254")}); errorCode(err) != control.CodeDenied {
		t.Errorf("metadata alone: %v", err)
	}
}
