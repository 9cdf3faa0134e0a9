package auditlog

import (
	"context"
	"crypto/rand"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"go.uber.org/zap"
)

// EventRecorder records events. Recorder implements it.
type EventRecorder interface {
	Record(ctx context.Context, log string, e audit.Event) error
}

const (
	refusalPeriod = time.Minute
	maxRefusers   = 64 // addresses counted separately per period
)

// AuthFailures counts invalid credentials and records the counts. Single attempts are not
// recorded, since an attacker could fill the trail with them. Every minute it records
// one event per port and address, for at most 64 of them, and one event without an
// address for all others. Its methods may be called concurrently.
type AuthFailures struct {
	log *zap.Logger

	mu     sync.Mutex
	counts map[refuser]int64
	others int64
}

type refuser struct {
	port string
	addr netip.Addr
}

// NewAuthFailures returns an empty Refusals. log may be nil.
func NewAuthFailures(log *zap.Logger) *AuthFailures {
	if log == nil {
		log = zap.NewNop()
	}
	return &AuthFailures{log: log, counts: map[refuser]int64{}}
}

// Add counts one invalid credential from addr. port is the port's name, such as
// "admin". It does not block.
func (f *AuthFailures) Add(port string, addr netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.add(refuser{port, addr.Unmap()}, 1)
}

func (f *AuthFailures) add(who refuser, n int64) {
	if _, known := f.counts[who]; known || len(f.counts) < maxRefusers {
		f.counts[who] += n
		return
	}
	f.others += n
}

// Run records the counts every minute and when ctx ends. Counts that cannot be recorded
// are kept for the next time.
func (f *AuthFailures) Run(ctx context.Context, t EventRecorder) {
	tick := time.NewTicker(refusalPeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			f.flush(ctx, t)
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			f.flush(last, t)
			return
		}
	}
}

// flush records all counts concurrently, so that they share a command.
func (f *AuthFailures) flush(ctx context.Context, t EventRecorder) {
	f.mu.Lock()
	counts, others := f.counts, f.others
	f.counts, f.others = map[refuser]int64{}, 0
	f.mu.Unlock()
	var wg sync.WaitGroup
	tell := func(who refuser, n int64) {
		wg.Go(func() {
			if err := t.Record(ctx, audit.Platform, refusalEvent(who, n)); err != nil {
				f.log.Warn("refused credentials are not in the audit trail yet", zap.Error(err))
				f.keep(who, n)
			}
		})
	}
	for who, n := range counts {
		tell(who, n)
	}
	if others > 0 {
		tell(refuser{}, others)
	}
	wg.Wait()
}

func (f *AuthFailures) keep(who refuser, n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if who == (refuser{}) {
		f.others += n
		return
	}
	f.add(who, n)
}

func refusalEvent(who refuser, n int64) audit.Event {
	e := audit.Event{
		Op: strings.ToLower(rand.Text()), Phase: audit.Single, Action: ActionRefused,
		Actor: audit.Actor{Method: "none"}, Result: audit.Denied, Count: n,
	}
	if who.port != "" {
		e.Object = "port " + who.port
	}
	if who.addr.IsValid() {
		e.Actor.Address = who.addr.String()
	}
	return e
}

// Pending returns the number of addresses and of invalid credentials that are not
// recorded yet.
func (f *AuthFailures) Pending() (addresses int, total int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	total = f.others
	for _, n := range f.counts {
		total += n
	}
	return len(f.counts), total
}
