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
)

// However many streams are opened at once, a service has one connection to a
// node, and another service has its own.
func TestAServiceHasOneConnection(t *testing.T) {
	for range 20 {
		bubble(t, func(t *testing.T) {
			a, b, _ := pair(t)
			var wg sync.WaitGroup
			for range 4 {
				wg.Go(func() { mustPing(t, a, "b") })
				wg.Go(func() { mustPing(t, b, "a") })
			}
			wg.Wait()
			first := a.outbounds[[2]string{"b", "echo"}].session
			time.Sleep(time.Minute) // an idle session stays
			mustPing(t, a, "b")
			if a.outbounds[[2]string{"b", "echo"}].session != first {
				t.Error("the session did not stand")
			}
			b.HandleStream("other", func(context.Context, string, net.Conn) {})
			_ = open(t, a, "b", "other").Close()
			if a.outbounds[[2]string{"b", "other"}].session == first {
				t.Error("two services share a connection")
			}
		})
	}
}

func TestCutCableIsNoticedAndHealed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, n := pair(t)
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
			t.Fatalf("read over a cut: %v", err)
		}
		<-ended
		if d := time.Since(at); d > 5*time.Second {
			t.Fatalf("noticed after %v", d)
		}
		_ = c.Close()

		if _, err := a.Open(t.Context(), "b", "hold"); err == nil {
			t.Fatal("opened over a cut")
		}
		at = time.Now()
		if _, err := a.Open(t.Context(), "b", "hold"); err == nil || time.Since(at) > 0 {
			t.Fatalf("right after a failure: %v after %v", err, time.Since(at))
		}
		n.Partition("a", "b", false)
		at = time.Now()
		for ping(t, a, "b") != nil {
			time.Sleep(50 * time.Millisecond)
		}
		if d := time.Since(at); d > 3*time.Second {
			t.Fatalf("healed after %v", d)
		}
	})
}

// A node lost its power and is back before the other has noticed: it gets through
// at once, and the other one within the time of the watch.
func TestRestartedNodeIsFound(t *testing.T) {
	bubble(t, func(t *testing.T) {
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

// A dial that hangs is given up by those who wait, each at its own time.
func TestOpenEndsWithItsContext(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, _, n := pair(t)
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

func TestClosedPortEndsHandlers(t *testing.T) {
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
