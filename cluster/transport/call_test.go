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
)

func TestErrorsCrossTheWire(t *testing.T) {
	w := newWorld(t, nil)
	a, b := w.node("a"), w.node("b")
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
	for _, node := range []string{"b", "a"} { // a: its own handler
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
		if e, _ := call("huge"); e.Code != "message_too_large" {
			t.Errorf("%s: huge: %v", node, e)
		}
		if err := a.Call(t.Context(), node, "nonesuch", nil, nil); bulkhead.AsError(err).Code != "method_unknown" || errors.Is(err, ErrNoResponse) {
			t.Errorf("%s: no such method: %v", node, err)
		}
	}
	err := a.Call(t.Context(), "b", "echo", strings.Repeat("x", maxMessageBytes), nil)
	if bulkhead.AsError(err).Code != "message_too_large" {
		t.Errorf("huge input: %v", err)
	}
	var out string
	big := strings.Repeat("x", maxMessageBytes-2)
	if err := a.Call(t.Context(), "b", "echo", big, &out); err != nil || out != big {
		t.Errorf("largest input: %d bytes, %v", len(out), err)
	}
}

func TestEveryKindCrossesByName(t *testing.T) {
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
		w := newWorld(t, memnet.New())
		a, b := w.node("a"), w.node("b")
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
			t.Errorf("cancelled: %v", err)
		}
		<-ended
	})
}

func TestCallEndsWithTheConnection(t *testing.T) {
	w := newWorld(t, nil)
	a, b := w.node("a"), w.node("b")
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

func TestUnreachable(t *testing.T) {
	w := newWorld(t, nil)
	a := w.node("a")
	l := must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	w.set(func() { w.addrs["b"] = l.Addr().String() })
	_ = l.Close()
	for _, node := range []string{"b", "stranger"} {
		err := a.Call(t.Context(), node, "echo", nil, nil)
		e := bulkhead.AsError(err)
		if e.Kind != bulkhead.Unavailable || e.Code != "node_unreachable" || e.RetryAfter <= 0 || errors.Is(err, ErrNoResponse) {
			t.Errorf("%s: %v", node, err)
		}
	}
}

// A call that was sent before the cut was noticed has no known outcome.
func TestCallOverAFreshCutHasNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		w := newWorld(t, n)
		a := w.node("a")
		w.node("b")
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

// A caller whose connection died with the peer's host, and the peer's next run.
func TestRestartedNodeIsCalled(t *testing.T) {
	w := newWorld(t, nil)
	a := w.node("a")
	for range 3 {
		_, stop := w.start(w.config("b"))
		eventually(t, "b answers", func() bool { return ping(t, a, "b") == nil })
		mustPing(t, a, "b")
		stop()
	}
}

func TestCloseEndsHandlersAndRefusesWork(t *testing.T) {
	w := newWorld(t, nil)
	a := w.node("a")
	b, stop := w.start(w.config("b"))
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

// Nodes that find each other again have many things to say at once.
func TestManyCallsAtOnce(t *testing.T) {
	w := newWorld(t, nil)
	a := w.node("a")
	w.node("b")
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

// A node that is closing acknowledges nothing that it did not do.
func TestClosingNodeDoesWhatItSays(t *testing.T) {
	for range 20 {
		w := newWorld(t, nil)
		a := w.node("a")
		b, stop := w.start(w.config("b"))
		var done, told atomic.Int64
		b.HandleCall("put", func(context.Context, string, json.RawMessage) (any, error) { done.Add(1); return nil, nil })
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for a.Call(t.Context(), "b", "put", "x", nil) == nil {
					told.Add(1)
				}
			})
		}
		for done.Load() < 50 {
			time.Sleep(time.Millisecond)
		}
		stop()
		callers.Wait()
		if told.Load() > done.Load() {
			t.Fatalf("%d calls are acknowledged, %d were carried out", told.Load(), done.Load())
		}
	}
}
