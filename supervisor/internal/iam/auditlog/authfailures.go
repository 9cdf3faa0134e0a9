package auditlog

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"go.uber.org/zap"
)

const (
	authFailureFlushInterval = time.Minute
	shutdownFlushTimeout     = time.Second
	maxAuthFailureSources    = 64
)

// AuthFailures counts failed authentications and records the counts in the platform's audit log. Recording
// each attempt would let an attacker flood the log. Instead, it records one event per minute for each of at
// most 64 pairs of port and address, and one event without an address for all other failures. It is safe
// for concurrent use.
type AuthFailures struct {
	log *zap.Logger

	mu                           sync.Mutex
	countsBySource               map[failureSource]int64
	failuresFromUntrackedSources int64 // number of failures from sources beyond the limit of maxAuthFailureSources
}

// failureSource is the origin of failed authentications. The zero value stands for all sources that were not
// counted individually because there were too many.
type failureSource struct {
	port string
	addr netip.Addr
}

// NewAuthFailures returns a counter without failures. log may be nil.
func NewAuthFailures(log *zap.Logger) *AuthFailures {
	if log == nil {
		log = zap.NewNop()
	}
	return &AuthFailures{log: log, countsBySource: map[failureSource]int64{}}
}

// Add counts one failed authentication from addr on a named port, such as "admin". It does no I/O.
func (f *AuthFailures) Add(port string, addr netip.Addr) {
	f.add(failureSource{port: port, addr: addr.Unmap()}, 1)
}

func (f *AuthFailures) add(source failureSource, n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, isTracked := f.countsBySource[source]
	hasRoom := isTracked || len(f.countsBySource) < maxAuthFailureSources
	if hasRoom && source != (failureSource{}) {
		f.countsBySource[source] += n
	} else {
		f.failuresFromUntrackedSources += n
	}
}

// Pending returns the number of sources and the number of failures that are not recorded yet.
func (f *AuthFailures) Pending() (sources int, failures int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	failures = f.failuresFromUntrackedSources
	for _, n := range f.countsBySource {
		failures += n
	}
	return len(f.countsBySource), failures
}

// Run writes the counts of failed authentications to the audit log every minute, and once more when ctx is
// canceled.
func (f *AuthFailures) Run(ctx context.Context, recorder EventRecorder) {
	ticker := time.NewTicker(authFailureFlushInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		select {
		case <-ticker.C:
			f.flush(ctx, recorder)
		case <-ctx.Done():
		}
	}

	finalCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownFlushTimeout)
	defer cancel()
	f.flush(finalCtx, recorder)
}

// flush writes all counts of failed authentications to the audit log concurrently, so that the recorder can batch
// them. A count that cannot be recorded is kept for the next flush.
func (f *AuthFailures) flush(ctx context.Context, recorder EventRecorder) {
	var wg sync.WaitGroup
	for source, n := range f.takeCounts() {
		wg.Go(func() {
			if err := recorder.Record(ctx, audit.Platform, authFailureEvent(source, n)); err != nil {
				f.log.Warn("record failed authentications", zap.Error(err))
				f.add(source, n)
			}
		})
	}
	wg.Wait()
}

// takeCounts returns the number of failed authentications per source and resets the counts. Failures from sources
// beyond the limit are returned under the zero source.
func (f *AuthFailures) takeCounts() map[failureSource]int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	counts := f.countsBySource
	if f.failuresFromUntrackedSources > 0 {
		counts[failureSource{}] = f.failuresFromUntrackedSources
	}
	f.countsBySource = map[failureSource]int64{}
	f.failuresFromUntrackedSources = 0
	return counts
}

func authFailureEvent(source failureSource, n int64) audit.Event {
	event := audit.Event{
		Op:     randomID(),
		Phase:  audit.Single,
		Action: ActionRefused,
		Actor:  audit.Actor{Method: "none"},
		Result: audit.Denied,
		Count:  n,
	}
	if source.port != "" {
		event.Object = "port " + source.port
	}
	if source.addr.IsValid() {
		event.Actor.Address = source.addr.String()
	}
	return event
}
