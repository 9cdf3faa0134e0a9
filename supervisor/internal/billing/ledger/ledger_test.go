package ledger

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// fakeCluster runs the real state machine without Raft. The beforeApply hook can fail a proposal before it
// is applied, and the afterApply hook can lose its response.
type fakeCluster struct {
	mu                      sync.Mutex
	logIndex                uint64
	state                   *state.State
	now                     time.Time // the zero value means the current time
	proposalCount           int
	beforeApply, afterApply func(n int) error
}

func (c *fakeCluster) State() *state.State { return c.state }

func (c *fakeCluster) Propose(_ context.Context, cmd command.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proposalCount++
	if c.beforeApply != nil {
		if err := c.beforeApply(c.proposalCount); err != nil {
			return nil, err
		}
	}
	c.logIndex++
	raw, err := state.Encode(cmd, fmt.Sprintf("c%d", c.logIndex), cmp.Or(c.now, time.Now()))
	if err != nil {
		return nil, err
	}
	env, err := state.Decode(raw)
	if err != nil {
		return nil, err
	}
	result, err := c.state.Apply(c.logIndex, env)
	if c.afterApply != nil && err == nil {
		if lost := c.afterApply(c.proposalCount); lost != nil {
			return nil, lost
		}
	}
	return result, err
}

// fakeWorker simulates one tenant's worker by signing batches of usage records (receipts).
type fakeWorker struct {
	tenant            bulkhead.TenantID
	epoch             bulkhead.Epoch
	key               ed25519.PrivateKey
	lastReceiptSeq    uint64
	receiptMerkleTree receipt.Frontier
}

func newCluster(t *testing.T, tenants ...bulkhead.TenantID) *fakeCluster {
	t.Helper()
	c := &fakeCluster{state: state.New()}
	var objects []manifest.Object
	for _, id := range tenants {
		objects = append(objects, manifest.Object{
			Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: string(id)},
			Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"},
		})
	}
	c.mustPropose(t, &command.Apply{Upsert: objects})
	return c
}

func (c *fakeCluster) mustPropose(t *testing.T, cmd command.Command) any {
	t.Helper()
	result, err := c.Propose(t.Context(), cmd)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func (c *fakeCluster) startWorker(t *testing.T, tenant bulkhead.TenantID) *fakeWorker {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	statetest.AssignTenants(c.state, func(cmd command.Command) { c.mustPropose(t, cmd) })
	epoch := c.mustPropose(t, &command.BeginEpoch{Tenant: tenant, Node: "n1", PublicKey: public}).(bulkhead.Epoch)
	return &fakeWorker{tenant: tenant, epoch: epoch, key: private}
}

// signBatch returns a signed batch with one usage record (receipt) per function in edits. Each function modifies a
// default record.
func (s *fakeWorker) signBatch(t *testing.T, edits ...func(*receipt.Receipt)) []byte {
	t.Helper()
	b := receipt.Batch{Tenant: s.tenant, Epoch: s.epoch, From: s.lastReceiptSeq + 1}
	for _, edit := range edits {
		s.lastReceiptSeq++
		r := receipt.Receipt{
			Tenant: s.tenant, Seq: s.lastReceiptSeq, Epoch: s.epoch, Request: bulkhead.NewRequestID(time.Now()), Attempt: 1, Final: true,
			Outcome: bulkhead.Served, Status: 200, Day: "2026-03-01", Endpoint: "chat/completions", Model: "fast",
			Usage: bulkhead.Usage{Input: 10, Output: 5}, Cost: 1_500_000_000, Currency: "USD", Salt: strings.Repeat("0a", 16),
		}
		edit(&r)
		line := r.AppendJSON(nil)
		s.receiptMerkleTree.Append(receipt.LeafHash(line))
		b.Leaves = append(b.Leaves, line)
	}
	b.To = s.lastReceiptSeq
	b.TreeSize = s.receiptMerkleTree.Size()
	b.Root = s.receiptMerkleTree.Root()
	raw, err := receipt.SignBatch(&b, s.key)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func keepDefaultReceipt(*receipt.Receipt) {}

func ledgerTotal(t *testing.T, l *Ledger) Row {
	t.Helper()
	rows, err := l.Report(Query{})
	if err != nil {
		t.Fatal(err)
	}
	if len(rows) == 0 {
		return Row{}
	}
	return rows[0]
}

func TestRepeatedUsageBatchIsCountedOnce(t *testing.T) {
	c := newCluster(t, "acme")
	l, w := NewLedger(c), c.startWorker(t, "acme")
	first, second := w.signBatch(t, keepDefaultReceipt, keepDefaultReceipt), w.signBatch(t, keepDefaultReceipt)
	for i, step := range []struct {
		raw  []byte
		want uint64
	}{{first, 2}, {first, 2}, {second, 3}, {first, 3}, {second, 3}} {
		if seq, err := l.Commit(t.Context(), "acme", step.raw); err != nil || seq != step.want {
			t.Fatalf("step %d: committed up to %d, %v", i, seq, err)
		}
	}
	if sum := ledgerTotal(t, l); sum.Requests != 3 || sum.InputTokens != 30 || sum.Cost.String() != "0.0045" {
		t.Fatalf("ledger %+v", sum)
	}
}

func TestUsageBatchCommitRetriesAfterTransientFailure(t *testing.T) {
	trouble := bulkhead.NewError(bulkhead.CodeNoLeader, "no leader")
	lost := errors.New("unknown whether the command was applied")
	for name, set := range map[string]func(c *fakeCluster, until int){
		"not applied": func(c *fakeCluster, until int) { c.beforeApply = failUntil(until, trouble) },
		"applied":     func(c *fakeCluster, until int) { c.afterApply = failUntil(until, lost) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "acme")
				l, w := NewLedger(c), c.startWorker(t, "acme")
				set(c, c.proposalCount+5)
				if seq, err := l.Commit(t.Context(), "acme", w.signBatch(t, keepDefaultReceipt)); err != nil || seq != 1 {
					t.Fatalf("committed up to %d, %v", seq, err)
				}
				if sum := ledgerTotal(t, l); sum.Requests != 1 {
					t.Fatalf("ledger %+v", sum)
				}
			})
		})
	}
}

