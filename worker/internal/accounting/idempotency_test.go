package accounting

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

func idempotencyKey(n int) idempotency.Key {
	return idempotency.Key{ID: idempotency.Digest{byte(n)}, Body: idempotency.Digest{1}}
}

// claimIdempotencyKey claims the idempotency key n for a new request. It fails the test if the key is in use.
func (f *fixture) claimIdempotencyKey(n int) *idempotency.Record {
	f.t.Helper()
	c, a, err := f.ClaimIdempotencyKey(timeoutContext(f.t), idempotencyKey(n), newRequestID())
	if c == nil {
		f.t.Fatalf("key is in use: %v, %v", a, err)
	}
	return c
}

// admitIdempotentRequest admits the request that has claimed an idempotency key with the record c.
func (f *fixture) admitIdempotentRequest(c *idempotency.Record) *Admission {
	f.t.Helper()
	adm, err := f.Admit(timeoutContext(f.t), queue.Ticket{Key: "key_bot"}, func() Plan {
		p := newPlan(c.RequestID())
		p.Attempt.Idempotency = c
		return p
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return adm
}

// retryIdempotent retries the request with the idempotency key n. It returns "executed" if the request may run again,
// "replayed" if it gets the stored response, which must equal want, and otherwise the error code.
func (f *fixture) retryIdempotent(n int, want *idempotency.Response) string {
	f.t.Helper()
	c, a, err := f.ClaimIdempotencyKey(timeoutContext(f.t), idempotencyKey(n), newRequestID())
	var clientErr *bulkhead.Error
	switch {
	case errors.As(err, &clientErr):
		return string(clientErr.Code)
	case c != nil:
		return "executed"
	case a.ContentType != want.ContentType || !bytes.Equal(a.Body, want.Body):
		f.t.Errorf("replayed a different response: %s, %d bytes", a.ContentType, len(a.Body))
	}
	return "replayed"
}

func responseOfSize(size int) *idempotency.Response {
	return &idempotency.Response{ContentType: "text/x", Body: bytes.Repeat([]byte("0123456789abcdef"), size/16)}
}

// The test simulates a crash with one request at each step of its processing, with and without checkpoints
// around the steps. It then checks the result of retrying each request with its idempotency key.
func TestIdempotencyKeysSurviveCrashAtEachStep(t *testing.T) {
	t.Parallel()
	const free = "executed"
	const consumed = "idempotency_key_consumed"
	const replayed = "replayed"
	response := responseOfSize(200 << 10)
	failed := Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502}
	withResponse := servedResult(3, 4)
	withResponse.Response = response
	next := func(f *fixture, adm *Admission) {
		rec := newAttempt(adm.currentAttempt.Request)
		rec.Idempotency = adm.currentAttempt.Idempotency
		if err := adm.NextAttempt(timeoutContext(f.t), Plan{Attempt: rec}, failed); err != nil {
			f.t.Fatal(err)
		}
	}
	steps := []struct {
		name string
		life func(f *fixture, c *idempotency.Record)
		want string
	}{
		{"claimed", func(*fixture, *idempotency.Record) {}, free},
		{"claim written, no intent", func(f *fixture, c *idempotency.Record) { f.writeIdempotencyRecords(c) }, free},
		{"intent", func(f *fixture, c *idempotency.Record) { f.admitIdempotentRequest(c) }, consumed},
		{"half a response", func(f *fixture, c *idempotency.Record) {
			f.admitIdempotentRequest(c)
			f.idempotencyKeys.AddChunk(1, idempotency.Chunk{Key: c.Key.ID, Remaining: 10, Data: make([]byte, 10)})
			f.writeIdempotencyRecords(c)
		}, consumed},
		{"response, no receipt", func(f *fixture, c *idempotency.Record) {
			f.admitIdempotentRequest(c)
			f.storeResponse(c, response)
		}, consumed},
		{"served", func(f *fixture, c *idempotency.Record) { f.settle(f.admitIdempotentRequest(c), withResponse) }, replayed},
		{"served, response not stored", func(f *fixture, c *idempotency.Record) { f.settle(f.admitIdempotentRequest(c), servedResult(3, 4)) }, consumed},
		{"served by the second attempt", func(f *fixture, c *idempotency.Record) {
			adm := f.admitIdempotentRequest(c)
			next(f, adm)
			f.settle(adm, withResponse)
		}, replayed},
		{"failed without a charge", func(f *fixture, c *idempotency.Record) { f.settle(f.admitIdempotentRequest(c), failed) }, free},
		{"failed, perhaps charged", func(f *fixture, c *idempotency.Record) {
			r := failed
			r.Unknown = true
			f.settle(f.admitIdempotentRequest(c), r)
		}, consumed},
		{"failed and charged", func(f *fixture, c *idempotency.Record) {
			r := failed
			r.Usage = servedResult(1, 1).Usage
			f.settle(f.admitIdempotentRequest(c), r)
		}, consumed},
		{"between two attempts", func(f *fixture, c *idempotency.Record) {
			r := f.admitIdempotentRequest(c).buildReceipt(failed)
			if _, err := f.appendReceipt(journal.KindSettle, journal.Written, r, nil); err != nil {
				f.t.Fatal(err)
			}
		}, free},
		{"second attempt", func(f *fixture, c *idempotency.Record) { next(f, f.admitIdempotentRequest(c)) }, consumed},
		{"refused", func(f *fixture, c *idempotency.Record) {
			if err := f.RecordRefusal(newAttempt(c.RequestID()).Receipt, receipt.Details{}, bulkhead.RefusedLimit); err != nil {
				f.t.Fatal(err)
			}
		}, free},
	}
	for _, when := range checkpointTimingVariants() {
		t.Run("checkpoint "+when, func(t *testing.T) {
			t.Parallel()
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			f := openFixture(t, dir, ledger)
			claims := make([]*idempotency.Record, len(steps))
			for n := range steps {
				claims[n] = f.claimIdempotencyKey(n)
			}
			if when == "before" || when == "both" {
				f.mustCheckpoint()
			}
			for n, step := range steps {
				step.life(f, claims[n])
			}
			if when == "after" || when == "both" {
				f.mustCheckpoint()
			}
			if err := f.journal.Sync(timeoutContext(t)); err != nil {
				t.Fatal(err)
			}
			image := copyFilesAsAfterCrash(t, dir)
			for _, after := range []string{"a crash", "a clean shutdown"} {
				again := openFixture(t, image, ledger)
				for n, step := range steps {
					if got := again.retryIdempotent(n, response); got != step.want {
						t.Errorf("%s, then %s: the retry is %s, want %s", step.name, after, got, step.want)
					}
				}
				if err := again.Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// The test cuts the journal off after each of its writes, as a power failure could. At each point, a retry
// may be executed only if the original was never sent, and must get the stored response if the client may
// have received it.
func TestIdempotencyKeysSurvivePowerFailure(t *testing.T) {
	t.Parallel()
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	f := openFixture(t, dir, ledger)
	response := responseOfSize(700 << 10)
	adm := f.admitIdempotentRequest(f.claimIdempotencyKey(1))
	sent := f.LastSeq()
	r := servedResult(1, 2)
	r.Response = response
	f.settle(adm, r)
	received := f.LastSeq()
	image := copyFilesAsAfterCrash(t, dir)
	names, err := filepath.Glob(filepath.Join(image, "journal", "*.seg"))
	if err != nil || len(names) < 2 {
		t.Fatalf("segments %v, %v", names, err)
	}
	tried := map[string]int{}
	for i := len(names) - 1; i >= 0; i-- {
		whole, err := os.ReadFile(names[i])
		if err != nil {
			t.Fatal(err)
		}
		header, err := segment.ParseHeader(whole)
		if err != nil {
			t.Fatal(err)
		}
		var ends []int64
		var last []uint64
		groups := segment.NewReader(bytes.NewReader(whole), header)
		for groups.Next() {
			ends = append(ends, groups.Offset())
			last = append(last, groups.Group().Last)
		}
		for n := len(ends) - 1; n >= 0; n-- {
			clear(whole[ends[n]:])
			if err := os.WriteFile(names[i], whole, 0o600); err != nil {
				t.Fatal(err)
			}
			want := "executed"
			if last[n] >= sent {
				want = "idempotency_key_consumed"
			}
			if last[n] >= received {
				want = "replayed"
			}
			again := openFixture(t, copyFilesAsAfterCrash(t, image), ledger)
			if got := again.retryIdempotent(1, response); got != want {
				t.Errorf("cut after record %d (intent %d, receipt %d): the retry is %s, want %s", last[n], sent, received, got, want)
			}
			tried[want]++
			if err := again.Close(); err != nil {
				t.Error(err)
			}
		}
		if err := os.Remove(names[i]); err != nil {
			t.Fatal(err)
		}
	}
	if tried["executed"] == 0 || tried["idempotency_key_consumed"] < 2 || tried["replayed"] == 0 {
		t.Errorf("cuts tried: %v", tried)
	}
}

// A request with an idempotency key is admitted only once the replicas have the journal record that announces it.
// They also get the stored response, so another node can replay it after a failover.
func TestIdempotencyKeysSurviveFailover(t *testing.T) {
	ledger := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		f, replica := openReplicated(t, t.TempDir(), ledger, nil, "")
		defer f.Close()
		c := f.claimIdempotencyKey(1)
		replica.PauseAcks()
		_, err := f.Admit(t.Context(), queue.Ticket{Key: "key_bot"}, func() Plan {
			p := newPlan(c.RequestID())
			p.Attempt.Idempotency = c
			return p
		})
		if clientErr := bulkhead.AsError(err); clientErr.Code != ErrReplicationTimeout.Code {
			t.Fatalf("Admit without acknowledgments = %v, want a replication timeout", err)
		}
		replica.ResumeAcks()
		response := responseOfSize(100 << 10)
		r := servedResult(1, 2)
		r.Response = response
		adm := f.admitIdempotentRequest(f.claimIdempotencyKey(1))
		replica.PauseAcks()
		if _, err := adm.Settle(t.Context(), r); ClientError(err).Code != ErrReplicationTimeout.Code {
			t.Fatalf("Settle without acknowledgments = %v, want a replication timeout", err)
		}
		rec := newAttempt(newRequestID()).Receipt
		rec.Status = 200
		if got, err := f.retryIdempotent(1, response), f.RecordReplay(t.Context(), rec, receipt.Details{}); got != "replayed" || !IsSettled(err) {
			t.Errorf("without acknowledgments, the retry is %s and RecordReplay = %v; want replayed and a settled error", got, err)
		}
		replica.ResumeAcks()
		rec.Request = newRequestID()
		if err := f.RecordReplay(t.Context(), rec, receipt.Details{}); err != nil {
			t.Error(err)
		}
		successorDir := t.TempDir()
		replica.WriteTo(filepath.Join(successorDir, "journal"))
		next := openFixture(t, successorDir, ledger)
		defer next.Close()
		if got := next.retryIdempotent(1, response); got != "replayed" {
			t.Errorf("after the failover, the retry is %s", got)
		}
	})
}

// If the journal has no space for a response, the request still gets its receipt, and no part of the response is ever
// replayed.
func TestResponseIsNotStoredForIdempotentRetryWhenJournalIsFull(t *testing.T) {
	t.Parallel()
	cfg := accountantConfigForDir(t.TempDir())
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 512<<10
	f := openFixtureWithConfig(t, cfg, accountingtest.NewLedger(t))
	r := servedResult(1, 2)
	r.Response = responseOfSize(100 << 10)
	adm := f.admitIdempotentRequest(f.claimIdempotencyKey(1))
	for err := error(nil); err == nil; { // until the quota is used up
		_, err = f.Admit(timeoutContext(t), queue.Ticket{Key: "key_bot"}, func() Plan { return newPlan(newRequestID()) })
	}
	f.settle(adm, r)
	if got := f.retryIdempotent(1, r.Response); got != "idempotency_key_consumed" {
		t.Errorf("the retry is %s", got)
	}
}
