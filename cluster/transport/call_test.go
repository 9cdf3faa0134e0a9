package transport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/memnet"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

func TestRemoteCallReturnsHandlersErrorToCaller(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	give := func(_ context.Context, _ string, in json.RawMessage) (any, error) {
		switch strings.Trim(string(in), `"`) {
		case "own":
			return nil, fmt.Errorf("wrapped: %w", &bulkhead.Error{
				Kind: bulkhead.RateLimited, Code: "slow_down", Message: "Slow down.", Param: "rate",
				RetryAfter: 1500 * time.Millisecond, Err: errors.New("secret detail"),
			})
		case "unknown outcome":
			return nil, noResponseError("c", errors.New("gone"))
		case "huge":
			return strings.Repeat("x", maxMessageBytes), nil
		}
		return nil, errors.New("plain")
	}
	a.HandleCall("give", give)
	b.HandleCall("give", give)
	for _, node := range []string{"b", "a"} { // a call to "a" is a call to the local handler
		call := func(in string) (*bulkhead.Error, error) {
			err := a.Call(t.Context(), node, "give", in, nil)
			return bulkhead.AsError(err), err
		}
		e, _ := call("own")
		if e.Kind != bulkhead.RateLimited || e.Code != "slow_down" || e.Message != "Slow down." || e.Param != "rate" ||
			e.RetryAfter != 1500*time.Millisecond || !strings.Contains(e.Err.Error(), "secret detail") {
			t.Errorf("%s: own: %+v", node, e)
		}
		if e, err := call("plain"); e.Kind != bulkhead.Internal || !strings.Contains(err.Error(), "plain") {
			t.Errorf("%s: plain: %+v", node, e)
		}
		if e, err := call("unknown outcome"); !errors.Is(err, ErrNoResponse) || e.Kind != bulkhead.Unavailable {
			t.Errorf("%s: unknown outcome: %v", node, err)
		}
		if !testing.Short() || node == "b" { // encoding the oversized response is slow
			if e, _ := call("huge"); e.Code != "message_too_large" {
				t.Errorf("%s: huge: %v", node, e)
			}
		}
		err := a.Call(t.Context(), node, "nonesuch", nil, nil)
		if bulkhead.AsError(err).Code != "method_unknown" || errors.Is(err, ErrNoResponse) {
			t.Errorf("%s: no such method: %v", node, err)
		}
	}
}

func TestCallEnforcesMessageSizeLimit(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	tc.startNode("b")

	err := a.Call(t.Context(), "b", "echo", strings.Repeat("x", maxMessageBytes), nil)
	if bulkhead.AsError(err).Code != "message_too_large" {
		t.Errorf("oversized input: %v", err)
	}

	size := maxMessageBytes - len(`""`)
	if testing.Short() {
		size = 1 << 20
	}
	input := strings.Repeat("x", size)
	var output string
	if err := a.Call(t.Context(), "b", "echo", input, &output); err != nil || output != input {
		t.Errorf("input of %d bytes: got %d bytes, %v", size, len(output), err)
	}
}

func TestErrorKindNamesRoundTrip(t *testing.T) {
	for k := bulkhead.Internal; k <= bulkhead.UpgradeRequired; k++ {
		if name := kindName(k); parseKind(name) != k {
			t.Errorf("kind %d becomes %q becomes %d", k, name, parseKind(name))
		}
	}
	if parseKind("of a newer build") != bulkhead.Internal {
		t.Error("an unknown kind must be Internal")
	}
}

func TestDeadlineAndCancellationReachTheHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, memnet.New())
		a, b := tc.startNode("a"), tc.startNode("b")
		left, ended := make(chan time.Duration, 1), make(chan struct{})
		b.HandleCall("wait", func(ctx context.Context, _ string, _ json.RawMessage) (any, error) {
			d, ok := ctx.Deadline()
			if ok {
				left <- time.Until(d)
			}
			<-ctx.Done()
			ended <- struct{}{}
			return nil, ctx.Err()
		})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		err := a.Call(ctx, "b", "wait", nil, nil)
		cancel()
		<-ended
		if !errors.Is(err, ErrNoResponse) && bulkhead.AsError(err).Kind != bulkhead.Internal {
			t.Errorf("deadline: %v", err)
		}
		if d := <-left; d != 30*time.Second {
			t.Errorf("the handler had %v", d)
		}
		ctx, cancel = context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- a.Call(ctx, "b", "wait", nil, nil) }()
		synctest.Wait()
		cancel()
		if err := <-result; !errors.Is(err, ErrNoResponse) || !errors.Is(err, context.Canceled) {
			t.Errorf("canceled: %v", err)
		}
		<-ended
	})
}

