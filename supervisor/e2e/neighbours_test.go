package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// neighbours is a node with red and blue on an upstream each; blue has a
// stream open that does not end before the story says so.
type neighbours struct {
	*node
	red, blue     testbed.APIKey
	redUp, blueUp *testbed.Upstream
	slow          *stream // blue's
}

func startNeighbours(t *testing.T, n *node) *neighbours {
	t.Helper()
	x := &neighbours{node: n, redUp: startUpstream(t), blueUp: startUpstream(t)}
	x.red, x.blue = n.createTenant("red", "{}", x.redUp), n.createTenant("blue", "{}", x.blueUp)
	x.slow = n.openStream(x.blue.Key, chatBody("[[up gate=slow chunks=20]]", `"stream":true`))
	if _, ok := x.slow.next(); !ok {
		t.Fatal("no first event")
	}
	return x
}

// unnoticed fails unless blue's stream runs to its end, its process is the one
// it was, and new requests of it are served.
func (x *neighbours) unnoticed(pid int) {
	x.t.Helper()
	x.chat(200, x.blue.Key, chatBody("meanwhile"))
	x.blueUp.Gate("slow").Release()
	x.slow.requireComplete()
	if now := x.onlyProcess("bulkhead-worker tenant=blue"); now != pid {
		x.t.Errorf("blue's worker is process %d, was %d", now, pid)
	}
}

// TestKilledWorker: kill -9 of a tenant's worker ends that tenant's running
// requests and nothing else; it is back on its next request, and the request
// that was running is on the books.
func TestKilledWorker(t *testing.T) {
	t.Parallel()
	x := startNeighbours(t, startDev(t))
	pid := x.onlyProcess("bulkhead-worker tenant=blue")

	s := x.openStream(x.red.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	s.next()
	killProcess(t, x.onlyProcess("bulkhead-worker tenant=red"))
	for _, data := range s.readRemaining() {
		if data == "[DONE]" {
			t.Error("a broken stream says [DONE]")
		}
	}
	x.chat(200, x.red.Key, chatBody("again"))
	x.unnoticed(pid)

	row := x.waitForUsage("red", 2)
	if row.Served != 1 || row.Failed != 1 || row.Unknown != 1 {
		t.Errorf("booked %+v", row)
	}
	if l := x.waitForLogRecord("red", s.id()); l.Outcome != "failed" {
		t.Errorf("logged %+v", l)
	}
	if row := x.waitForUsage("blue", 2); row.Served != 2 {
		t.Errorf("booked %+v", row)
	}
}

// TestKilledPlugin: kill -9 of a plugin process fails what it was translating;
// its worker starts another one for the next request.
func TestKilledPlugin(t *testing.T) {
	t.Parallel()
	n := startDev(t)
	n.mustRun("", "plugin", "add", "openai", program("bulkhead-provider-openai"))
	x := startNeighbours(t, n)
	pid := x.onlyProcess("bulkhead-worker tenant=blue")
	x.addProvider("red", "up", x.redUp, ", plugin: true")
	x.chat(200, x.red.Key, chatBody("first"))
	red := x.onlyProcess("bulkhead-worker tenant=red")

	s := x.openStream(x.red.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	s.next()
	killProcess(t, x.onlyProcess("bulkhead-provider-openai tenant=red"))
	x.redUp.Gate("slow").Release()
	for _, data := range s.readRemaining() {
		if data == "[DONE]" {
			t.Error("a broken stream says [DONE]")
		}
	}
	eventually(t, "red is back", func() error {
		a, err := x.Send(context.Background(), x.red.Key, "chat/completions", chatBody("again"))
		if err == nil && a.Status != 200 {
			err = errors.New(a.String())
		}
		return err
	})
	if now := x.onlyProcess("bulkhead-worker tenant=red"); now != red {
		t.Errorf("red's worker is process %d, was %d: a plugin's death must not end it", now, red)
	}
	x.unnoticed(pid)
	if row := x.waitForUsage("blue", 2); row.Served != 2 {
		t.Errorf("booked %+v", row)
	}
}

// TestFullQuota: a tenant whose journal may not grow is refused, because what
// cannot be recorded is not served; its neighbour has its own quota.
func TestFullQuota(t *testing.T) {
	t.Parallel()
	n := startServer(t, `journal: {segment: 64KiB, quota: 1MiB, min_free: 0}`)
	x := startNeighbours(t, n)
	pid := x.onlyProcess("bulkhead-worker tenant=blue")

	// The journal drops nothing that came after a request that still runs.
	running := x.openStream(x.red.Key, chatBody("[[up gate=slow]]", `"stream":true`, `"max_tokens":100`))
	running.next()
	// Refusals are records too, and cost nothing else.
	var full testbed.Response
	for i := range 20_000 {
		full = x.post(x.red.Key, "chat/completions", fmt.Sprintf(`{"model":"nowhere-%d"}`, i%3))
		if full.Status != 404 {
			break
		}
	}
	if full.Status != 503 || full.ErrorCode() != "log_unavailable" {
		t.Fatalf("the quota does not show: %s", full)
	}
	before := len(x.redUp.Calls())
	if a := x.chat(503, x.red.Key, chatBody("x")); a.ErrorCode() != "log_unavailable" || a.Header.Get("Retry-After") == "" {
		t.Errorf("got %s %v", a, a.Header)
	}
	if len(x.redUp.Calls()) != before {
		t.Error("a request that cannot be recorded went upstream")
	}
	x.unnoticed(pid)

	x.redUp.Gate("slow").Release()
	running.requireComplete()
	for range 50 { // more than the stream has given back
		eventually(t, "the journal makes room by itself", func() error {
			if a := x.post(x.red.Key, "chat/completions", chatBody("x")); a.Status != 200 {
				return fmt.Errorf("%s", a)
			}
			return nil
		})
	}
}

// TestDrain: SIGTERM lets a running stream end, takes nothing new, and ends the
// node; everything is on the books of the next start.
func TestDrain(t *testing.T) {
	t.Parallel()
	x := startNeighbours(t, startDev(t))
	x.trackProcesses(x.Process.Pid)
	done := make(chan struct{})
	go func() { defer close(done); x.stop() }()
	eventually(t, "the node takes nothing new", func() error {
		_, err := x.Send(context.Background(), x.red.Key, "chat/completions", chatBody("late"))
		if err == nil {
			return errors.New("it does")
		}
		return nil
	})
	if !x.Running() {
		t.Fatal("the node ended under a running stream")
	}
	x.blueUp.Gate("slow").Release()
	x.slow.requireComplete()
	<-done
	if code := x.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit status %d", code)
	}
	x.checkNoLeaks()
	x.start()
	if row := x.waitForUsage("blue", 1); row.Served != 1 {
		t.Errorf("booked %+v", row)
	}
}
