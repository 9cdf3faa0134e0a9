package egress

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/goleak"
	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout limits operations that could hang.
const testTimeout = 10 * time.Second

// upstream is a listener on loopback that queues the connections that it accepts.
type upstream struct {
	target   Target
	accepted chan net.Conn
}

func newUpstream(t *testing.T) upstream {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	u := upstream{
		Target{Host: "127.0.0.1", Port: uint16(l.Addr().(*net.TCPAddr).Port), AllowPrivate: true},
		make(chan net.Conn, 100),
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			u.accepted <- conn
		}
	}()
	t.Cleanup(func() {
		l.Close()
		<-ended
		close(u.accepted)
		for conn := range u.accepted {
			conn.Close()
		}
	})
	return u
}

// testBroker is a running egress broker, which opens connections for a worker, together with a real worker-side client.
type testBroker struct {
	*Tenant
	client      *control.Broker
	stop        func() // cancels Serve and waits for it to return
	serveResult chan error
}

func startBroker(t *testing.T, cfg Config, plugins Plugins, targets map[string]Target) *testBroker {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	ends := [2]*control.BrokerConn{}
	for i, fd := range fds {
		if ends[i], err = control.FileBrokerConn(os.NewFile(uintptr(fd), "broker")); err != nil {
			t.Fatal(err)
		}
	}
	s := &testBroker{Tenant: NewTenant(cfg), client: control.NewBroker(ends[1]), serveResult: make(chan error, 1)}
	s.SetTargets(targets)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.serveResult <- s.Serve(ctx, ends[0], plugins)
	}()
	s.stop = func() { cancel(); <-done }
	t.Cleanup(func() { s.stop(); s.client.Close() })
	return s
}

// wantCode fails the test unless err is a broker error with this code.
func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	var refused *control.BrokerError
	if !errors.As(err, &refused) || refused.Code != code {
		t.Fatalf("got %v, want code %s", err, code)
	}
}

// wantClosed fails the test unless conn is closed by the other side.
func wantClosed(t *testing.T, who string, conn net.Conn) {
	t.Helper()
	conn.SetReadDeadline(time.Now().Add(testTimeout))
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%s: connection is still open: %v", who, err)
	}
}

// dialThroughBroker starts a broker and dials one connection. It returns the worker's and the provider's end.
func dialThroughBroker(t *testing.T) (s *testBroker, conn, far net.Conn) {
	t.Helper()
	u := newUpstream(t)
	s = startBroker(t, Config{}, nil, map[string]Target{"main": u.target})
	conn, err := s.client.Dial(t.Context(), "main")
	if err != nil {
		t.Fatal(err)
	}
	far = <-u.accepted
	t.Cleanup(func() { far.Close() })
	return s, conn, far
}

func TestDialPassesConnectionToWorker(t *testing.T) {
	s, conn, far := dialThroughBroker(t)
	io.WriteString(conn, "ping\n")
	if line, err := bufio.NewReader(far).ReadString('\n'); err != nil || line != "ping\n" {
		t.Fatalf("got %q, %v", line, err)
	}
	io.WriteString(far, "pong\n")
	if line, err := bufio.NewReader(conn).ReadString('\n'); err != nil || line != "pong\n" {
		t.Fatalf("got %q, %v", line, err)
	}
	if st := s.Stats(); st.Dials != 1 || st.Open != 1 {
		t.Fatalf("stats %+v", st)
	}
	conn.Close()
	wantClosed(t, "provider, after the worker closed", far)
	far.Close()
	s.reapClosedConns()
	if st := s.Stats(); st.Open != 0 || st.Revoked != 0 {
		t.Fatalf("after the close: stats %+v", st)
	}
}