func failUntil(until int, err error) func(int) error {
	return func(n int) error {
		if n <= until {
			return err
		}
		return nil
	}
}

func TestUsageBatchCommitStopsWhenContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "acme")
		l, w := NewLedger(c), c.startWorker(t, "acme")
		c.beforeApply = func(int) error { return bulkhead.NewError(bulkhead.CodeNoLeader, "no leader") }
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := l.Commit(ctx, "acme", w.signBatch(t, keepDefaultReceipt))
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrRejected) {
			t.Fatalf("got %v", err)
		}
	})
}

func TestForgedUsageBatchesAreRejected(t *testing.T) {
	c := newCluster(t, "acme", "globex")
	l := NewLedger(c)
	w, other := c.startWorker(t, "acme"), c.startWorker(t, "globex")
	good := w.signBatch(t, keepDefaultReceipt)
	flipped := bytes.Clone(good)
	flipped[len(flipped)-2] ^= 1
	stranger := *w
	_, stranger.key, _ = ed25519.GenerateKey(nil)
	skipped := *w
	skipped.lastReceiptSeq += 5
	for name, raw := range map[string][]byte{
		"nothing":          nil,
		"rubbish":          []byte("BHR1 and so on"),
		"changed":          flipped,
		"another key":      stranger.signBatch(t, keepDefaultReceipt),
		"another tenant's": other.signBatch(t, keepDefaultReceipt),
		"gap":              skipped.signBatch(t, keepDefaultReceipt),
		"too large":        make([]byte, receipt.MaxBatch+1),
	} {
		before := c.proposalCount
		if _, err := l.Commit(t.Context(), "acme", raw); !errors.Is(err, ErrRejected) {
			t.Errorf("%s: got %v, want ErrRejected", name, err)
		}
		if c.proposalCount != before {
			t.Errorf("%s: the batch was proposed", name)
		}
	}
	if _, err := l.Commit(t.Context(), "nobody", good); !errors.Is(err, ErrRejected) {
		t.Errorf("no tenant: %v", err)
	}
	foreign := w.signBatch(t, func(r *receipt.Receipt) {
		r.Key = "k-of-globex"
		r.Project = "p"
		r.Env = "prod"
	})
	if _, err := l.Commit(t.Context(), "acme", good); err != nil {
		t.Fatal(err)
	}
	// This forgery passes the ledger's own checks; the Raft state machine rejects it.
	if _, err := l.Commit(t.Context(), "acme", foreign); !errors.Is(err, ErrRejected) {
		t.Errorf("another tenant's key: %v", err)
	}
	c.startWorker(t, "acme")
	if _, err := l.Commit(t.Context(), "acme", good); !errors.Is(err, ErrRejected) {
		t.Errorf("old epoch: %v", err)
	}
	if sum := ledgerTotal(t, l); sum.Requests != 1 {
		t.Fatalf("ledger %+v", sum)
	}
}

