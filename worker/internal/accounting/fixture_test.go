package accounting

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// testKeyLimitScope is the project, environment and service account of the API key key_bot in
// accountingtest.TenantConfig.
var testKeyLimitScope = limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"}

// countForTestMode returns full, or short if the tests run with -short.
func countForTestMode(full, short int) int {
	if testing.Short() {
		return short
	}
	return full
}

// generousLimits returns a daily token limit that is too high for any test to reach.
func generousLimits() *manifest.Limits {
	many := int64(1) << 40
	return &manifest.Limits{Daily: &manifest.Window{Tokens: &many}}
}

// accountantConfigForDir returns the configuration of an Accountant that keeps its files in dir. With -short, it has no
// request log, because opening one takes longer than most tests.
func accountantConfigForDir(dir string) Config {
	cfg := configWithRequestLog(dir)
	if testing.Short() {
		cfg.RequestLogDir = ""
	}
	return cfg
}

// configWithRequestLog is like accountantConfigForDir, but always enables the request log.
func configWithRequestLog(dir string) Config {
	key := make([]byte, 32)
	key[0] = 1
	return Config{
		Tenant: accountingtest.Tenant, Dir: filepath.Join(dir, "journal"), RequestLogDir: filepath.Join(dir, "requestlog"),
		DataKey: key, SegmentBytes: 1 << 20, MinFree: -1, TenantConfig: accountingtest.TenantConfig(generousLimits()), Log: zap.NewNop(),
	}
}

// fixture is an Accountant together with its ledger and the key that signs its batches.
type fixture struct {
	*Accountant
	t               testing.TB
	ledger          *accountingtest.Ledger
	batchSigningKey ed25519.PrivateKey
}

// epochOf converts the supervisor's Serve message to the argument of Accountant.Begin.
func epochOf(serve control.Serve) Epoch {
	return Epoch{Number: serve.Epoch, AppliedSeq: serve.AppliedSeq, Frontier: serve.Frontier}
}

// mustOpen opens an Accountant without beginning an epoch. If cfg.RequestLogDir is empty, its request log never
// starts.
func mustOpen(t testing.TB, cfg Config) *Accountant {
	t.Helper()
	a, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if cfg.RequestLogDir == "" {
		if err := a.requestLogIndexer.close(); err != nil {
			t.Fatal(err)
		}
	}
	return a
}

// openFixtureWithConfig opens an Accountant and begins a new epoch in the ledger. The Accountant is closed when the
// test ends.
func openFixtureWithConfig(t testing.TB, cfg Config, ledger *accountingtest.Ledger) *fixture {
	t.Helper()
	a := mustOpen(t, cfg)
	t.Cleanup(func() { a.Close() })
	serve, key := ledger.Begin()
	if err := a.Begin(epochOf(serve)); err != nil {
		t.Fatal(err)
	}
	a.archive.archivedSeq.Store(math.MaxUint64) // treat all receipts as archived
	return &fixture{Accountant: a, t: t, ledger: ledger, batchSigningKey: key}
}

// openFixture is like openFixtureWithConfig, with the default configuration for dir.
func openFixture(t testing.TB, dir string, ledger *accountingtest.Ledger) *fixture {
	t.Helper()
	return openFixtureWithConfig(t, accountantConfigForDir(dir), ledger)
}

// commitReceiptsToLedger commits all pending receipts to the ledger.
func (f *fixture) commitReceiptsToLedger() {
	f.t.Helper()
	for {
		raw, err := f.NextBatch(f.batchSigningKey, false)
		if err != nil {
			f.t.Fatal(err)
		}
		if raw == nil {
			return
		}
		if err := f.Ack(f.ledger.Commit(raw)); err != nil {
			f.t.Fatal(err)
		}
	}
}

// newAttempt returns an attempt of the request id by key_bot on the provider "main".
func newAttempt(id bulkhead.RequestID) Attempt {
	now := time.Now()
	p := accountingtest.TenantConfig(nil)
	return Attempt{
		Receipt: receipt.Receipt{
			Tenant: accountingtest.Tenant, Request: id, StartedAt: now.UnixMilli(), Day: now.UTC().Format(time.DateOnly),
			Project: "app", Env: "prod", Account: "bot", Key: "key_bot", KeyOwner: "dev@acme.example",
			Endpoint: "chat/completions", Model: "fast", Provider: "main", UpstreamModel: "tiny",
		},
		Prices: p.Prices.Entries[:1], Currency: "USD", PriceBook: "default@1", Started: now,
	}
}

