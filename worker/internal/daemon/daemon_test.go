package daemon

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// The test runs two consecutive workers on the same directory. Each serves requests, applies a new
// configuration, responds to a log query and drains.
func TestWorkerServesDrainsAndRestarts(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	for run := range 2 {
		sup := startWorker(t, dir, ledger)
		sup.startServing()
		for range 3 {
			sup.mustChat("one two three")
		}
		next := sup.startMessage.TenantConfig
		next.Rev = 7
		sup.send(control.TypeTenantConfig, next)
		if a := decode[control.TenantConfigApplied](t, sup.expectMessage(control.TypeTenantConfigApplied)); a.Rev != 7 {
			t.Errorf("applied %d", a.Rev)
		}
		if n := sup.countLogRecords("?limit=100"); n != 3*(run+1) {
			t.Errorf("the request log has %d records, want %d", n, 3*(run+1))
		}
		sup.send(control.TypeDrain, control.Drain{Timeout: 10 * time.Second})
		d := decode[control.Drained](t, sup.expectMessage(control.TypeDrained))
		sup.expectExit(0)
		if sup.committedReceipts != 3 || d.HeadSeq < ledger.Tenant().AppliedSeq {
			t.Errorf("%d receipts, drained at %d, the ledger at %d", sup.committedReceipts, d.HeadSeq, ledger.Tenant().AppliedSeq)
		}
	}
	if rows := ledger.Rows(); len(rows) != 1 || rows[0].Served != 6 || rows[0].InputTokens != 18 {
		t.Errorf("the ledger has %+v", rows)
	}
}

// The worker sends a Status message when the health of a route target (a provider's model) changes, and at no other
// time.
func TestWorkerReportsStatusToSupervisorOnlyWhenProviderHealthChanges(t *testing.T) {
	sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
	sup.startServing()
	sup.mustChat("a")
	got := decode[control.Status](t, sup.expectMessage(control.TypeStatus))
	want := control.TargetStatus{Provider: "main", Model: "tiny", State: control.TargetServing}
	if len(got.Targets) != 1 || got.Targets[0] != want {
		t.Errorf("status %+v, want %+v", got.Targets, want)
	}
	sup.mustChat("b")
	sup.send(control.TypeDrain, control.Drain{Timeout: time.Second})
	for k := control.Type(0); k != control.TypeDrained; {
		var err error
		if k, _, err = sup.conn.Receive(); err != nil || k == control.TypeStatus {
			t.Fatalf("Receive = message type %d, %v; want no further status", k, err)
		}
	}
}

