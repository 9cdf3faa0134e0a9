package upstream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

var errLost = errors.New("lease lost")

// lapse is a lease that a test ends, or that ends after some looks.
type lapse struct {
	lost  atomic.Bool
	looks atomic.Int64 // until it is over; 0 = no end
}

func (l *lapse) Check() error {
	if l.looks.Load() > 0 && l.looks.Add(-1) == 0 {
		l.lost.Store(true)
	}
	if l.lost.Load() {
		return errLost
	}
	return nil
}

// slowDialer loses the lease while it dials.
type slowDialer struct {
	*dialer
	lease *lapse
}

func (d slowDialer) Dial(ctx context.Context, name string) (net.Conn, error) {
	d.lease.lost.Store(true)
	return d.dialer.Dial(ctx, name)
}

// TestLeaseIsLookedAtRightBeforeTheRequest: whatever took its time before.
func TestLeaseIsLookedAtRightBeforeTheRequest(t *testing.T) {
	var served atomic.Int64
	d := serve(t, func(w http.ResponseWriter, r *http.Request) { served.Add(1); io.WriteString(w, "ok") })
	l := &lapse{}
	pool := New(slowDialer{d, l}, l, nil)
	defer pool.Close()
	if _, err := pool.Send(t.Context(), main(), 0, bearer(), ask(), "1", time.Minute); !errors.Is(err, errLost) || !IsNotSent(err) || served.Load() != 0 {
		t.Fatalf("lost while dialling: %v, %d served", err, served.Load())
	}
	if dials := d.dials.Load(); dials != 1 {
		t.Errorf("%d dials", dials)
	}
	if _, err := pool.Send(t.Context(), main(), 0, bearer(), ask(), "2", time.Minute); !errors.Is(err, errLost) || !IsNotSent(err) || d.dials.Load() != 1 {
		t.Errorf("lost before: %v, %d dials", err, d.dials.Load())
	}

	held := &lapse{}
	kept := New(d, held, nil)
	defer kept.Close()
	resp, err := kept.Send(t.Context(), main(), 0, bearer(), ask(), "3", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	read(t, resp)
	held.looks.Store(2) // the one of Send passes, the one of the kept connection does not
	if _, err := kept.Send(t.Context(), main(), 0, bearer(), ask(), "4", time.Minute); !errors.Is(err, errLost) || !IsNotSent(err) || served.Load() != 1 {
		t.Errorf("lost on a kept connection: %v, %d served", err, served.Load())
	}
}

// TestLeaseLostInTheMiddle of a request: the rest stays here, so the provider cannot
// have processed it.
func TestLeaseLostInTheMiddle(t *testing.T) {
	d := serve(t, func(w http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })
	l := &lapse{}
	l.looks.Store(3) // Send, the head, and not all of the body
	pool := New(d, l, nil)
	defer pool.Close()
	r := &provider.Request{Path: "/x", Body: bytes.Repeat([]byte("x"), 1<<20)}
	if _, err := pool.Send(t.Context(), main(), 0, bearer(), r, "1", time.Minute); !errors.Is(err, errLost) || !IsNotSent(err) {
		t.Errorf("%v, not sent %v", err, IsNotSent(err))
	}
}

// TestFailedWriteIsTheCause of a connection that the transport closed, and of no other error.
func TestFailedWriteIsTheCause(t *testing.T) {
	lost, cut := &lapse{}, &brokenConn{}
	lost.lost.Store(true)
	cut.head.Store(true)
	for _, conn := range []*leased{{lease: lost}, {lease: alone{}, Conn: cut}} {
		last := begin(conn)
		_, want := conn.Write([]byte("x"))
		if got := last.cause(&net.OpError{Op: "read", Err: net.ErrClosed}); got != want {
			t.Errorf("%v, want %v", got, want)
		}
		if got := last.cause(io.EOF); got != io.EOF {
			t.Errorf("the provider has closed: %v", got)
		}
	}
}
