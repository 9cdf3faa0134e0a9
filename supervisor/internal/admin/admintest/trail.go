package admintest

import (
	"context"
	"sync"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
)

// AuditRecorder is an audit trail in memory. It stands in for admin.AuditRecorder.
type AuditRecorder struct {
	mu     sync.Mutex
	events []RecordedEvent
	down   func(audit.Event) error
}

// RecordedEvent is an event with the log that it went to.
type RecordedEvent struct {
	Log string
	audit.Event
}

// Record implements admin.AuditRecorder.
func (t *AuditRecorder) Record(ctx context.Context, log string, e audit.Event) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if t.down != nil {
		if err := t.down(e); err != nil {
			return err
		}
	}
	t.events = append(t.events, RecordedEvent{log, e})
	return nil
}

// Fail makes Record fail with what down answers for an event; nil ends it.
func (t *AuditRecorder) Fail(down func(audit.Event) error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.down = down
}

// TakeEvents returns the events since the last call, in the order in which they were
// recorded.
func (t *AuditRecorder) TakeEvents() []RecordedEvent {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := t.events
	t.events = nil
	return out
}