func TestUpstreamConnectionsCloseWhenProviderConfigurationChanges(t *testing.T) {
	u := newUpstream(t)
	s := startBroker(t, Config{}, nil, map[string]Target{"gone": u.target, "kept": u.target, "moved": u.target})
	conns, fars := map[string]net.Conn{}, map[string]net.Conn{}
	for _, name := range []string{"gone", "kept", "moved"} {
		conn, err := s.client.Dial(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns[name], fars[name] = conn, <-u.accepted
		defer fars[name].Close()
	}
	moved := u.target
	moved.AllowPrivate = false
	s.SetTargets(map[string]Target{"kept": u.target, "moved": moved})
	for _, name := range []string{"gone", "moved"} {
		wantClosed(t, name+", worker", conns[name])
		wantClosed(t, name+", provider", fars[name])
	}
	io.WriteString(conns["kept"], "x")
	if _, err := fars["kept"].Read(make([]byte, 1)); err != nil {
		t.Fatalf("the provider that stayed: %v", err)
	}
	if st := s.Stats(); st.Open != 1 || st.Revoked != 2 {
		t.Fatalf("stats %+v", st)
	}
	_, err := s.client.Dial(t.Context(), "gone")
	wantCode(t, err, control.CodeNotFound)
	_, err = s.client.Dial(t.Context(), "moved")
	wantCode(t, err, control.CodeDenied)
}

func TestConnectionsCloseWhenWorkerExits(t *testing.T) {
	u := newUpstream(t)
	s := startBroker(t, Config{}, nil, map[string]Target{"main": u.target})
	conn, err := s.client.Dial(t.Context(), "main")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() // Even a descriptor that outlives its worker is shut down.
	far := <-u.accepted
	defer far.Close()
	s.stop()
	wantClosed(t, "worker", conn)
	wantClosed(t, "provider", far)
	if err := <-s.serveResult; err != nil {
		t.Fatalf("Serve: %v", err)
	}
}

// Data that is still queued when the worker exits must not reach the provider, because the tenant
// may have failed over to another node.
func TestUnsentDataIsDiscardedWhenWorkerExits(t *testing.T) {
	s, conn, far := dialThroughBroker(t)
	var err error
	written, stuck := 0, make([]byte, 1<<20)
	for err == nil && written < 1<<30 { // Fill the buffers on both sides.
		conn.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
		var n int
		n, err = conn.Write(stuck)
		written += n
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%d bytes written, then %v", written, err)
	}
	s.stop()
	conn.Close()
	far.SetReadDeadline(time.Now().Add(testTimeout))
	got, err := io.Copy(io.Discard, far)
	if !errors.Is(err, unix.ECONNRESET) || got >= int64(written) {
		t.Errorf("the provider got %d of %d bytes, then %v; want a reset and less", got, written, err)
	}
}

func TestDialRejectsDeniedAndUnknownTargets(t *testing.T) {
	u := newUpstream(t)
	public := u.target
	public.AllowPrivate = false
	l, _ := net.Listen("tcp4", "127.0.0.1:0")
	closed := Target{Host: "127.0.0.1", Port: uint16(l.Addr().(*net.TCPAddr).Port), AllowPrivate: true}
	l.Close()
	s := startBroker(t, Config{}, nil, map[string]Target{
		"private":  public,
		"mapped":   {Host: "::ffff:127.0.0.1", Port: u.target.Port},
		"metadata": {Host: "169.254.169.254", Port: 80, AllowPrivate: true},
		"zero":     {Host: "0.0.0.0", Port: u.target.Port, AllowPrivate: true},
		"closed":   closed,
		"echo":     {},
	})
	for name, code := range map[string]string{
		"private": control.CodeDenied, "mapped": control.CodeDenied, "metadata": control.CodeDenied, "zero": control.CodeDenied,
		"closed": control.CodeRefused, "echo": control.CodeNotFound, "unknown": control.CodeNotFound, "": control.CodeNotFound,
	} {
		_, err := s.client.Dial(t.Context(), name)
		var refused *control.BrokerError
		if !errors.As(err, &refused) || refused.Code != code {
			t.Errorf("%q: got %v, want %s", name, err, code)
		}
	}
	if st := s.Stats(); st.Denied != 7 || st.Failed != 1 || st.Dials != 0 || len(u.accepted) != 0 {
		t.Errorf("stats %+v, %d accepted", st, len(u.accepted))
	}
}

// rebindingResolver returns a resolver whose name server responds to each A query with the next of
// addrs.
func rebindingResolver(t *testing.T, addrs ...string) *net.Resolver {
	var asked atomic.Int64
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe() // The resolver uses DNS over TCP on a stream connection.
		go func() {
			defer far.Close()
			var size [2]byte
			for {
				if _, err := io.ReadFull(far, size[:]); err != nil {
					return
				}
				query := make([]byte, int(size[0])<<8|int(size[1]))
				if _, err := io.ReadFull(far, query); err != nil {
					return
				}
				response := dnsResponse(query, func() netip.Addr {
					return netip.MustParseAddr(addrs[min(int(asked.Add(1)), len(addrs))-1])
				})
				far.Write(append([]byte{byte(len(response) >> 8), byte(len(response))}, response...))
			}
		}()
		return near, nil
	}}
}

func dnsResponse(query []byte, next func() netip.Addr) []byte {
	var m dnsmessage.Message
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil
	}
	req := m.Questions[0]
	m.Response, m.RecursionAvailable = true, true
	m.Additionals = nil
	if req.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: req.Name, Type: req.Type, Class: req.Class},
			Body:   &dnsmessage.AResource{A: next().As4()},
		}}
	}
	out, _ := m.Pack()
	return out
}

func TestDNSRebindingCannotBypassAddressPolicy(t *testing.T) {
	u := newUpstream(t)
	// The name resolves differently every time, and each result must be checked.
	s := startBroker(t, Config{Resolver: rebindingResolver(t, "127.0.0.1", "169.254.169.254", "10.0.0.1", "127.0.0.1")}, nil, map[string]Target{
		"friendly": {Host: "rebind.example", Port: u.target.Port, AllowPrivate: true},
		"public":   {Host: "rebind.example", Port: u.target.Port},
	})
	conn, err := s.client.Dial(t.Context(), "friendly")
	if err != nil {
		t.Fatalf("the name server of the test does not work: %v", err)
	}
	conn.Close()
	// These resolve to a metadata, a private and a loopback address.
	for _, name := range []string{"friendly", "public", "public"} {
		_, err := s.client.Dial(t.Context(), name)
		wantCode(t, err, control.CodeDenied)
	}
	if st := s.Stats(); st.Dials != 1 || st.Denied != 3 {
		t.Fatalf("stats %+v", st)
	}
}