// newPlan returns a plan that reserves 10 input and 20 output tokens. At the test prices, they cost 10*2 + 20*4
// pico-units (10^-12 of the currency).
func newPlan(id bulkhead.RequestID) Plan {
	return Plan{Attempt: newAttempt(id), Limits: limits.Request{
		Scope: limits.Scope{Project: "app", Env: "prod", Account: "bot"},
		Now:   time.Now(), InputTokens: 10, OutputTokens: 20, MinOutput: 20, Choices: 1, PriceIn: 2, PriceOut: 4, Priced: true,
	}}
}

func newRequestID() bulkhead.RequestID { return bulkhead.NewRequestID(time.Now()) }

// timeoutContext returns a context that ends after 30 seconds, or when the test ends.
func timeoutContext(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func (f *fixture) newQueueTicket() queue.Ticket {
	return queue.Ticket{Key: "key_bot", Resources: f.QueueResources(testKeyLimitScope)}
}

func (f *fixture) admit(id bulkhead.RequestID) *Admission {
	f.t.Helper()
	adm, err := f.Admit(timeoutContext(f.t), f.newQueueTicket(), func() Plan { return newPlan(id) })
	if err != nil {
		f.t.Fatal(err)
	}
	return adm
}

// copyFilesAsAfterCrash copies the journal and its checkpoint to a new directory, in the state in which a killed
// process would leave them. Nothing may write to the journal during the copy.
func copyFilesAsAfterCrash(t testing.TB, from string) string {
	t.Helper()
	to := t.TempDir()
	for _, name := range []string{"journal", "journal-checkpoint"} { // the request log is rebuilt from the journal
		if err := os.CopyFS(filepath.Join(to, name), os.DirFS(filepath.Join(from, name))); err != nil {
			t.Fatal(err)
		}
	}
	return to
}

// formatCounters formats the usage per scope and window, and the number of open reservations, in a snapshot
// of a limits.Limiter. It omits times, because they differ between a live run and its replay.
func formatCounters(b []byte) string {
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		b = b[n:]
		return v
	}
	signed := func() int64 {
		v, n := binary.Varint(b)
		b = b[n:]
		return v
	}
	text := func() string {
		n := next()
		s := string(b[:n])
		b = b[n:]
		return s
	}
	var out strings.Builder
	b = b[1:]
	for range 5 {
		signed()
	}
	next() // skip the next reservation ID: a replay cannot see IDs that never reached the journal
	for n := next(); n > 0; n-- {
		level := b[0]
		b = b[1:]
		fmt.Fprintf(&out, "level %d %s/%s", level, text(), text())
		signed()
		signed()
		for _, name := range []string{"day", "month"} {
			fmt.Fprintf(&out, " %s", name)
			signed()
			fmt.Fprintf(&out, " requests %d", signed())
			next()
			fmt.Fprintf(&out, " tokens %d", next())
			next()
			fmt.Fprintf(&out, " cost %d", next())
		}
		var requests int64
		var tokens uint64
		for n := next(); n > 0; n-- {
			signed()
			signed()
			requests += signed()
			next()
			tokens += next()
		}
		fmt.Fprintf(&out, " minute %d %d\n", requests, tokens)
	}
	fmt.Fprintf(&out, "open %d\n", next())
	return out.String()
}

// requestSummary summarizes the journal records of one request.
type requestSummary struct {
	tokens, cost                   int64 // usage that the limits must have counted
	admitted                       bool  // the request was admitted, so the journal announces an attempt
	finalReceipts, unknownReceipts int   // number of final receipts and of receipts with an unknown outcome
	lastReceipt                    receipt.Receipt
}

