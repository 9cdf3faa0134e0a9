package transport

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/memnet"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Port must provide the methods that package cluster requires of its Raft stream layer.
var _ interface {
	net.Listener
	DialNode(id string, timeout time.Duration) (net.Conn, error)
} = (*Port)(nil)

func TestRaftListenerDialsAcceptsAndCanBeReopened(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	ra, rb := a.Raft(), b.Raft()
	if ra.Addr().String() != "a" {
		t.Errorf("addr %v", ra.Addr())
	}
	out := must[net.Conn](t)(ra.DialNode("b", testTimeout))
	in := must[net.Conn](t)(rb.Accept())
	if _, err := out.Write([]byte("vote")); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 4)
	if _, err := io.ReadFull(in, buf); err != nil || string(buf) != "vote" {
		t.Fatalf("read %q, %v", buf, err)
	}
	_ = out.Close()
	if _, err := in.Read(buf); err == nil {
		t.Error("the other end is still open")
	}
	_ = in.Close()

	// A reopened Raft node gets a new Port.
	_ = rb.Close()
	if _, err := rb.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept after close: %v", err)
	}
	again := b.Raft()
	out = must[net.Conn](t)(ra.DialNode("b", testTimeout))
	in = must[net.Conn](t)(again.Accept())
	_, _ = out.Close(), in.Close()
	if n := countConns(a, "b") + countConns(b, "a"); n != 0 {
		t.Errorf("%d connections are still tracked", n)
	}
}

// Stale connections, such as those left over from a partition, are evicted oldest first.
func TestRaftConnectionsOfAPeerAreBounded(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	ra, rb := a.Raft(), b.Raft()
	var all []net.Conn
	for range maxRaftConns + 1 {
		all = append(all, must[net.Conn](t)(rb.DialNode("a", testTimeout)), must[net.Conn](t)(ra.Accept()))
	}
	if n := countConns(a, "b"); n != maxRaftConns {
		t.Errorf("%d connections are open", n)
	}
	if _, err := all[0].Read(make([]byte, 1)); err == nil {
		t.Error("the oldest connection is still open")
	}
	for _, c := range all {
		_ = c.Close()
	}
	testbed.Eventually(t, "all connections to close", func() bool { return countConns(a, "b")+countConns(b, "a") == 0 })
}

// A node whose Raft is not running closes incoming Raft connections.
func TestIncomingRaftConnectionIsClosedIfRaftIsNotRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, memnet.New())
		tc.startNode("a")
		conn := must[net.Conn](t)(tc.startNode("b").Raft().DialNode("a", testTimeout))
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("read data from a connection that was never accepted")
		}
		_ = conn.Close()
	})
}

func TestRaftDialTimesOutDuringPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		tc := newTestCluster(t, n)
		tc.startNode("a")
		b := tc.startNode("b")
		n.Partition("a", "b", true)
		at := time.Now()
		if _, err := b.Raft().DialNode("a", 500*time.Millisecond); !errors.Is(err, ErrUnreachable) {
			t.Errorf("got %v", err)
		}
		if d := time.Since(at); d != 500*time.Millisecond {
			t.Errorf("after %v", d)
		}
		synctest.Wait()
	})
}