func TestCallFailsWhenConnectionCloses(t *testing.T) {
	tc := newTestCluster(t, nil)
	a, b := tc.startNode("a"), tc.startNode("b")
	begun := make(chan struct{})
	b.HandleCall("wait", func(ctx context.Context, _ string, _ json.RawMessage) (any, error) {
		close(begun)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	go func() {
		<-begun
		b.Disconnect("a")
	}()
	if err := a.Call(t.Context(), "b", "wait", nil, nil); !errors.Is(err, ErrNoResponse) {
		t.Fatalf("got %v", err)
	}
}

func TestCallToUnreachableNodeIsRetryable(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	l := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	tc.update(func() { tc.addrs["b"] = l.Addr().String() })
	_ = l.Close()
	for _, node := range []string{"b", "stranger"} {
		err := a.Call(t.Context(), node, "echo", nil, nil)
		e := bulkhead.AsError(err)
		if e.Kind != bulkhead.Unavailable || e.Code != "node_unreachable" || e.RetryAfter <= 0 || errors.Is(err, ErrNoResponse) {
			t.Errorf("%s: %v", node, err)
		}
	}
}

// A call that is sent before the partition is detected has an unknown outcome.
func TestCallDuringUndetectedPartitionReturnsErrNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		tc := newTestCluster(t, n)
		a := tc.startNode("a")
		tc.startNode("b")
		mustPing(t, a, "b")
		n.Partition("a", "b", true)
		err := ping(t, a, "b")
		if !errors.Is(err, ErrNoResponse) || errors.Is(err, ErrUnreachable) {
			t.Fatalf("got %v", err)
		}
		n.Partition("a", "b", false)
		mustPing(t, a, "b")
	})
}

func TestCallReachesRestartedNode(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	for range 3 {
		_, stop := tc.start(tc.config("b"))
		testbed.Eventually(t, "b to respond", func() bool { return ping(t, a, "b") == nil })
		mustPing(t, a, "b")
		stop()
	}
}

func TestCloseCancelsHandlersAndRejectsCalls(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	b, stop := tc.start(tc.config("b"))
	begun, ended := make(chan struct{}), make(chan struct{})
	b.HandleCall("hold", func(ctx context.Context, _ string, _ json.RawMessage) (any, error) {
		close(begun)
		<-ctx.Done()
		close(ended)
		return nil, ctx.Err()
	})
	go func() { _ = a.Call(t.Context(), "b", "hold", nil, nil) }()
	<-begun
	stop()
	select {
	case <-ended:
	default:
		t.Error("Run returned before the handler")
	}
	if err := ping(t, b, "a"); !errors.Is(err, ErrUnreachable) {
		t.Errorf("call after Close: %v", err)
	}
	if err := b.Close(); err != nil {
		t.Errorf("second close: %v", err)
	}
}

// When nodes reconnect, many calls start at the same time on a connection that does not exist yet.
func TestConcurrentCallsSucceed(t *testing.T) {
	tc := newTestCluster(t, nil)
	a := tc.startNode("a")
	tc.startNode("b")
	var all sync.WaitGroup
	for range 200 {
		all.Go(func() {
			if err := ping(t, a, "b"); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

func TestCallDuringShutdownSucceedsOnlyIfItsHandlerRan(t *testing.T) {
	rounds := 20
	if testing.Short() {
		rounds = 3
	}
	for range rounds {
		tc := newTestCluster(t, nil)
		a := tc.startNode("a")
		b, stop := tc.start(tc.config("b"))
		var handled, acknowledged atomic.Int64
		b.HandleCall("put", func(context.Context, string, json.RawMessage) (any, error) {
			handled.Add(1)
			return nil, nil
		})
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for a.Call(t.Context(), "b", "put", "x", nil) == nil {
					acknowledged.Add(1)
				}
			})
		}
		testbed.Eventually(t, "50 calls to be handled", func() bool { return handled.Load() >= 50 })
		stop()
		callers.Wait()
		if acknowledged.Load() > handled.Load() {
			t.Fatalf("%d calls are acknowledged, %d were carried out", acknowledged.Load(), handled.Load())
		}
	}
}
