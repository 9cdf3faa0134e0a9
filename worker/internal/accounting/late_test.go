package accounting

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// tailOf is what a keeper puts aside when it gives up the journal in dir.
func tailOf(t testing.TB, dir string) (name string, tail []byte) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "journal", "*.seg"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		h, err := segment.ParseHeader(b)
		if err != nil {
			t.Fatal(err)
		}
		r := segment.NewReader(bytes.NewReader(b), h)
		for r.Next() {
		}
		name, tail = fmt.Sprintf("%x%s", r.Chain(), segment.TruncatedExt), append(tail, b[:r.Offset()]...)
	}
	return name, tail
}

// bringTail puts a tail where keepers put it.
func bringTail(t testing.TB, dir, name string, tail []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "journal", name), tail, 0o600); err != nil {
		t.Fatal(err)
	}
}

// openCopied goes on with the journal in dir in the next epoch, with copies.
func openCopied(t testing.TB, dir string, l *accountingtest.Ledger, limits *manifest.Limits) *desk {
	t.Helper()
	d, _ := copied(t, dir, l, limits, "")
	return d
}

// TestTails: a node is cut off and goes on; other nodes have copies of different
// length; another node takes over from the shortest and goes on; then the tails come,
// in any order, more than once, between crashes and further take-overs that forget
// some of it. In the end every intent that was ever synced has one outcome, the one
// that the tail tells where nobody had given it another, and the counters agree.
func TestTails(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 7))
			l, dir := accountingtest.NewLedger(t), t.TempDir()
			d := openCopied(t, dir, l, nil)
			gone, cancel := context.WithCancel(t.Context())
			cancel() // who waits for copies gives up at once; the record is there
			sent, told := map[string]bool{}, map[string]int64{}
			work := func(n int) {
				var open []*Admission
				for range n {
					e := d.admit(newID())
					sent[string(e.line.Request)] = true
					if open = append(open, e); rng.IntN(3) > 0 {
						i := rng.IntN(len(open))
						e = open[i]
						open = append(open[:i], open[i+1:]...)
						output := int64(1 + rng.IntN(9))
						if _, err := e.Settle(gone, served(1, output)); err != nil && !errors.Is(err, errUncommitted) && !errors.Is(err, context.Canceled) {
							t.Fatal(err)
						}
						told[string(e.line.Request)] = output
					}
				}
				if err := d.journal.Sync(within(t)); err != nil {
					t.Fatal(err)
				}
			}
			work(5)
			there := copyDir(t, dir) // what the next owner has
			before := read(t, d.journal)
			tails, whole := map[string][]byte{}, seed%4 == 0 // the whole tail comes, and nothing else does
			for range 3 {
				if whole {
					clear(tails)
				}
				work(1 + rng.IntN(6))
				name, tail := tailOf(t, copyDir(t, dir))
				tails[name] = tail
			}
			d.Close()
			for round := range 4 {
				d = openCopied(t, there, l, nil)
				if round == 0 {
					work(3)
				}
				forget := !whole && rng.IntN(3) == 0
				if !forget && rng.IntN(2) == 0 {
					d.bookAll() // from then on a start reads from the checkpoint on
				}
				if rng.IntN(2) == 0 {
					d.mustCheckpoint()
				}
				forgotten := copyDir(t, there) // the next one may know nothing of what follows
				for name, tail := range tails {
					if rng.IntN(2) == 0 {
						bringTail(t, there, name, tail)
						d.bookTails()
					}
				}
				crashed := copyDir(t, there)
				if forget {
					name, tail := tailOf(t, crashed)
					tails[name] = tail
					crashed = forgotten
				}
				d.Close()
				there = crashed
			}
			d = openCopied(t, there, l, nil)
			for name, tail := range tails {
				bringTail(t, there, name, tail)
			}
			d.bookTails()
			if left, err := d.journal.TruncatedFiles(); len(left) > 0 || err != nil {
				t.Errorf("tails are left: %v, %v", left, err)
			}
			all := d.audit()
			for id := range sent {
				if q := all[id]; q == nil {
					t.Errorf("request %s is missing", id)
				} else if before[id] == nil && whole && q.last.Usage.Output != told[id] {
					t.Errorf("request %s: %+v, the tail tells of %d tokens", id, q.last, told[id])
				}
			}
			if len(all) != len(sent) {
				t.Errorf("%d requests are on the books, %d were sent", len(all), len(sent))
			}
			d.bookAll()
		})
	}
}

