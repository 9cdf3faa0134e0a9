package streams

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/memnet"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Concurrent streams of one service share one connection to a node. Each service has its own.
func TestEachServiceUsesOneConnectionPerNode(t *testing.T) {
	rounds := 20
	if testing.Short() {
		rounds = 3
	}
	for range rounds {
		runInVirtualTime(t, func(t *testing.T) {
			a, b, _ := startPair(t)
			var wg sync.WaitGroup
			for range 4 {
				wg.Go(func() { mustPing(t, a, "b") })
				wg.Go(func() { mustPing(t, b, "a") })
			}
			wg.Wait()
			first := a.outboundSessions[[2]string{"b", "echo"}].session
			time.Sleep(time.Minute) // an idle session stays open
			mustPing(t, a, "b")
			if a.outboundSessions[[2]string{"b", "echo"}].session != first {
				t.Error("the session was replaced")
			}
			b.HandleStream("other", func(context.Context, string, net.Conn) {})
			_ = open(t, a, "b", "other").Close()
			if a.outboundSessions[[2]string{"b", "other"}].session == first {
				t.Error("two services share a connection")
			}
		})
	}
}

func TestPartitionIsDetectedAndSessionReconnects(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		a, b, n := startPair(t)
		ended := make(chan struct{})
		b.HandleStream("hold", func(ctx context.Context, _ string, c net.Conn) {
			_, _ = c.Write([]byte("x"))
			<-ctx.Done()
			close(ended)
		})
		c := open(t, a, "b", "hold")
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		n.Partition("a", "b", true)
		at := time.Now()
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, ErrBroken) {
			t.Fatalf("read during a partition: %v", err)
		}
		<-ended
		if d := time.Since(at); d > 5*time.Second {
			t.Fatalf("noticed after %v", d)
		}
		_ = c.Close()

		if _, err := a.Open(t.Context(), "b", "hold"); err == nil {
			t.Fatal("opened a stream during a partition")
		}
		at = time.Now()
		if _, err := a.Open(t.Context(), "b", "hold"); err == nil || time.Since(at) > 0 {
			t.Fatalf("right after a failure: %v after %v", err, time.Since(at))
		}
		n.Partition("a", "b", false)
		at = time.Now()
		testbed.Eventually(t, "the nodes to reconnect", func() bool { return ping(t, a, "b") == nil })
		if d := time.Since(at); d > 3*time.Second {
			t.Fatalf("healed after %v", d)
		}
	})
}

// A node loses power and restarts before its peer has noticed. The restarted node reaches the
// peer immediately, and the peer reaches it within the keepalive timeout.
func TestSessionReconnectsToRestartedNode(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		n := memnet.New()
		a, _ := start(t, n, "a")
		_, stop := start(t, n, "b")
		mustPing(t, a, "b")
		n.Lose()
		stop()
		b, _ := start(t, n, "b")
		at := time.Now()
		mustPing(t, b, "a")
		if d := time.Since(at); d > 0 {
			t.Fatalf("its dial took %v", d)
		}
		mustPing(t, a, "b")
		if d := time.Since(at); d > 5*time.Second {
			t.Fatalf("found after %v", d)
		}
	})
}

// Open returns when its context ends, even though the shared dial continues.
func TestOpenHonorsContextDeadline(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		a, _, n := startPair(t)
		n.Partition("a", "b", true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		at := time.Now()
		if _, err := a.Open(ctx, "b", "echo"); !errors.Is(err, context.DeadlineExceeded) || time.Since(at) != time.Second {
			t.Errorf("%v after %v", err, time.Since(at))
		}
		n.Partition("a", "b", false)
		synctest.Wait()
		mustPing(t, a, "b")
	})
}

func TestClosingListenerAndConnectionsCancelsStreamHandlers(t *testing.T) {
	n := memnet.New()
	a, _ := start(t, n, "a")
	b, stop := start(t, n, "b")
	begun, ended := make(chan struct{}), make(chan struct{})
	b.HandleStream("hold", func(ctx context.Context, _ string, _ net.Conn) {
		close(begun)
		<-ctx.Done()
		close(ended)
	})
	c := open(t, a, "b", "hold")
	defer c.Close()
	<-begun
	stop()
	select {
	case <-ended:
	default:
		t.Error("Run returned before the handler")
	}
	if _, err := io.ReadAll(c); !errors.Is(err, ErrBroken) {
		t.Errorf("the stream ends in %v", err)
	}
}