func TestReportGroupsAndFiltersUsage(t *testing.T) {
	c := newCluster(t, "acme", "globex")
	l := NewLedger(c)
	acme, globex := c.startWorker(t, "acme"), c.startWorker(t, "globex")
	commit := func(w *fakeWorker, raw []byte) {
		t.Helper()
		if _, err := l.Commit(t.Context(), w.tenant, raw); err != nil {
			t.Fatal(err)
		}
	}
	commit(acme, acme.signBatch(t, keepDefaultReceipt,
		func(r *receipt.Receipt) { r.Day, r.Outcome = "2026-03-02", bulkhead.Canceled },
		func(r *receipt.Receipt) {
			r.Model = "free"
			r.Currency = ""
			r.Cost = 0
			r.Unpriced = true
		},
		func(r *receipt.Receipt) {
			r.Final = false
			r.Outcome = bulkhead.Failed
			r.Unknown = true
			r.Cost = 0
			r.UpperBound = 7
		},
	))
	commit(globex, globex.signBatch(t, keepDefaultReceipt, func(r *receipt.Receipt) { r.Currency = "EUR" },
		func(r *receipt.Receipt) {
			r.Outcome = bulkhead.RefusedLimit
			r.Cost = 0
			r.Usage = bulkhead.Usage{}
			r.Currency = "USD"
		}))

	const tail = `,"unpriced":%d,"unknown":%d,"unknown_cost":"%s","corrections":"0.00","cache_read_tokens":0,"cache_write_tokens":0,"reasoning_tokens":0,"held_ms":0,"retried":0,"estimated_tokens":0,"suspect":0,"cache_write_hour_tokens":0,"audio_input_tokens":0,"image_input_tokens":0,` +
		`"audio_output_tokens":0,"image_output_tokens":0,"images":0,"audio_seconds":0,"characters":0,"search_units":0,"web_searches":0}`
	for _, c := range []struct {
		name string
		q    Query
		want []string
	}{
		{"by tenant", Query{By: []string{"tenant"}}, []string{
			`{"tenant":"acme","requests":3,"served":2,"failed":0,"timed_out":0,"cancelled":1,"refused_limit":0,"refused_policy":0,"refused_auth":0,"input_tokens":40,"output_tokens":20,"cost":"0.003","currency":"USD"` + fmt.Sprintf(tail, 1, 1, "0.000000000007"),
			`{"tenant":"globex","requests":1,"served":1,"failed":0,"timed_out":0,"cancelled":0,"refused_limit":0,"refused_policy":0,"refused_auth":0,"input_tokens":10,"output_tokens":5,"cost":"0.0015","currency":"EUR"` + fmt.Sprintf(tail, 0, 0, "0.00"),
			`{"tenant":"globex","requests":2,"served":1,"failed":0,"timed_out":0,"cancelled":0,"refused_limit":1,"refused_policy":0,"refused_auth":0,"input_tokens":10,"output_tokens":5,"cost":"0.0015","currency":"USD"` + fmt.Sprintf(tail, 0, 0, "0.00"),
		}},
		{"one day", Query{By: []string{"day", "model"}, Tenant: "acme", From: "2026-03-02", To: "2026-03-02"}, []string{
			`{"day":"2026-03-02","model":"fast","requests":1,"served":0,"failed":0,"timed_out":0,"cancelled":1,"refused_limit":0,"refused_policy":0,"refused_auth":0,"input_tokens":10,"output_tokens":5,"cost":"0.0015","currency":"USD"` + fmt.Sprintf(tail, 0, 0, "0.00"),
		}},
		{"within one", Query{By: []string{"tenant", "day"}, AllowedTenants: []bulkhead.TenantID{"acme"}, From: "2026-03-02"}, []string{
			`{"tenant":"acme","day":"2026-03-02","requests":1,"served":0,"failed":0,"timed_out":0,"cancelled":1,"refused_limit":0,"refused_policy":0,"refused_auth":0,"input_tokens":10,"output_tokens":5,"cost":"0.0015","currency":"USD"` + fmt.Sprintf(tail, 0, 0, "0.00"),
		}},
		{"within none", Query{By: []string{"tenant"}, AllowedTenants: []bulkhead.TenantID{}}, []string{}},
		{"asked for one and within another",
			Query{By: []string{"tenant"}, Tenant: "globex", AllowedTenants: []bulkhead.TenantID{"acme"}}, []string{}},
		{"nothing", Query{By: []string{"tenant"}, To: "2026-02-28"}, []string{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			rows, err := l.Report(c.q)
			if err != nil {
				t.Fatal(err)
			}
			got := []string{}
			for _, r := range rows {
				b, err := json.Marshal(r)
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, string(b))
				if len(r.Cells()) != len(r.Columns()) {
					t.Errorf("%d cells in %d columns", len(r.Cells()), len(r.Columns()))
				}
			}
			if strings.Join(got, "\n") != strings.Join(c.want, "\n") {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(c.want, "\n"))
			}
		})
	}
}

