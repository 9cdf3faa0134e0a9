package call

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	// The default idle timeouts of providers. A unary response arrives only when it is complete, and
	// SDKs wait ten minutes for that.
	unaryIdleTimeout  = 10 * time.Minute
	streamIdleTimeout = 2 * time.Minute

	// endOfStreamIdleTimeout is the idle timeout after an event that may have been the last of its stream.
	endOfStreamIdleTimeout = 10 * time.Second
)

// errUpstreamTimeout is the context cancellation cause of an upstream request whose provider was idle for too long
// or missed the deadline.
var errUpstreamTimeout = errors.New("upstream timed out")

// idleTimeout returns how long p may send nothing.
func idleTimeout(p *control.Provider, stream bool) time.Duration {
	if stream {
		return cmp.Or(p.Timeout, streamIdleTimeout) + p.ColdStart
	}
	return cmp.Or(p.Timeout, unaryIdleTimeout) + p.ColdStart
}

// upstreamWatchdog cancels an upstream request that misses its deadline, or whose provider is idle for too long
// before the response headers or between two reads. Changes to its fields take effect at the next call of its
// restart method.
type upstreamWatchdog struct {
	timer       *time.Timer
	idleTimeout time.Duration
	deadline    time.Time // zero if there is none
	lastDataAt  time.Time // when the provider last sent more than comments and whitespace
	// streamMayBeComplete is true if the latest event may be the last of the stream, so that the shorter idle
	// timeout endOfStreamIdleTimeout applies.
	streamMayBeComplete bool
}

// newWatchdog returns a running watchdog that calls cancel with errUpstreamTimeout.
func newWatchdog(cancel context.CancelCauseFunc, idleTimeout time.Duration, deadline time.Time) *upstreamWatchdog {
	w := &upstreamWatchdog{idleTimeout: idleTimeout, deadline: deadline, lastDataAt: time.Now()}
	w.timer = time.AfterFunc(w.timeout(), func() { cancel(errUpstreamTimeout) })
	return w
}

func (w *upstreamWatchdog) restart() { w.timer.Reset(w.timeout()) }

func (w *upstreamWatchdog) stop() { w.timer.Stop() }

// recordData notes that the provider has sent data. Server-sent event comments and whitespace do not count as
// data, so they can keep a request alive for no longer than unaryIdleTimeout.
func (w *upstreamWatchdog) recordData(data []byte) {
	data = trimLeadingSpace(data)
	if len(data) > 0 && (data[0] != ':' || bytes.Contains(data, sseDataPrefix)) {
		w.lastDataAt = time.Now()
	}
}

// timeout returns how long the provider has, from now, to send more data before its request is canceled.
func (w *upstreamWatchdog) timeout() time.Duration {
	commentsOnly := max(w.idleTimeout, unaryIdleTimeout) - time.Since(w.lastDataAt)
	timeout := min(w.idleTimeout, commentsOnly)
	if w.streamMayBeComplete {
		timeout = min(timeout, endOfStreamIdleTimeout)
	}
	if !w.deadline.IsZero() {
		timeout = min(timeout, time.Until(w.deadline))
	}
	return timeout
}

func (w *upstreamWatchdog) isPastDeadline() bool {
	return !w.deadline.IsZero() && !time.Now().Before(w.deadline)
}
