package transport

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/memnet"
	"github.com/bulkhead-ai/bulkhead/cluster/streams"
)

// Calls such as lease renewals use their own connection, so a stalled connection that carries
// tenant traffic does not delay them.
func TestStalledStreamDoesNotDelayCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		tc := newTestCluster(t, n)
		a, b := tc.startNode("a"), tc.startNode("b")
		from, to := streams.New(a.Streams(), nil), streams.New(b.Streams(), nil)
		to.HandleStream("upload", func(_ context.Context, _ string, c net.Conn) {
			_, _ = c.Write([]byte("x"))
			_, _ = io.Copy(io.Discard, c)
		})
		go to.Run()
		c := must[net.Conn](t)(from.Open(t.Context(), "b", "upload"))
		defer c.Close()
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		n.Lose()
		if _, err := c.Write(make([]byte, 64<<10)); err != nil {
			t.Fatal(err)
		}
		at := time.Now()
		mustPing(t, a, "b")
		if d := time.Since(at); d > 0 {
			t.Errorf("a call took %v", d)
		}
	})
}