func TestReportShowsGPUTimeAsUnpriced(t *testing.T) {
	c := newCluster(t, "acme")
	l, w := NewLedger(c), c.startWorker(t, "acme")
	held := func(ms int64, profile string) func(*receipt.Receipt) {
		return func(r *receipt.Receipt) {
			r.Final = false
			r.Attempt = 0
			r.Model = "tiny"
			r.Usage = bulkhead.Usage{}
			r.Cost = 0
			r.Currency = ""
			r.Unpriced = true
			r.Claim = "scoring"
			r.Interval = "s/1"
			r.HeldMS = ms
			r.Profile = profile
		}
	}
	if _, err := l.Commit(t.Context(), "acme",
		w.signBatch(t, keepDefaultReceipt, held(60_000, "1g.18gb"), held(500, "1g.18gb"), held(7, "cpu"))); err != nil {
		t.Fatal(err)
	}
	for by, want := range map[string]string{
		"tenant":  "acme: 1 requests, 60507 ms, 3 unpriced, 0.0015 USD",
		"profile": ": 1 requests, 0 ms, 0 unpriced, 0.0015 USD; 1g.18gb: 0 requests, 60500 ms, 2 unpriced, 0.00 ; cpu: 0 requests, 7 ms, 1 unpriced, 0.00 ",
		"model":   "fast: 1 requests, 0 ms, 0 unpriced, 0.0015 USD; tiny: 0 requests, 60507 ms, 3 unpriced, 0.00 ",
	} {
		rows, err := l.Report(Query{By: []string{by}})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range rows {
			got = append(got, fmt.Sprintf("%s: %d requests, %d ms, %d unpriced, %s %s",
				r.Values[0], r.Requests, r.HeldMS, r.Unpriced, r.Cost, r.Currency))
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("by %s: %s\nwant %s", by, strings.Join(got, "; "), want)
		}
	}
}

func TestReportRejectsInvalidQueries(t *testing.T) {
	l := NewLedger(newCluster(t, "acme"))
	for _, q := range []Query{
		{By: []string{"color"}}, {By: []string{"day", "day"}}, {By: []string{""}}, {From: "someday"}, {To: "2026-02-30"},
		{From: "2026-W54"}, {From: "2026-12", To: "2026-11"}, {Compare: true}, {Tenant: "A b"},
	} {
		_, err := l.Report(q)
		if e := bulkhead.AsError(err); e.Kind != bulkhead.InvalidRequest || e.Param == "" {
			t.Errorf("%+v: got %v", q, err)
		}
	}
	if rows, err := l.Report(Query{By: Dimensions()}); err != nil || len(rows) != 0 {
		t.Errorf("got %v, %v", rows, err)
	}
}

func TestUsageBatchCommitsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "acme")
		l, w := NewLedger(c), c.startWorker(t, "acme")
		begin, before := time.Now(), c.proposalCount
		for time.Since(begin) < 5*time.Second {
			if _, err := l.Commit(t.Context(), "acme", w.signBatch(t, keepDefaultReceipt)); err != nil {
				t.Fatal(err)
			}
		}
		if n := c.proposalCount - before; n != 5*maxUsageBatchBytesPerSecond/minRateLimitedBatchBytes {
			t.Errorf("%d batches in 5 s, want %d", n, 5*maxUsageBatchBytesPerSecond/minRateLimitedBatchBytes)
		}
	})
}