// countLogRecords returns the number of records that GET /logs returns for the query string.
func (sup *fakeSupervisor) countLogRecords(query string) int {
	sup.t.Helper()
	resp, err := http.Get(sup.queryURL + "/logs" + query)
	if err != nil {
		sup.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != 200 {
		sup.t.Fatalf("query: status %d", resp.StatusCode)
	}
	n := 0
	for s := bufio.NewScanner(resp.Body); s.Scan(); n++ {
		if _, err := receipt.Parse(s.Bytes()); err != nil {
			sup.t.Error(err)
		}
	}
	return n
}

func TestLogQueryParametersFilterOrAreRejected(t *testing.T) {
	sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
	sup.startServing()
	sup.mustChat("a")
	now := time.Now().UTC()
	for query, want := range map[string]int{
		"": 1,
		"?project=app&env=prod&account=bot&key=key_bot&model=solo&outcome=served": 1,
		"?project=other": 0,
		"?from=" + now.Add(-time.Hour).Format(time.RFC3339): 1,
		"?to=" + now.Add(-time.Hour).Format(time.RFC3339):   0,
	} {
		if n := sup.countLogRecords(query); n != want {
			t.Errorf("%s: %d lines, want %d", query, n, want)
		}
	}
	for _, query := range []string{"?limit=0", "?limit=x", "?limit=-1", "?from=yesterday", "?to=1"} {
		resp, err := http.Get(sup.queryURL + "/logs" + query)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != 400 {
			t.Errorf("%s: status %d", query, resp.StatusCode)
		}
	}
}

func TestUnexpectedSupervisorMessageStopsWorker(t *testing.T) {
	type step struct {
		kind control.Type
		v    any
	}
	for name, c := range map[string]struct {
		serving bool
		step    step
	}{
		"no start":                  {false, step{control.TypeDrain, control.Drain{}}},
		"malformed start":           {false, step{control.TypeStart, []int{1}}},
		"start with unknown fields": {false, step{control.TypeStart, map[string]any{"tenant": "acme", "extra": 1}}},
		"second serve":              {true, step{control.TypeServe, control.Serve{Epoch: 9}}},
		"second start":              {true, step{control.TypeStart, control.Start{}}},
		"message for a supervisor":  {true, step{control.TypeHello, control.Hello{}}},
		"unknown type":              {true, step{control.Type(99), struct{}{}}},
		"ack of unsent records":     {true, step{control.TypeAck, control.Ack{Seq: 1000}}},
		"malformed tenant config":   {true, step{control.TypeTenantConfig, "x"}},
		"malformed drain":           {true, step{control.TypeDrain, "x"}},
	} {
		t.Run(name, func(t *testing.T) {
			sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
			if c.serving {
				sup.startServing()
			}
			sup.send(c.step.kind, c.step.v)
			sup.expectFatal("internal")
		})
	}

	// These messages are valid only after Serve.
	for _, k := range []control.Type{control.TypeTenantConfig, control.TypeAck} {
		sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
		sup.send(control.TypeStart, sup.startMessage)
		sup.expectMessage(control.TypeHello)
		if k == control.TypeTenantConfig {
			sup.send(k, sup.startMessage.TenantConfig)
		} else {
			sup.send(k, control.Ack{Seq: 1})
		}
		sup.expectFatal("internal")
	}
}

// A worker that cannot start serving reports a specific reason in its Fatal message.
func TestStartupFailureReportsReason(t *testing.T) {
	t.Run("damaged journal", func(t *testing.T) {
		dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
		sup := startWorker(t, dir, ledger)
		sup.startServing()
		sup.mustChat("a")
		sup.drain()
		segments, err := filepath.Glob(filepath.Join(dir, "journal", "*.seg"))
		if err != nil || len(segments) == 0 {
			t.Fatal("no segments", err)
		}
		raw, err := os.ReadFile(segments[0])
		if err != nil {
			t.Fatal(err)
		}
		raw[600] ^= 1
		if err := os.WriteFile(segments[0], raw, 0o600); err != nil {
			t.Fatal(err)
		}
		sup = startWorker(t, dir, ledger)
		sup.handshake()
		sup.expectFatal("log_damaged")
	})
	t.Run("lost journal", func(t *testing.T) {
		sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
		sup.send(control.TypeStart, sup.startMessage)
		sup.publicKey = decode[control.Hello](t, sup.expectMessage(control.TypeHello)).PublicKey
		serve := sup.ledger.BeginWith(sup.publicKey)
		serve.AppliedSeq = 5
		sup.send(control.TypeServe, serve)
		sup.expectFatal("log_damaged")
	})
	t.Run("full disk", func(t *testing.T) {
		sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
		sup.disk.SetFull(true)
		sup.startMessage.Tuning.MinFreeBytes = 1
		sup.handshake()
		sup.expectFatal("low_disk")
	})
	t.Run("missing layer", func(t *testing.T) {
		socks := newSocketpair(t, unix.SOCK_STREAM)
		conn := control.NewConn(fileConn(t, socks.testEnd))
		defer conn.Close()
		w := &worker{
			control:       control.NewConn(fileConn(t, socks.workerEnd)),
			mmapNodeLease: func() (*lease.Page, error) { return nil, nil },
			applySandbox:  func(control.Sandbox) ([]control.Layer, error) { return nil, errors.New("no landlock") },
		}
		defer w.control.Close()
		if err := conn.Send(control.TypeStart, control.Start{Tenant: "acme"}); err != nil {
			t.Fatal(err)
		}
		if code := w.run(); code != 1 {
			t.Errorf("exit code %d", code)
		}
		_, raw, err := conn.Receive()
		if f := decode[control.Fatal](t, raw); err != nil || f.Reason != "missing_layer" {
			t.Errorf("%+v, %v", f, err)
		}
	})
}

// When the supervisor exits, running requests may finish. The next worker sends their receipts.
func TestRequestsFinishAfterSupervisorExits(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	sup := startWorker(t, dir, ledger)
	sup.startServing()
	resp := sup.startStream("one two three [[echo delay=50ms]]")
	sup.conn.Close()
	if rest, err := io.ReadAll(resp.Body); err != nil || !strings.HasSuffix(string(rest), "[DONE]\n\n") {
		t.Errorf("rest of the running stream = %q, %v; want a complete stream", rest, err)
	}
	sup.expectExit(0)
	next := startWorker(t, dir, ledger)
	next.startServing()
	next.drain()
	if next.committedReceipts != 1 || next.committedUsageTotals.Served != 1 {
		t.Errorf("%d receipts: %+v", next.committedReceipts, next.committedUsageTotals)
	}
}

// Requests that are still running at the drain deadline are canceled, and their receipts are sent before the
// worker exits.
func TestDrainCancelsRequestsAtDeadline(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	sup := startWorker(t, t.TempDir(), ledger)
	sup.startServing()
	const n = 5
	var running []*http.Response
	for range n {
		running = append(running, sup.startStream("one two three [[echo hang=2]]"))
	}
	sup.send(control.TypeDrain, control.Drain{Timeout: 20 * time.Millisecond})
	sup.expectMessage(control.TypeDrained)
	sup.expectExit(0)
	for _, r := range running {
		if rest, err := io.ReadAll(r.Body); err == nil {
			t.Errorf("a hanging stream ended without an error, with %q", rest)
		}
	}
	if sup.committedReceipts != n {
		t.Fatalf("%d receipts, want %d", sup.committedReceipts, n)
	}
	if all := int64(n); sup.committedUsageTotals.Requests != all || sup.committedUsageTotals.Canceled != all || sup.committedUsageTotals.Unknown != 0 || sup.committedUsageTotals.OutputTokens != 2*all {
		t.Errorf("sums %+v", sup.committedUsageTotals)
	}
}

// After a failed sync, the worker refuses requests and exits.
func TestWorkerExitsAfterJournalDiskError(t *testing.T) {
	sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
	sup.startServing()
	sup.mustChat("a")
	sup.disk.FailSyncs()
	if status, body := sup.chat("b"); status != 503 {
		t.Errorf("response after a failed sync = %d %s, want 503", status, body)
	}
	sup.expectFatal("journal_poisoned")
}

func TestRequestCounterWaitsForAllRequests(t *testing.T) {
	var r requestCounter
	r.wait(time.Hour) // returns immediately
	r.add(1)
	r.wait(time.Millisecond) // times out
	r.add(1)
	waited := make(chan struct{})
	go func() {
		r.wait(time.Hour)
		close(waited)
	}()
	r.add(-1)
	select {
	case <-waited:
		t.Error("wait returned while a request was still running")
	case <-time.After(10 * time.Millisecond): // a premature return would happen immediately
	}
	r.add(-1)
	<-waited
}

// GPU slice usage becomes signed receipts, which are split between the keys that used the model and idle time.
// These receipts do not appear as requests in the request log.
func TestGPUSliceTimeIsBilledWithSignedReceipts(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	sup := startWorker(t, dir, ledger)
	for i := range sup.startMessage.TenantConfig.Providers {
		sup.startMessage.TenantConfig.Providers[i].Hosted = true
	}
	sup.startServing()
	resp := sup.startStream("one two three [[echo delay=50ms]]")
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Fatal(err)
	}
	usage := control.SliceUsage{ID: "n1/scoring/1", Claim: "scoring", Model: "main", From: time.Now().UnixMilli(), Millis: 60_000}
	for range 2 { // the supervisor resends the interval if the reply is lost
		sup.send(control.TypeSliceUsage, usage)
		if a := decode[control.SliceUsageResult](t, sup.expectMessage(control.TypeSliceUsageResult)); a.ID != usage.ID || a.Error != "" {
			t.Errorf("result = %+v, want success", a)
		}
	}
	sup.send(control.TypeSliceUsage, control.SliceUsage{ID: "nothing"})
	if a := decode[control.SliceUsageResult](t, sup.expectMessage(control.TypeSliceUsageResult)); a.Error == "" {
		t.Error("an interval with a malformed ID was charged")
	}
	if n := sup.countLogRecords("?final=true"); n != 1 {
		t.Errorf("the log shows %d requests, want 1", n)
	}
	sup.send(control.TypeSliceUsage, control.SliceUsage{ID: "n1/scoring/2", Claim: "scoring", Millis: 5})
	sup.send(control.TypeDrain, control.Drain{Timeout: 10 * time.Second})
	sup.expectMessage(control.TypeSliceUsageResult) // must arrive before Drained
	sup.expectMessage(control.TypeDrained)
	sup.expectExit(0)
	held := map[string]int64{}
	for _, r := range ledger.Rows() {
		held[r.Project+"/"+r.Model+"/"+r.Profile] += r.HeldMS
	}
	if used := held["app/main/cpu"]; used < 50 || used+held["/main/cpu"] != 60_000 || held["//cpu"] != 5 {
		t.Errorf("the ledger has %v", held)
	}
}
