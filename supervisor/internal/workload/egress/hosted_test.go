package egress

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// A connection to a model server is a unix socket, but is limited and revoked like any other.
func TestHostedModelConnectionsAreLimitedAndRevoked(t *testing.T) {
	l, err := net.Listen("unix", t.TempDir()+"/m.sock")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	hosted := func(_ context.Context, model string) (*os.File, error) {
		if model != "tiny" {
			cause := &control.BrokerError{Code: control.CodeFailed, Detail: "inside"}
			return nil, bulkhead.NewError(bulkhead.CodeModelStarting, "It starts.").WithCause(cause)
		}
		conn, err := net.Dial("unix", l.Addr().String())
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		return conn.(*net.UnixConn).File()
	}
	s := startBroker(t, Config{MaxOpen: 2, Hosted: hosted}, nil, map[string]Target{"tiny": {Hosted: true}, "slow": {Hosted: true}})
	open := func() (conn, far net.Conn) {
		t.Helper()
		conn, err := s.client.Dial(t.Context(), "tiny")
		if err != nil {
			t.Fatal(err)
		}
		if far, err = l.Accept(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close(); far.Close() })
		return conn, far
	}

	first, far := open()
	io.WriteString(first, "ping\n")
	if line, err := bufio.NewReader(far).ReadString('\n'); err != nil || line != "ping\n" {
		t.Fatalf("got %q, %v", line, err)
	}
	second, secondFar := open()
	_, err = s.client.Dial(t.Context(), "tiny")
	wantCode(t, err, control.CodeBusy)
	first.Close()
	wantClosed(t, "server, after the worker closed", far)
	third, thirdFar := open() // The first connection has ended, so the connection limit allows another.
	thirdFar.Close()
	wantClosed(t, "worker, after the server closed", third)

	_, err = s.client.Dial(t.Context(), "slow")
	var refused *control.BrokerError
	if !errors.As(err, &refused) || refused.ClientError() == nil {
		t.Fatalf("a model that is starting: %v", err)
	}
	if e := refused.ClientError(); e.Code != bulkhead.CodeModelStarting || e.Message != "It starts." {
		t.Errorf("a model that is starting: %v", err)
	}
	if _, err = s.client.Dial(t.Context(), "unknown"); !errors.As(err, &refused) || refused.ClientError() != nil {
		t.Errorf("the error for an unknown provider is shown to clients: %v", err)
	}

	s.SetTargets(nil)
	wantClosed(t, "worker, without the provider", second)
	wantClosed(t, "server, without the provider", secondFar)
}

func TestSlowModelServerStartDoesNotBlockConnectionsToOtherProviders(t *testing.T) {
	u := newUpstream(t)
	waiting := make(chan struct{}, 2*maxConcurrentRequests)
	s := startBroker(t, Config{DialBurst: 1000, MaxOpen: 1000, Hosted: func(ctx context.Context, _ string) (*os.File, error) {
		waiting <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}}, nil, map[string]Target{"slow": {Hosted: true}, "main": u.target})
	for range cap(waiting) {
		go s.client.Dial(t.Context(), "slow")
	}
	for range cap(waiting) {
		<-waiting
	}
	conn, err := s.client.Dial(t.Context(), "main")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	s.stop()
}
