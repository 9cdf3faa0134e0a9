package tenants

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap/zapcore"
)

func TestRequestingATenantsWorkerStartsItsProcess(t *testing.T) {
	n := newManagerFixture(t, Config{})
	var handles [5]*WorkerHandle
	var asking sync.WaitGroup
	for i := range handles {
		asking.Go(func() { handles[i], _ = n.Acquire(t.Context(), "acme") })
	}
	asking.Wait()
	for _, l := range handles {
		if l == nil {
			t.Fatal("no handle")
		}
		defer l.Release()
	}
	var start control.Start
	if err := json.Unmarshal([]byte(n.mustGet(handles[0], "/start")), &start); err != nil {
		t.Fatal(err)
	}
	record, _ := n.cluster.State().View().Tenant("acme")
	key, err := n.keyRing.UnwrapDataKey(t.Context(), "acme", record.DataKey, record.ShareID)
	if err != nil || string(key) != string(start.DataKey) {
		t.Fatalf("the worker's data key differs from the stored one: %v", err)
	}
	s := n.waitForState(Serving)
	if s.Epoch != 1 || record.Epoch != 1 || record.Node != "n1" || s.Counts.Starts != 1 || s.InFlight != 5 || s.PID != n.spawner.lastProcess().PID() {
		t.Fatalf("status %+v, record %+v", s, record)
	}
	if len(s.Layers) != 1 || s.Layers[0].Name != "seccomp" {
		t.Fatalf("layers %+v", s.Layers)
	}
	client, release, err := n.Query(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	r, err := client.Get("http://worker/logs")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if body, _ := io.ReadAll(r.Body); string(body) != "the request log" {
		t.Fatalf("got %q", body)
	}
}

func TestUnknownTenantIsRefused(t *testing.T) {
	n := newManagerFixture(t, Config{})
	_, err := n.Acquire(t.Context(), "nobody")
	if e := bulkhead.AsError(err); e.Kind != bulkhead.PermissionDenied || e.Code != "tenant_not_found" {
		t.Fatalf("got %v", err)
	}
	if _, err := n.Status("nobody"); bulkhead.AsError(err).Kind != bulkhead.NotFound {
		t.Fatalf("got %v", err)
	}
}

func TestKilledWorkerIsBackOnTheNextRequest(t *testing.T) {
	n := newManagerFixture(t, Config{RecoverAfter: time.Hour})
	handle := n.acquire()
	n.mustGet(handle, "/receipt")
	n.spawner.lastProcess().Kill()
	n.waitForExit(handle)
	if s := n.waitForState(Crashed); !strings.Contains(s.LastError, "killed") || s.Counts.Crashes != 1 || s.Counts.StartFailures != 0 {
		t.Fatalf("status %+v", s)
	}
	if !n.hasUncommittedUsageMarker() {
		t.Error("the uncommitted marker is missing")
	}
	again := n.acquire()
	if got := n.mustGet(again, "/receipt"); got != "2" || again.Epoch() != 2 {
		t.Fatalf("acknowledged %s in epoch %d", got, again.Epoch())
	}
}

func TestStartFailureIsReportedInStatus(t *testing.T) {
	for mode, want := range map[string]string{
		"exits":       "before it was ready: worker ended: exit status 7",
		"fatal":       `worker cannot serve: "low_disk": "3 bytes left\n"`,
		"silent":      "worker was not ready in time",
		"skips-hello": "worker broke the protocol: message type 17 instead of 16",
		"huge":        "worker broke the protocol",
		"unspawnable": "permission denied",
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			timeout := testTimeout
			if mode == "silent" {
				timeout = 2 * time.Second // long enough for the successful start at the end
			}
			n := newManagerFixture(t, Config{RecoverAfter: time.Hour, StartTimeout: timeout})
			n.spawner.setMode(mode)
			_, err := n.Acquire(t.Context(), "acme")
			if e := bulkhead.AsError(err); e.Code != "worker_restarting" || e.RetryAfter <= 0 || strings.Contains(e.Message, "disk") {
				t.Fatalf("got %v", err)
			}
			s, _ := n.Status("acme")
			if s.Counts.StartFailures != 1 || s.Counts.Crashes != 0 || !strings.Contains(s.LastError, want) {
				t.Fatalf("status %+v", s)
			}
			n.waitForState(Crashed)
			n.spawner.setMode("good")
			n.acquire()
		})
	}
}