// summarizeJournal returns a summary of every request in the journal, by request ID, without using the recovery code.
// A request's usage is that of its receipts, plus the whole reservation of its newest upstream attempt if the outcome
// is unknown.
func summarizeJournal(t testing.TB, j *journal.Journal) map[string]*requestSummary {
	t.Helper()
	out := map[string]*requestSummary{}
	intents := map[string]intent{}
	summaryOf := func(r receipt.Receipt) *requestSummary {
		id := string(r.Request)
		if out[id] == nil {
			out[id] = &requestSummary{}
		}
		return out[id]
	}
	err := j.Replay(1, func(r journal.Record) error {
		switch {
		case r.Kind == journal.KindIntent || r.Kind == journal.KindExtend:
			in, fallback, err := parseIntent(r.Data)
			if err != nil {
				return err
			}
			summaryOf(fallback).admitted = true
			intents[string(fallback.Request)] = in
		case r.Kind.IsReceipt():
			rec, err := receipt.Parse(r.Data)
			if err != nil {
				return err
			}
			if err := rec.Validate(); err != nil {
				return err
			}
			q := summaryOf(rec)
			q.lastReceipt = rec
			if rec.Final {
				q.finalReceipts++
			}
			if rec.Unknown {
				q.unknownReceipts++
				in := intents[string(rec.Request)]
				if rec.UpperBound != in.cost {
					t.Errorf("request %s: upper bound %d, the intent held %d", rec.Request, rec.UpperBound, in.cost)
				}
				q.tokens += in.tokens
				q.cost += int64(in.cost)
			}
			q.tokens += rec.Usage.Total()
			q.cost += int64(rec.Cost)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// checkConsistency checks that every request has one final receipt, that the limit counters match the
// journal, and that no reservation is open. It returns the result of summarizeJournal.
func (f *fixture) checkConsistency() map[string]*requestSummary {
	f.t.Helper()
	if err := f.journal.Sync(timeoutContext(f.t)); err != nil {
		f.t.Fatal(err)
	}
	all := summarizeJournal(f.t, f.journal)
	var requests, tokens, cost int64
	for id, q := range all {
		if q.finalReceipts != 1 {
			f.t.Errorf("request %s has %d final receipts, want 1", id, q.finalReceipts)
		}
		if q.admitted {
			requests++
		}
		tokens += q.tokens
		cost += q.cost
	}
	got := formatCounters(f.limiter.Snapshot())
	if requests > 0 {
		usage := fmt.Sprintf("requests %d tokens %d cost %d", requests, tokens, cost)
		want := fmt.Sprintf("level 0 / day %s month %s ", usage, usage)
		if !strings.HasPrefix(got, want) {
			f.t.Errorf("counters are\n%swant %s", got, want)
		}
	}
	if !strings.HasSuffix(got, "open 0\n") {
		f.t.Errorf("reservations are open:\n%s", got)
	}
	return all
}

// recoverAndCheck recovers the directory image, which holds the files that a crashed worker left, three times:
// without its checkpoint, with it, and again after that recovery. All three must be consistent and have the same
// counters. It returns the requests in the journal.
func recoverAndCheck(t testing.TB, image string, ledger *accountingtest.Ledger) map[string]*requestSummary {
	t.Helper()
	scratch := copyFilesAsAfterCrash(t, image)
	if err := os.RemoveAll(filepath.Join(scratch, "journal-checkpoint")); err != nil {
		t.Fatal(err)
	}
	var all []map[string]*requestSummary
	var sums []string
	for _, dir := range []string{scratch, image, image} {
		f := openFixture(t, dir, ledger)
		all = append(all, f.checkConsistency())
		sums = append(sums, formatCounters(f.limiter.Snapshot()))
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
	if sums[0] != sums[1] || sums[1] != sums[2] {
		t.Errorf("counters from scratch, from the checkpoint, and once more:\n%s\n%s\n%s", sums[0], sums[1], sums[2])
	}
	for id, q := range all[1] {
		if again := all[2][id]; again == nil || again.finalReceipts != q.finalReceipts || again.unknownReceipts != q.unknownReceipts {
			t.Errorf("request %s: %+v, after another start %+v", id, q, again)
		}
	}
	return all[1]
}

// describeOutcomes returns "outcome/code/unknown" for the last receipt of each request, sorted.
func describeOutcomes(all map[string]*requestSummary) []string {
	var out []string
	for _, q := range all {
		out = append(out, fmt.Sprintf("%s/%s/%v", q.lastReceipt.Outcome, q.lastReceipt.Code, q.lastReceipt.Unknown))
	}
	slices.Sort(out)
	return out
}
