package limits_test

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

// journalRecord is a simplified journal record. It holds either a reservation made before a provider call (an
// intent) or the usage with which such a reservation ended.
type journalRecord struct {
	intent       *limits.Intent
	id           uint64
	tokens       int64
	cost         bulkhead.Money
	usageUnknown bool
}

func replayJournal(t *rapid.T, l *limits.Limiter, records []journalRecord) {
	for _, r := range records {
		switch {
		case r.intent != nil:
			l.Reapply(*r.intent)
		case r.usageUnknown:
			l.SettleUncertainID(r.id, 0, 0)
		default:
			l.SettleID(r.id, r.tokens, r.cost)
		}
	}
}

// TestJournalReplayRebuildsSameCountersAsRunningLimiter writes a journal while requests run, with intents in
// a different order than their reservations, and takes a checkpoint at a random moment. The states rebuilt
// from the checkpoint and from the whole journal must both match the live state.
func TestJournalReplayRebuildsSameCountersAsRunningLimiter(t *testing.T) {
	policy := tenantConfig("Europe/Berlin", &manifest.Limits{Daily: &manifest.Window{Tokens: new(int64(5000))}})
	rapid.Check(t, func(t *rapid.T) {
		live, err := limits.New("acme", policy)
		if err != nil {
			t.Fatal(err)
		}
		now := time.Date(2026, 3, 28, 22, 0, 0, 0, time.UTC)
		var journal []journalRecord
		// reserved holds the reservations that are not in the journal yet, and sent holds those that are.
		var reserved, sent []*limits.Reservation
		var snapshot []byte
		head, headRead := 0, false
		take := func(from *[]*limits.Reservation) *limits.Reservation {
			i := rapid.IntRange(0, len(*from)-1).Draw(t, "which")
			r := (*from)[i]
			*from = slices.Delete(*from, i, i+1)
			return r
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 5).Draw(t, "step") {
			case 0, 1:
				if v := live.Reserve(newRequest(now, rapid.Int64Range(0, 50).Draw(t, "in"), 20)); v.Reservation != nil {
					reserved = append(reserved, v.Reservation)
				}
			case 2:
				if len(reserved) > 0 {
					r := take(&reserved)
					tokens, cost := live.Reserved(r)
					journal = append(journal, journalRecord{intent: &limits.Intent{
						Scope: limits.Scope{Project: "p", Env: "prod", Account: "a"},
						ID:    r.ID, Tokens: tokens, Cost: cost, At: now,
					}})
					sent = append(sent, r)
				}
			case 3:
				if len(sent) > 0 {
					r := take(&sent)
					tokens, cost := live.Reserved(r)
					rec := journalRecord{id: r.ID, tokens: tokens, cost: cost, usageUnknown: rapid.Bool().Draw(t, "unknown")}
					if !rec.usageUnknown {
						rec.tokens, rec.cost = tokens/2, cost/3
					}
					live.Settle(r, rec.tokens, rec.cost)
					if headRead && snapshot == nil && rapid.Bool().Draw(t, "checkpoint between settle and its record") {
						snapshot = live.Snapshot()
					}
					journal = append(journal, rec)
				}
			case 4:
				// Read the journal position first and take the snapshot in a later step.
				if !headRead {
					head, headRead = len(journal), true
				} else if snapshot == nil {
					snapshot = live.Snapshot()
				}
			case 5:
				if len(reserved) > 0 {
					// In the worker, no time passes between making a reservation and writing it to the journal.
					break
				}
				now = now.Add(time.Duration(rapid.Int64Range(0, int64(3*time.Hour)).Draw(t, "pass")))
			}
		}
		for _, r := range reserved { // these requests were admitted but never sent to a provider
			live.Cancel(r)
		}
		var open []uint64
		for _, r := range sent {
			open = append(open, r.ID)
		}
		slices.Sort(open)

		checkRebuild := func(name string, snapshot []byte, records []journalRecord) {
			l := rebuildLimiter(t, policy, snapshot, records, open)
			if got := l.OpenIDs(); !slices.Equal(got, open) {
				t.Fatalf("%s: open %v, live %v", name, got, open)
			}
			if got, want := remainingTokens(l, now), remainingTokens(live, now); got != want {
				t.Fatalf("%s: %d tokens are left today, live %d", name, got, want)
			}
			for _, id := range open {
				l.SettleUncertainID(id, 0, 0)
			}
		}
		checkRebuild("whole journal", nil, journal)
		if snapshot != nil {
			checkRebuild("checkpoint and later records", snapshot, journal[head:])
		}
	})
}