func TestWorkerIsKilledForInvalidOrForgedControlMessages(t *testing.T) {
	for name, path := range map[string]string{
		"drained without request": "/send?type=20&json={}",
		"hello again":             "/send?type=16&json={}",
		"ready again":             "/send?type=17&json={}",
		"type of the supervisor":  "/send?type=3&json={}",
		"unknown type":            "/send?type=99&json={}",
		"future revision":         "/send?type=18&json={%22rev%22:999999}",
		"past revision":           "/send?type=18&json={%22rev%22:0}",
		"no JSON":                 "/send?type=18&json=[]",
		"forged receipts":         "/forge",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newManagerFixture(t, Config{RecoverAfter: time.Hour})
			handle := n.acquire()
			go n.get(handle, path)
			n.waitForExit(handle)
			want := "worker broke the protocol"
			if path == "/forge" {
				want = ledger.ErrRejected.Error()
			}
			if s := n.waitForState(Crashed); !strings.Contains(s.LastError, want) {
				t.Fatalf("status %+v", s)
			}
			if rows, _ := n.ledger.Report(ledger.Query{}); len(rows) != 0 {
				t.Fatalf("committed %+v", rows)
			}
		})
	}
}

func TestIdleWorkerEndsCleanly(t *testing.T) {
	n := newManagerFixture(t, Config{IdleTimeout: 50 * time.Millisecond})
	handle := n.acquire()
	if got := n.mustGet(handle, "/receipt"); got != "1" {
		t.Fatalf("acknowledged %s", got)
	}
	if !n.hasUncommittedUsageMarker() {
		t.Fatal("a worker that runs may have receipts")
	}
	handle.Release()
	n.waitForState(Hibernating)
	n.waitForExit(handle)
	if n.hasUncommittedUsageMarker() {
		t.Error("the uncommitted marker remains after a clean exit")
	}
	if s, _ := n.Status("acme"); s.Counts.Crashes != 0 {
		t.Errorf("status %+v", s)
	}
	if rows, _ := n.ledger.Report(ledger.Query{}); len(rows) != 1 || rows[0].Requests != 1 {
		t.Errorf("committed %+v", rows)
	}
}

func TestWorkerThatIgnoresDrainIsKilled(t *testing.T) {
	n := newManagerFixture(t, Config{SuspendGrace: 50 * time.Millisecond})
	n.spawner.setMode("ignores-drain")
	handle := n.acquire()
	n.propose(&command.SetSuspended{Tenant: "acme", Suspended: true})
	n.Sync()
	n.waitForExit(handle)
	n.waitForState(Suspended)
	if _, err := n.Acquire(t.Context(), "acme"); bulkhead.AsError(err).Code != "tenant_suspended" {
		t.Fatalf("got %v", err)
	}
	if !n.hasUncommittedUsageMarker() {
		t.Error("it did not drain, so it may have receipts")
	}
	n.spawner.setMode("good")
	n.propose(&command.SetSuspended{Tenant: "acme"})
	n.Sync()
	n.acquire()
}

func TestWaitConfigReturnsAfterWorkerAppliesConfig(t *testing.T) {
	n := newManagerFixture(t, Config{})
	handle := n.acquire()
	before, _ := strconv.ParseUint(n.mustGet(handle, "/rev"), 10, 64)
	rev := n.changeTenantOwner()
	if rev <= before {
		t.Fatalf("revision %d after %d", rev, before)
	}
	if err := n.WaitConfig(t.Context(), "acme", rev); err != nil {
		t.Fatal(err)
	}
	if after := n.mustGet(handle, "/rev"); after != strconv.FormatUint(rev, 10) {
		t.Fatalf("the worker is at %s, want %d", after, rev)
	}
	if err := n.WaitConfig(t.Context(), "acme", rev+1000); err != nil { // a revision that concerns another tenant
		t.Fatal(err)
	}
	if err := n.WaitConfig(t.Context(), "globex", 1); err != nil {
		t.Fatal(err)
	}
}

func TestWorkerThatDoesNotApplyNewConfigurationInTimeIsKilled(t *testing.T) {
	n := newManagerFixture(t, Config{ConfigTimeout: time.Second, RecoverAfter: time.Hour})
	n.spawner.setMode("ignores-config")
	handle := n.acquire()
	rev := n.changeTenantOwner()
	if err := n.WaitConfig(t.Context(), "acme", rev); err != nil {
		t.Fatal(err)
	}
	select {
	case <-handle.Done(): // WaitConfig came back because the process is gone
	default:
		t.Fatal("a worker with an old configuration still runs")
	}
}

