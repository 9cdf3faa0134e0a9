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

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

var errTestLeaseLost = errors.New("lease lost")

// expiringLease is a Lease that the test can end, directly or after a number of checks.
type expiringLease struct {
	lost       atomic.Bool
	checksLeft atomic.Int64 // number of checks until the lease is lost; 0 means unlimited
}

func (l *expiringLease) Check() error {
	if l.checksLeft.Load() > 0 && l.checksLeft.Add(-1) == 0 {
		l.lost.Store(true)
	}
	if l.lost.Load() {
		return errTestLeaseLost
	}
	return nil
}

// leaseLosingDialer is a Dialer that makes the node's lease (its permission to serve requests) expire while it
// connects.
type leaseLosingDialer struct {
	*fixedAddressDialer
	lease *expiringLease
}

func (d leaseLosingDialer) Dial(ctx context.Context, name string) (net.Conn, error) {
	d.lease.lost.Store(true)
	return d.fixedAddressDialer.Dial(ctx, name)
}

func TestNothingIsSentIfNodeLeaseExpiresJustBeforeWriting(t *testing.T) {
	var served atomic.Int64
	d := startProvider(t, func(w http.ResponseWriter, r *http.Request) { served.Add(1); io.WriteString(w, "ok") })
	l := &expiringLease{}
	pool := New(leaseLosingDialer{d, l}, l, nil)
	defer pool.Close()
	if _, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest())); !errors.Is(err, errTestLeaseLost) || !IsNotSent(err) || served.Load() != 0 {
		t.Fatalf("lost while dialing: %v, %d served", err, served.Load())
	}
	if dials := d.dials.Load(); dials != 1 {
		t.Errorf("%d dials", dials)
	}
	if _, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest())); !errors.Is(err, errTestLeaseLost) || !IsNotSent(err) || d.dials.Load() != 1 {
		t.Errorf("lost before: %v, %d dials", err, d.dials.Load())
	}

	held := &expiringLease{}
	kept := New(d, held, nil)
	defer kept.Close()
	resp, err := kept.Send(t.Context(), requestTo(testProvider(), testRequest()))
	if err != nil {
		t.Fatal(err)
	}
	readBody(t, resp)
	held.checksLeft.Store(2) // the check in Send passes, and the check on the reused connection fails
	if _, err := kept.Send(t.Context(), requestTo(testProvider(), testRequest())); !errors.Is(err, errTestLeaseLost) || !IsNotSent(err) || served.Load() != 1 {
		t.Errorf("lost on a kept connection: %v, %d served", err, served.Load())
	}
}

func TestRequestIsReportedAsNotSentIfNodeLeaseExpiresDuringUpload(t *testing.T) {
	d := startProvider(t, func(w http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })
	l := &expiringLease{}
	// The lease stays valid for the checks in Send and before the headers, but expires during the body.
	l.checksLeft.Store(3)
	pool := New(d, l, nil)
	defer pool.Close()
	r := &provider.Request{Path: "/x", Body: bytes.Repeat([]byte("x"), 1<<20)}
	if _, err := pool.Send(t.Context(), requestTo(testProvider(), r)); !errors.Is(err, errTestLeaseLost) || !IsNotSent(err) {
		t.Errorf("%v, not sent %v", err, IsNotSent(err))
	}
}

func TestFailedWriteIsReportedAsRootCauseOfClosedConnectionButNotOfEOF(t *testing.T) {
	lost, cut := &expiringLease{}, &writeFailingConn{}
	lost.lost.Store(true)
	cut.wroteOnce.Store(true)
	for _, conn := range []*leasedConn{{lease: lost}, {lease: validLease{}, Conn: cut}} {
		last := newRequestConn(conn)
		_, want := conn.Write([]byte("x"))
		if got := last.rootCause(&net.OpError{Op: "read", Err: net.ErrClosed}); !errors.Is(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		if got := last.rootCause(io.EOF); !errors.Is(got, io.EOF) {
			t.Errorf("the provider has closed: %v", got)
		}
	}
}