func TestResolverFailureIsReportedAsDNSError(t *testing.T) {
	failing := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("no name server")
	}}
	s := startBroker(t, Config{Resolver: failing}, nil, map[string]Target{"main": {Host: "name.example", Port: 80}})
	_, err := s.client.Dial(t.Context(), "main")
	wantCode(t, err, control.CodeDNS)
	var refused *control.BrokerError
	// The detail must not reveal internal addresses.
	if !errors.As(err, &refused) || refused.Detail != "the name server did not respond" {
		t.Fatalf("the worker got %v", err)
	}
}

func TestSlowResolverIsReportedAsTimeout(t *testing.T) {
	slow := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	s := startBroker(t, Config{Resolver: slow, DialTimeout: 20 * time.Millisecond}, nil, map[string]Target{"main": {Host: "name.example", Port: 80}})
	_, err := s.client.Dial(t.Context(), "main")
	wantCode(t, err, control.CodeTimeout)
	if !strings.Contains(err.Error(), "the name server did not respond") {
		t.Fatalf("the error does not mention the name server: %v", err)
	}
}

func TestDialRateAndOpenConnectionsAreLimited(t *testing.T) {
	u := newUpstream(t)
	s := startBroker(t, Config{MaxOpen: 2, DialBurst: 6, DialRate: 1e-9}, nil, map[string]Target{"main": u.target})
	dial := func() net.Conn {
		t.Helper()
		conn, err := s.client.Dial(t.Context(), "main")
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	first, second := dial(), dial()
	defer second.Close()
	_, err := s.client.Dial(t.Context(), "main") // uses the third token of the dial rate limiter
	wantCode(t, err, control.CodeBusy)
	first.Close()
	third := dial() // One connection was closed, so the connection limit allows another.
	defer third.Close()
	third.Close()
	dial().Close()
	dial().Close() // uses the sixth token of the dial rate limiter
	_, err = s.client.Dial(t.Context(), "main")
	wantCode(t, err, control.CodeBusy)
	if st := s.Stats(); st.Busy != 2 {
		t.Fatalf("stats %+v", st)
	}
}

func TestPluginRequestsAreValidatedAndForwarded(t *testing.T) {
	p := &fakePlugins{}
	s := startBroker(t, Config{}, p, map[string]Target{"main": {Plugin: true}, "linked": {}})
	for name, env := range map[string][]string{
		"unknown": nil, "linked": nil,
		"main": {"LD_PRELOAD=/x"},
	} {
		if _, _, _, err := s.client.StartPlugin(t.Context(), name, env); err == nil {
			t.Errorf("started %s with %v", name, env)
		}
	}
	id, stdout, stderr, err := s.client.StartPlugin(t.Context(), "main", []string{"PLUGIN_PROTOCOL_VERSIONS=1"})
	if err != nil || id != 1 {
		t.Fatalf("got %d, %v", id, err)
	}
	stdout.Close()
	stderr.Close()
	for _, path := range []string{"", ".", "../x", "/x", "a/b", "x\x00"} {
		_, err := s.client.ConnectPlugin(t.Context(), id, path)
		wantCode(t, err, control.CodeDenied)
	}
	_, err = s.client.ConnectPlugin(t.Context(), 2, "plugin.sock")
	wantCode(t, err, control.CodeNotFound)
	conn, err := s.client.ConnectPlugin(t.Context(), id, "plugin.sock")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, err := io.ReadAll(conn); err != nil || string(got) != "plugin.sock" {
		t.Fatalf("got %q, %v", got, err)
	}
	if err := s.client.KillPlugin(t.Context(), id); err != nil || p.lastKilledID.Load() != id {
		t.Fatalf("killed %d, %v", p.lastKilledID.Load(), err)
	}
}

// fakePlugins simulates one plugin, whose sockets send their own names.
type fakePlugins struct{ lastKilledID atomic.Uint64 }

func (*fakePlugins) StartPlugin(context.Context, string, []string) (uint64, *os.File, *os.File, error) {
	out, w1, _ := os.Pipe()
	err, w2, _ := os.Pipe()
	w1.Close()
	w2.Close()
	return 1, out, err, nil
}

func (*fakePlugins) ConnectPlugin(_ context.Context, id uint64, name string) (*os.File, error) {
	if id != 1 {
		return nil, &control.BrokerError{Op: control.OpPluginConnect, Code: control.CodeNotFound}
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	unix.Write(fds[1], []byte(name))
	unix.Close(fds[1])
	return os.NewFile(uintptr(fds[0]), "plugin"), nil
}

func (p *fakePlugins) KillPlugin(id uint64) error { p.lastKilledID.Store(id); return nil }