func TestWaitingForConfigChangeBlocksUntilSuspendedTenantsWorkerExits(t *testing.T) {
	n := newManagerFixture(t, Config{})
	handle := n.acquire()
	n.propose(&command.SetSuspended{Tenant: "acme", Suspended: true})
	now, _ := n.cluster.State().View().Tenant("acme")
	if err := n.WaitConfig(t.Context(), "acme", now.Rev); err != nil {
		t.Fatal(err)
	}
	n.waitForExit(handle)
	n.waitForState(Suspended)
}

func TestRecoveryStartsWorkerWhoseReceiptsAreNotYetCommitted(t *testing.T) {
	n := newManagerFixture(t, Config{RecoverAfter: time.Hour})
	n.acquire()
	n.spawner.lastProcess().Kill()
	n.waitForState(Crashed)
	n.openManager(Config{IdleTimeout: 50 * time.Millisecond}) // the supervisor starts again
	if err := n.Recover(); err != nil {
		t.Fatal(err)
	}
	n.waitForState(Hibernating) // Recover has started the worker; wait until it has stopped again
	if n.hasUncommittedUsageMarker() {
		t.Error("still marked")
	}
	if err := n.Recover(); err != nil {
		t.Fatal(err)
	}
	if s, _ := n.Status("acme"); s.Counts.Starts != 1 {
		t.Errorf("started unnecessarily: %+v", s)
	}
}

func TestCloseDrainsWorkersAndRefusesRequests(t *testing.T) {
	n := newManagerFixture(t, Config{})
	handle := n.acquire()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	n.Close(ctx)
	n.waitForExit(handle)
	if _, err := n.Acquire(t.Context(), "acme"); bulkhead.AsError(err).Code != "shutting_down" {
		t.Fatalf("got %v", err)
	}
	n.Close(ctx)
	if s, _ := n.Status("acme"); s.State != Hibernating || n.hasUncommittedUsageMarker() {
		t.Fatalf("status %+v, uncommitted %v", s, n.hasUncommittedUsageMarker())
	}
}

func TestCloseKillsWorkerThatDoesNotDrain(t *testing.T) {
	n := newManagerFixture(t, Config{})
	n.spawner.setMode("ignores-drain")
	handle := n.acquire()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	n.Close(ctx)
	n.waitForExit(handle)
}

func TestDeletingProviderClosesItsConnections(t *testing.T) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conns := make(chan net.Conn, 10)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			io.WriteString(conn, "upstream")
			conns <- conn
		}
	}()
	provider := manifest.Object{Ref: ref(manifest.KindProvider, "acme", "main"), Spec: &manifest.Provider{
		Adapter: "openai", BaseURL: "http://" + l.Addr().String() + "/v1", AllowPrivate: true,
	}}
	route := manifest.Object{Ref: ref(manifest.KindRoute, "acme", "fast"), Spec: &manifest.Route{
		Targets: []manifest.Target{{Provider: "main", Model: "tiny"}},
	}}
	n := newManagerFixture(t, Config{}, provider, route)
	handle := n.acquire()
	ended := make(chan struct{})
	go func() {
		n.get(handle, "/dial?provider=main")
		close(ended)
	}()
	conn := <-conns
	defer conn.Close()
	n.propose(&command.Apply{Delete: []manifest.Ref{provider.Ref, route.Ref}})
	now, _ := n.cluster.State().View().Tenant("acme")
	if err := n.WaitConfig(t.Context(), "acme", now.Rev); err != nil {
		t.Fatal(err)
	}
	select { // deleting the provider must close the connection
	case <-ended:
	case <-time.After(testTimeout):
		t.Fatal("the connection outlived its provider")
	}
	if _, err := n.get(handle, "/dial?provider=main"); err == nil || !strings.Contains(err.Error(), control.CodeNotFound) {
		t.Fatalf("got %v", err)
	}
}

func TestWorkerCannotForgeLogFields(t *testing.T) {
	n := newManagerFixture(t, Config{IdleTimeout: time.Millisecond})
	n.acquire().Release()
	n.waitForState(Hibernating)
	lines := n.logs.FilterMessage("worker log").All()
	if len(lines) != 1 {
		t.Fatalf("%d lines", len(lines))
	}
	e := lines[0]
	if got, _ := e.ContextMap()["line"].(json.RawMessage); !strings.Contains(string(got), `"forged"`) {
		t.Errorf("the line is lost: %s", got)
	}
	if e.ContextMap()["tenant"] != "acme" || e.Level != zapcore.WarnLevel {
		t.Errorf("a worker chose its tenant, or lost its level: %+v", e)
	}
}