// rebuildLimiter creates a limiter as recovery does: it restores snapshot unless that is nil, replays the records,
// and cancels all reservations that are not listed in open.
func rebuildLimiter(t *rapid.T, cfg *control.TenantConfig, snapshot []byte, records []journalRecord, open []uint64) *limits.Limiter {
	l, err := limits.New("acme", cfg)
	if err != nil {
		t.Fatal(err)
	}
	if snapshot != nil {
		if err := l.Restore(snapshot); err != nil {
			t.Fatal(err)
		}
	}
	replayJournal(t, l, records)
	for _, id := range l.OpenIDs() {
		if !slices.Contains(open, id) {
			l.CancelID(id)
		}
	}
	return l
}

// remainingTokens returns how many output tokens a request would be granted now.
func remainingTokens(l *limits.Limiter, now time.Time) int64 {
	a := newRequest(now, 0, 1<<40)
	a.MinOutput = 1
	v := l.Reserve(a)
	if v.Reservation == nil {
		return 0
	}
	l.Cancel(v.Reservation)
	return v.Reservation.Output
}

func TestReplayingSameReservationWithMoreTokensRaisesReservedAmount(t *testing.T) {
	l := newLimiter(t, &manifest.Limits{Daily: &manifest.Window{Tokens: new(int64(100))}})
	in := limits.Intent{Scope: limits.Scope{Project: "p", Env: "prod", Account: "a"}, ID: 7, Tokens: 60, Cost: 60, At: t0}
	l.Reapply(in)
	l.Reapply(in)
	in.Tokens = 90 // the same reservation, journaled again after it grew
	l.Reapply(in)
	if got := l.OpenIDs(); !slices.Equal(got, []uint64{7}) {
		t.Fatalf("open: %v", got)
	}
	if l.Reserve(newRequest(t0, 0, 11)).Reservation != nil || l.Reserve(newRequest(t0, 0, 10)).Reservation == nil {
		t.Error("the reservation does not hold 90")
	}
	l.SettleUncertainID(7, 0, 0)
	if v := l.Reserve(newRequest(t0, 0, 11)); v.Refusal == nil {
		t.Errorf("an unknown outcome does not count as used: %+v", v)
	}
	if l.SettleID(7, 0, 0) || l.SettleUncertainID(7, 0, 0) || l.CancelID(7) {
		t.Error("a settled reservation was found again")
	}
}

// After a restart, the minute window must continue from the journal's last timestamp, even if the wall
// clock is behind it.
func TestRestoreToleratesWallClockEarlierThanJournalTimestamps(t *testing.T) {
	lim := &manifest.Limits{RequestsPerMinute: new(int64(1))}
	old := newLimiter(t, lim)
	ahead := time.Now().Add(time.Hour).Round(0)
	if e := reserveAndSettle(t, old, newRequest(ahead, 1, 1)); e != nil {
		t.Fatal(e)
	}
	l := newLimiter(t, lim)
	if err := l.Restore(old.Snapshot()); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	e := reserveAndSettle(t, l, newRequest(now, 1, 1))
	wantCode(t, e, bulkhead.RateLimited, "requests_per_minute_exceeded")
	if e := reserveAndSettle(t, l, newRequest(now.Add(e.RetryAfter), 1, 1)); e != nil {
		t.Errorf("refused an hour for a clock that was set back: %v", e)
	}
}

func FuzzRestore(f *testing.F) {
	l := newLimiter(f, nil)
	f.Add(l.Snapshot())
	l.Reserve(newRequest(t0, 10, 10))
	r := l.Reserve(newRequest(t0.Add(time.Second), 10, 10)).Reservation
	l.Extend(r, 5, t0.Add(3*time.Second))
	reserveAndSettle(f, l, newRequest(t0.Add(5*time.Second), 10, 10))
	f.Add(l.Snapshot())
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		l := newLimiter(t, nil)
		if err := l.Restore(b); err != nil {
			return
		}
		l.Snapshot()
	})
}

func BenchmarkReserveSettle(b *testing.B) {
	big := func() *manifest.Limits {
		n := func() *int64 { return new(int64(1 << 50)) }
		w := func() *manifest.Window {
			return &manifest.Window{Requests: n(), Tokens: n(), Cost: new(bulkhead.Money(1 << 60))}
		}
		return &manifest.Limits{RequestsPerMinute: n(), TokensPerMinute: n(), Burst: n(), Concurrency: n(), Daily: w(), Monthly: w()}
	}
	p := tenantConfig("Europe/Berlin", big())
	p.Projects = map[string]manifest.Project{"p": {Limits: big(), Environments: map[string]manifest.Environment{"prod": {Limits: big()}}}}
	p.Accounts = append(p.Accounts, accountWithLimits(big()))
	l, err := limits.New("acme", p)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		v := l.Reserve(newRequest(time.Now(), 100, 100))
		l.Settle(v.Reservation, 150, 200)
	}
}

func BenchmarkRefuse(b *testing.B) {
	l := newLimiter(b, &manifest.Limits{Daily: &manifest.Window{Requests: new(int64(0))}})
	b.ReportAllocs()
	for b.Loop() {
		l.Reserve(newRequest(time.Now(), 100, 100))
	}
}
