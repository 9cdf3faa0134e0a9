package auditlog

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"go.uber.org/zap"
)

const (
	defaultRecordTimeout = 5 * time.Second
	proposeRetryInterval = 50 * time.Millisecond

	// maxEventPayloadBytesPerBatch limits the total size of the Before and After values of all audit events that are
	// committed in one Raft command.
	maxEventPayloadBytesPerBatch = 256 << 10
)

// Proposer commits commands to the replicated log. cluster.Node implements it.
type Proposer interface {
	ProposeID(ctx context.Context, id string, cmd command.Command) (any, error)
}

// EventRecorder appends events to audit logs. Recorder implements it.
type EventRecorder interface {
	Record(ctx context.Context, log string, event audit.Event) error
}

// ReadyChecker reports whether this node can store more audit records. Store implements it.
type ReadyChecker interface {
	// Ready returns the reason why no more audit records can be stored, or nil.
	Ready() error
}

// RecorderConfig configures a Recorder. Node, Proposer and Store are required.
type RecorderConfig struct {
	Node     string // ID of this node
	Proposer Proposer
	Store    ReadyChecker
	Timeout  time.Duration // maximum duration of Record; 5 seconds by default
	Log      *zap.Logger
}

// Recorder commits events to the audit logs. Events that arrive while a command is being committed are
// batched into the next command. It is safe for concurrent use.
type Recorder struct {
	cfg    RecorderConfig
	ctx    context.Context // parent of every proposal's context; canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu           sync.Mutex
	queue        []*pendingEvent
	isCommitting bool // whether commitQueuedEvents is running
	closed       bool
}

// pendingEvent is an event that a call of Record has queued.
type pendingEvent struct {
	entry     command.AuditEntry
	deadline  time.Time
	result    chan error // buffered; receives one value
	abandoned bool       // whether Record has stopped waiting for the event; guarded by Recorder.mu
}

// NewRecorder returns a Recorder, which the caller must close.
func NewRecorder(cfg RecorderConfig) *Recorder {
	if cfg.Timeout <= 0 {
		cfg.Timeout = defaultRecordTimeout
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Recorder{cfg: cfg, ctx: ctx, cancel: cancel}
}

// Close makes pending and future calls of Record fail, and waits for the current proposal to end. It may be
// called more than once.
func (r *Recorder) Close() error {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()

	r.cancel()
	r.wg.Wait()
	return nil
}

// Record appends an event to an audit log and returns nil once it is committed. It sets event.Node and truncates
// fields that are too long. It returns within RecorderConfig.Timeout.
//
// Every error has the code audit_unavailable. After an error, the caller must not perform the action that
// the event describes, although the event may have been committed.
func (r *Recorder) Record(ctx context.Context, log string, event audit.Event) error {
	if err := r.record(ctx, log, event); err != nil {
		const message = "The action was not performed, because it cannot be recorded in the audit log."
		return bulkhead.NewError(bulkhead.CodeAuditUnavailable, message).WithCause(err)
	}
	return nil
}

func (r *Recorder) record(ctx context.Context, log string, event audit.Event) error {
	if err := checkLogName(log); err != nil {
		return err
	}
	if err := r.cfg.Store.Ready(); err != nil {
		return err
	}

	event.Node = r.cfg.Node
	if event.Op == "" {
		event.Op = randomID()
	}
	if event.Actor.Method == "" {
		event.Actor.Method = "none"
	}
	pending := &pendingEvent{
		entry:    command.AuditEntry{Log: log, Event: truncateEvent(event)},
		deadline: time.Now().Add(r.cfg.Timeout),
		result:   make(chan error, 1),
	}
	if err := r.enqueue(pending); err != nil {
		return err
	}

	ctx, cancel := context.WithDeadline(ctx, pending.deadline)
	defer cancel()
	select {
	case err := <-pending.result:
		return err
	case <-ctx.Done():
		r.abandon(pending)
		return ctx.Err()
	}
}

func (r *Recorder) enqueue(pending *pendingEvent) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return errors.New("the node is stopping")
	}
	r.queue = append(r.queue, pending)
	if !r.isCommitting {
		r.isCommitting = true
		r.wg.Go(r.commitQueuedEvents)
	}
	return nil
}

// abandon prevents an event from being proposed, if it is still in the queue.
func (r *Recorder) abandon(pending *pendingEvent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pending.abandoned = true
}

// commitQueuedEvents proposes batches until the queue is empty. It runs in its own goroutine, so that a proposal
// that hangs does not block callers beyond their deadlines.
func (r *Recorder) commitQueuedEvents() {
	for {
		batch := r.nextBatch()
		if len(batch) == 0 {
			return
		}

		err := r.propose(batch...)
		// One invalid event must not fail the other events of its batch.
		retryIndividually := len(batch) > 1 && isCommandRejected(err)
		for _, pending := range batch {
			if retryIndividually {
				err = r.propose(pending)
			}
			pending.result <- err
		}
	}
}

// isCommandRejected reports whether err means that the state machine refused a command because of its content.
func isCommandRejected(err error) bool {
	coded, ok := errors.AsType[*bulkhead.Error](err)
	return ok && coded.Kind != bulkhead.Unavailable && !errors.Is(err, command.ErrUnknownOutcome)
}

// nextBatch removes the events for one command from the queue. If there are none, it marks commitQueuedEvents as
// stopped.
func (r *Recorder) nextBatch() []*pendingEvent {
	r.mu.Lock()
	defer r.mu.Unlock()

	var batch []*pendingEvent
	detailBytes := 0
	for len(r.queue) > 0 && len(batch) < command.MaxAuditEntries {
		next := r.queue[0]
		detailBytes += len(next.entry.Event.Before) + len(next.entry.Event.After)
		if len(batch) > 0 && detailBytes > maxEventPayloadBytesPerBatch {
			break
		}
		r.queue = r.queue[1:]
		if !next.abandoned {
			batch = append(batch, next)
		}
	}

	if len(batch) == 0 {
		r.isCommitting = false
		r.queue = nil
	}
	return batch
}

// propose commits events in one command. While the outcome is unknown, it repeats the command with the same
// ID, so that the events are recorded only once. It gives up at the latest deadline of the events.
func (r *Recorder) propose(batch ...*pendingEvent) error {
	cmd := &command.AppendAudit{}
	var deadline time.Time
	for _, pending := range batch {
		cmd.Entries = append(cmd.Entries, pending.entry)
		if pending.deadline.After(deadline) {
			deadline = pending.deadline
		}
	}
	ctx, cancel := context.WithDeadline(r.ctx, deadline)
	defer cancel()

	id := "audit-" + randomID()
	for {
		_, err := r.cfg.Proposer.ProposeID(ctx, id, cmd)
		if err == nil {
			return nil
		}
		if !errors.Is(err, command.ErrUnknownOutcome) || ctx.Err() != nil {
			r.cfg.Log.Error("commit audit events", zap.String("op", id), zap.Int("events", len(batch)), zap.Error(err))
			return err
		}
		sleep(ctx, proposeRetryInterval)
	}
}

func randomID() string { return strings.ToLower(rand.Text()) }

// sleep returns after d or when ctx is canceled.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
