package streams

import (
	"context"
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/memnet"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 60 * time.Second // limits operations that would otherwise hang

// runInVirtualTime runs f under synctest. Two garbage collections before and after empty yamux's
// sync.Pool of timers, because a timer must not be used outside the bubble that created it.
func runInVirtualTime(t *testing.T, f func(*testing.T)) {
	t.Helper()
	runtime.GC()
	runtime.GC()
	synctest.Test(t, f)
	runtime.GC()
	runtime.GC()
}

// start runs a node with an "echo" service. stop shuts down the node and its connections.
func start(t testing.TB, n *memnet.Net, node string) (m *Mux, stop func()) {
	port := n.Port(node)
	m = New(port, nil)
	m.HandleStream("echo", func(_ context.Context, _ string, c net.Conn) { _, _ = io.Copy(c, c) })
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		m.Run()
	}()
	stop = sync.OnceFunc(func() {
		_ = port.Close()
		<-ended
	})
	t.Cleanup(stop)
	return m, stop
}

// startPair starts the nodes "a" and "b" on one in-memory network.
func startPair(t testing.TB) (a, b *Mux, n *memnet.Net) {
	n = memnet.New()
	a, _ = start(t, n, "a")
	b, _ = start(t, n, "b")
	return a, b, n
}

func open(t testing.TB, m *Mux, node, service string) net.Conn {
	t.Helper()
	c, err := m.Open(t.Context(), node, service)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// ping sends a message to a node's echo service and reads the reply.
func ping(t testing.TB, m *Mux, node string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c, err := m.Open(ctx, node, "echo")
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	if _, err := c.Write([]byte("hello")); err != nil {
		return err
	}
	_, err = io.ReadFull(c, make([]byte, 5))
	return err
}

func mustPing(t testing.TB, m *Mux, node string) {
	t.Helper()
	if err := ping(t, m, node); err != nil {
		t.Fatalf("reach %s: %v", node, err)
	}
}
