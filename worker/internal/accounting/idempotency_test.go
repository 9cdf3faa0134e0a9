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

func keyOf(n int) idempotency.Key {
	return idempotency.Key{ID: idempotency.Digest{byte(n)}, Body: idempotency.Digest{1}}
}

// claim claims key n for a new request, which must get it.
func (d *desk) claim(n int) *idempotency.Record {
	d.t.Helper()
	c, a, err := d.ClaimIdempotencyKey(within(d.t), keyOf(n), newID())
	if c == nil {
		d.t.Fatalf("key is in use: %v, %v", a, err)
	}
	return c
}

func (d *desk) admitClaim(c *idempotency.Record) *Admission {
	d.t.Helper()
	e, err := d.Admit(within(d.t), queue.Ticket{Key: "key_bot"}, func() Plan {
		p := planOf(c.RequestID())
		p.Attempt.Idempotency = c
		return p
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return e
}

// retry says what a retry of the request with key n comes to: an error code, "repeated"
// for the answer want, or "carried out".
func (d *desk) retry(n int, want *idempotency.Response) string {
	d.t.Helper()
	c, a, err := d.ClaimIdempotencyKey(within(d.t), keyOf(n), newID())
	var told *bulkhead.Error
	switch {
	case errors.As(err, &told):
		return string(told.Code)
	case c != nil:
		return "carried out"
	case a.ContentType != want.ContentType || !bytes.Equal(a.Body, want.Body):
		d.t.Errorf("another answer than was given: %s, %d bytes", a.ContentType, len(a.Body))
	}
	return "repeated"
}

func answerOf(size int) *idempotency.Response {
	return &idempotency.Response{ContentType: "text/x", Body: bytes.Repeat([]byte("0123456789abcdef"), size/16)}
}

// TestCrashPointsOfKeys kills the process when it has requests with idempotency keys at
// every step of their lives, with and without checkpoints before and after the steps.
func TestCrashPointsOfKeys(t *testing.T) {
	t.Parallel()
	const free, spent, repeated = "carried out", "idempotency_key_consumed", "repeated"
	answer := answerOf(200 << 10)
	failed := Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502}
	withAnswer := served(3, 4)
	withAnswer.Response = answer
	next := func(d *desk, e *Admission) {
		line := lineOf(e.line.Request)
		line.Idempotency = e.line.Idempotency
		if err := e.NextAttempt(within(d.t), Plan{Attempt: line}, Result{Outcome: bulkhead.Failed, Code: "upstream_error", Status: 502}); err != nil {
			d.t.Fatal(err)
		}
	}
	lives := []struct {
		name string
		life func(d *desk, c *idempotency.Record)
		want string
	}{
		{"claimed", func(*desk, *idempotency.Record) {}, free},
		{"claim written, no intent", func(d *desk, c *idempotency.Record) { d.writeIdempotencyRecords(c) }, free},
		{"intent", func(d *desk, c *idempotency.Record) { d.admitClaim(c) }, spent},
		{"half an answer", func(d *desk, c *idempotency.Record) {
			d.admitClaim(c)
			d.idempotencyKeys.AddChunk(1, idempotency.Chunk{Key: c.Key.ID, Remaining: 10, Data: make([]byte, 10)})
			d.writeIdempotencyRecords(c)
		}, spent},
		{"answer, no receipt", func(d *desk, c *idempotency.Record) { d.admitClaim(c); d.storeResponse(c, answer) }, spent},
		{"served", func(d *desk, c *idempotency.Record) { d.settle(d.admitClaim(c), withAnswer) }, repeated},
		{"served, nothing kept", func(d *desk, c *idempotency.Record) { d.settle(d.admitClaim(c), served(3, 4)) }, spent},
		{"served by the second attempt", func(d *desk, c *idempotency.Record) {
			e := d.admitClaim(c)
			next(d, e)
			d.settle(e, withAnswer)
		}, repeated},
		{"failed without a charge", func(d *desk, c *idempotency.Record) { d.settle(d.admitClaim(c), failed) }, free},
		{"failed, perhaps charged", func(d *desk, c *idempotency.Record) {
			r := failed
			r.Unknown = true
			d.settle(d.admitClaim(c), r)
		}, spent},
		{"failed and charged", func(d *desk, c *idempotency.Record) {
			r := failed
			r.Usage = served(1, 1).Usage
			d.settle(d.admitClaim(c), r)
		}, spent},
		{"between two attempts", func(d *desk, c *idempotency.Record) {
			r := d.admitClaim(c).receipt(failed)
			if _, err := d.append(journal.KindSettle, journal.Written, r, nil); err != nil {
				d.t.Fatal(err)
			}
		}, free},
		{"second attempt", func(d *desk, c *idempotency.Record) { next(d, d.admitClaim(c)) }, spent},
		{"refused", func(d *desk, c *idempotency.Record) {
			if err := d.RecordRefusal(lineOf(c.RequestID()).Receipt, receipt.Details{}, bulkhead.RefusedLimit); err != nil {
				d.t.Fatal(err)
			}
		}, free},
	}
	for _, when := range []string{"", "before", "after", "both"} {
		t.Run("checkpoint "+when, func(t *testing.T) {
			t.Parallel()
			dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
			d := open(t, dir, ledger)
			claims := make([]*idempotency.Record, len(lives))
			for n := range lives {
				claims[n] = d.claim(n)
			}
			if when == "before" || when == "both" {
				d.mustCheckpoint()
			}
			for n, l := range lives {
				l.life(d, claims[n])
			}
			if when == "after" || when == "both" {
				d.mustCheckpoint()
			}
			if err := d.journal.Sync(within(t)); err != nil {
				t.Fatal(err)
			}
			image := copyDir(t, dir)
			for _, after := range []string{"a crash", "a proper end"} {
				again := open(t, image, ledger)
				for n, l := range lives {
					if got := again.retry(n, answer); got != l.want {
						t.Errorf("%s, then %s: the retry is %s, want %s", l.name, after, got, l.want)
					}
				}
				if err := again.Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// TestPowerCutsOfKeys ends a journal behind each of its writes, as a power cut does. At
// each point a retry is carried out only if nothing was sent before, and gets the answer
// if the client may have got it.
func TestPowerCutsOfKeys(t *testing.T) {
	t.Parallel()
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	d := open(t, dir, ledger)
	answer := answerOf(700 << 10)
	e := d.admitClaim(d.claim(1))
	sent := d.LastSeq()
	r := served(1, 2)
	r.Response = answer
	d.settle(e, r)
	received := d.LastSeq()
	image := copyDir(t, dir)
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
			ends, last = append(ends, groups.Offset()), append(last, groups.Group().Last)
		}
		for n := len(ends) - 1; n >= 0; n-- {
			clear(whole[ends[n]:])
			if err := os.WriteFile(names[i], whole, 0o600); err != nil {
				t.Fatal(err)
			}
			want := "carried out"
			if last[n] >= sent {
				want = "idempotency_key_consumed"
			}
			if last[n] >= received {
				want = "repeated"
			}
			again := open(t, copyDir(t, image), ledger)
			if got := again.retry(1, answer); got != want {
				t.Errorf("cut behind record %d (intent %d, receipt %d): the retry is %s, want %s", last[n], sent, received, got, want)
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
	if tried["carried out"] == 0 || tried["idempotency_key_consumed"] < 2 || tried["repeated"] == 0 {
		t.Errorf("cuts tried: %v", tried)
	}
}

// TestKeysSurviveTheNode: the answer is in the copies, and nothing is sent before they
// know of the request.
func TestKeysSurviveTheNode(t *testing.T) {
	l := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		d, copies := copied(t, t.TempDir(), l, nil, "")
		defer d.Close()
		c := d.claim(1)
		copies.PauseAcks()
		_, err := d.Admit(t.Context(), queue.Ticket{Key: "key_bot"}, func() Plan {
			p := planOf(c.RequestID())
			p.Attempt.Idempotency = c
			return p
		})
		if told := bulkhead.AsError(err); told.Code != ErrReplicationTimeout.Code {
			t.Fatalf("admitted before the copies know the key: %v", err)
		}
		copies.ResumeAcks()
		answer := answerOf(100 << 10)
		r := served(1, 2)
		r.Response = answer
		e := d.admitClaim(d.claim(1))
		copies.PauseAcks()
		if _, err := e.Settle(t.Context(), r); ClientError(err).Code != ErrReplicationTimeout.Code {
			t.Fatalf("settled without copies: %v", err)
		}
		line := lineOf(newID()).Receipt
		line.Status = 200
		if got, err := d.retry(1, answer), d.RecordReplay(t.Context(), line, receipt.Details{}); got != "repeated" || !IsSettled(err) {
			t.Errorf("the retry is %s before the copies know the receipt: %v", got, err)
		}
		copies.ResumeAcks()
		line.Request = newID()
		if err := d.RecordReplay(t.Context(), line, receipt.Details{}); err != nil {
			t.Error(err)
		}
		there := t.TempDir()
		copies.WriteTo(filepath.Join(there, "journal"))
		next := open(t, there, l)
		defer next.Close()
		if got := next.retry(1, answer); got != "repeated" {
			t.Errorf("after the take-over the retry is %s", got)
		}
	})
}

// TestAnswersWithoutSpace: an answer that the journal cannot take does not keep its
// receipt from being written, nor is a part of it ever repeated.
func TestAnswersWithoutSpace(t *testing.T) {
	t.Parallel()
	cfg := configIn(t.TempDir())
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 512<<10
	d := openWith(t, cfg, accountingtest.NewLedger(t))
	r := served(1, 2)
	r.Response = answerOf(100 << 10)
	e := d.admitClaim(d.claim(1))
	for err := error(nil); err == nil; { // until the quota is used up
		_, err = d.Admit(within(t), queue.Ticket{Key: "key_bot"}, func() Plan { return planOf(newID()) })
	}
	d.settle(e, r)
	if got := d.retry(1, r.Response); got != "idempotency_key_consumed" {
		t.Errorf("the retry is %s", got)
	}
}