// TestTailOfUnconfirmedIntents: where a limit is in force nothing goes upstream before
// the copies have confirmed the intent, so what was cut off has cost nothing.
func TestTailOfUnconfirmedIntents(t *testing.T) {
	l := accountingtest.NewLedger(t)
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		d, copies := copied(t, dir, l, generous(), "")
		there := copyDir(t, dir)
		copies.PauseAcks()
		go d.tryAdmit()
		synctest.Wait()
		name, tail := tailOf(t, copyDir(t, dir))
		time.Sleep(time.Minute)
		d.Close()

		next := openCopied(t, there, l, generous())
		defer next.Close()
		bringTail(t, there, name, tail)
		time.Sleep(2 * time.Second) // it looks by itself
		synctest.Wait()
		if got := outcomes(next.audit()); len(got) > 0 {
			t.Errorf("booked %v", got)
		}
		if left, err := next.journal.TruncatedFiles(); len(left) > 0 || err != nil {
			t.Errorf("tails are left: %v, %v", left, err)
		}
	})
}

// TestPast: it survives its own encoding, and knows no more than it may.
func TestPast(t *testing.T) {
	var p past
	for e := range uint64(maxSpans + 10) {
		p.begin(bulkhead.Epoch(2*e+1), 10*e+1)
	}
	p.add(bulkhead.Epoch(2*maxSpans+1), 10*maxSpans+14)
	b := p.append(nil)
	if len(b) > journal.MaxData {
		t.Errorf("%d bytes do not fit a record", len(b))
	}
	var q past
	q.follow(journal.Record{Kind: journal.KindEpochHistory, Data: b, Epoch: 2*maxSpans + 19})
	for _, c := range []struct {
		epoch bulkhead.Epoch
		seq   uint64
		has   bool
	}{
		{2*maxSpans + 1, 10*maxSpans + 14, true}, {2*maxSpans + 1, 10*maxSpans + 15, false},
		{2*maxSpans + 3, 10*maxSpans + 20, true}, {2*maxSpans + 3, 10*maxSpans + 21, false},
		{2*maxSpans + 19, 1 << 40, true}, {1, 1 << 40, true}, {2 * maxSpans, 1 << 40, true},
	} {
		if q.has(c.epoch, c.seq) != c.has {
			t.Errorf("record %d of epoch %d: %t", c.seq, c.epoch, !c.has)
		}
	}
}

// TestTailOfARetry: a request needed two attempts, and the copy that goes on ends
// before the first, between the two, or behind both. It has one final receipt, and
// holds nothing of a limit any more.
func TestTailOfARetry(t *testing.T) {
	for _, known := range []int{0, 1, 2} {
		t.Run(fmt.Sprint(known, " attempts are known"), func(t *testing.T) {
			l, dir := accountingtest.NewLedger(t), t.TempDir()
			d := openCopied(t, dir, l, nil)
			var there string
			reached := func(attempts int) {
				if err := d.journal.Sync(within(t)); err != nil {
					t.Fatal(err)
				}
				if attempts == known {
					there = copyDir(t, dir)
				}
			}
			reached(0)
			e := d.admit(newID())
			reached(1)
			if err := e.NextAttempt(t.Context(), Plan{Attempt: e.line}, Result{Outcome: bulkhead.Failed, Code: "upstream_unreachable", Status: 502}); err != nil {
				t.Fatal(err)
			}
			reached(2)
			gone, cancel := context.WithCancel(t.Context())
			cancel()
			_, _ = e.Settle(gone, served(3, 4)) // the copies do not confirm it
			if err := d.journal.Sync(within(t)); err != nil {
				t.Fatal(err)
			}
			name, tail := tailOf(t, copyDir(t, dir))
			d.Close()

			next := openCopied(t, there, l, nil)
			bringTail(t, there, name, tail)
			next.bookTails()
			for id, q := range next.audit() { // which wants one final receipt
				if known < 2 && q.last.Usage.Output != 4 {
					t.Errorf("request %s: %+v", id, q.last)
				}
			}
			if open := next.limits.OpenIDs(); len(open) > 0 {
				t.Errorf("reservations %v are open", open)
			}
			there = copyDir(t, there)
			next.Close()
			again := openCopied(t, there, l, nil)
			defer again.Close()
			again.audit()
			if open := again.limits.OpenIDs(); len(open) > 0 {
				t.Errorf("reservations %v are open after a restart", open)
			}
		})
	}
}
