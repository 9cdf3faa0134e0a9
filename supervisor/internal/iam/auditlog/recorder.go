package auditlog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"go.uber.org/zap"
)

// Proposer commits commands to the replicated log; see cluster.Node.
type Proposer interface {
	ProposeID(ctx context.Context, id string, cmd command.Command) (any, error)
}

// ReadyChecker is this node's copy of the trail. Store implements it.
type ReadyChecker interface {
	// Ready returns the reason why the copy cannot be kept, nil if it can.
	Ready() error
}

// RecorderConfig configures a Recorder.
type RecorderConfig struct {
	Node     string // required
	Proposer Proposer
	Store    ReadyChecker
	Timeout  time.Duration // maximum duration of Record; 0 = 5 s
	Log      *zap.Logger   // nil = none
}

const (
	recordTimeout = 5 * time.Second
	retryPause    = 50 * time.Millisecond
	maxGroupBytes = 256 << 10 // of details in one command, roughly
)

// Recorder writes events to the trail. Events that arrive while a command is being
// committed are sent together in the next command. Its methods may be called
// concurrently.
type Recorder struct {
	cfg  RecorderConfig
	ctx  context.Context // of the proposals; ended by Close
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu      sync.Mutex
	queue   []*pending
	running bool // commit is running
	closed  bool
}

// pending is an event for which a call of Record waits.
type pending struct {
	entry    command.AuditEntry
	deadline time.Time
	done     chan error // gets one value
	gone     bool       // Record has returned; guarded by Recorder.mu
}

// NewRecorder returns a Recorder. It must be closed.
func NewRecorder(cfg RecorderConfig) *Recorder {
	if cfg.Timeout <= 0 {
		cfg.Timeout = recordTimeout
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	r := &Recorder{cfg: cfg}
	r.ctx, r.stop = context.WithCancel(context.Background())
	return r
}

// Close fails the waiting calls of Record and waits until the running proposal has
// ended. It is idempotent.
func (r *Recorder) Close() error {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.stop()
	r.wg.Wait()
	return nil
}

// Record appends an event to the named log and returns nil once it is committed. It
// shortens texts that are too long, and sets e.Node.
//
// Errors are *bulkhead.Error of kind Unavailable with code audit_unavailable. The
// caller must not do what the event announces, although the event may be in the trail.
// Record returns within RecorderConfig.Timeout.
func (r *Recorder) Record(ctx context.Context, log string, e audit.Event) error {
	if !validLog(log) {
		return unavailable(fmt.Errorf("no log is named %.80q", log))
	}
	if err := r.cfg.Store.Ready(); err != nil {
		return unavailable(err)
	}
	e.Node = r.cfg.Node
	if e.Op == "" {
		e.Op = strings.ToLower(rand.Text())
	}
	if e.Actor.Method == "" {
		e.Actor.Method = "none"
	}
	p := &pending{
		entry:    command.AuditEntry{Log: log, Event: clip(e)},
		deadline: time.Now().Add(r.cfg.Timeout), done: make(chan error, 1),
	}
	if err := r.enqueue(p); err != nil {
		return unavailable(err)
	}
	timer := time.NewTimer(r.cfg.Timeout)
	defer timer.Stop()
	var why error
	select {
	case err := <-p.done:
		if err != nil {
			return unavailable(err)
		}
		return nil
	case <-ctx.Done():
		why = ctx.Err()
	case <-timer.C:
		why = errors.New("the deadline passed")
	}
	r.mu.Lock()
	p.gone = true // if it has not left yet, it stays here
	r.mu.Unlock()
	return unavailable(why)
}

func unavailable(why error) error {
	return bulkhead.NewError(bulkhead.CodeAuditUnavailable, "The action cannot be recorded in the audit trail now, so it was not done.").WithCause(why)
}

func (r *Recorder) enqueue(p *pending) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return errors.New("the node is stopping")
	}
	r.queue = append(r.queue, p)
	if !r.running {
		r.running = true
		r.wg.Go(r.commit)
	}
	return nil
}

// commit proposes the queued events until there are none. It has its own goroutine, so
// that a hanging proposal does not block callers.
func (r *Recorder) commit() {
	for {
		group := r.take()
		if group == nil {
			return
		}
		err := r.propose(group)
		var refused *bulkhead.Error
		if len(group) > 1 && errors.As(err, &refused) && refused.Kind != bulkhead.Unavailable && !errors.Is(err, command.ErrUnknownOutcome) {
			for _, p := range group { // one of them is at fault: the others must not suffer
				p.done <- r.propose([]*pending{p})
			}
			continue
		}
		for _, p := range group {
			p.done <- err
		}
	}
}

// take removes the next group of events from the queue. It returns nil if there are
// none.
func (r *Recorder) take() []*pending {
	r.mu.Lock()
	defer r.mu.Unlock()
	var group []*pending
	size := 0
	for len(r.queue) > 0 && len(group) < command.MaxAuditEntries {
		p := r.queue[0]
		if n := len(p.entry.Event.Before) + len(p.entry.Event.After); len(group) > 0 && size+n > maxGroupBytes {
			break
		} else {
			size += n
		}
		r.queue = r.queue[1:]
		if !p.gone {
			group = append(group, p)
		}
	}
	if len(group) == 0 {
		r.running, r.queue = false, nil
	}
	return group
}

// propose commits a group of events in one command. If the outcome is unknown, it
// repeats the command with the same id, so that the events are recorded once.
func (r *Recorder) propose(group []*pending) error {
	cmd := &command.AppendAudit{}
	var deadline time.Time
	for _, p := range group {
		cmd.Entries = append(cmd.Entries, p.entry)
		if p.deadline.After(deadline) {
			deadline = p.deadline
		}
	}
	ctx, cancel := context.WithDeadline(r.ctx, deadline)
	defer cancel()
	id := "audit-" + strings.ToLower(rand.Text())
	for {
		_, err := r.cfg.Proposer.ProposeID(ctx, id, cmd)
		if err == nil {
			return nil
		}
		if !errors.Is(err, command.ErrUnknownOutcome) || ctx.Err() != nil {
			r.cfg.Log.Error("record in the audit trail", zap.String("op", id), zap.Int("events", len(group)), zap.Error(err))
			return err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
}
