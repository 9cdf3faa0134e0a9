package admintest

import (
	"context"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"
	"golang.org/x/mod/sumdb/note"
)

// NewAudited is like New, but with a real audit recorder and store in place of Fixture.AuditRecorder. It
// also returns the key that verifies checkpoints. Each of options can adjust the API's configuration.
func NewAudited(t testing.TB, options ...func(*admin.Config)) (f *Fixture, verifierKey string) {
	t.Helper()
	signer, verifierKey := newAuditSigningKeys(t, newFixedKeySealBox(t))
	f = Start(t, nil, nil, func(cfg *admin.Config) {
		startAuditLog(t, cfg, signer, verifierKey)
		for _, option := range options {
			option(cfg)
		}
	})
	return f, verifierKey
}

// startAuditLog runs an audit store and recorder until the test ends, and adds them to cfg.
func startAuditLog(t testing.TB, cfg *admin.Config, signer note.Signer, verifierKey string) {
	t.Helper()
	dir := t.TempDir()
	store, err := auditlog.OpenStore(auditlog.StoreConfig{
		Dir:          dir,
		Files:        newBlobStore(dir),
		Node:         cfg.Node,
		Cluster:      "test.example",
		Signer:       signer,
		Key:          verifierKey,
		View:         cfg.State.Cluster.State().View,
		Proposer:     cfg.State.Cluster,
		IsCurrent:    alwaysTrue,
		IsLeader:     alwaysTrue,
		IsReplicated: func(context.Context, []command.AuditFile) bool { return true },
	})
	requireNoError(t, err)
	recorder := auditlog.NewRecorder(auditlog.RecorderConfig{Node: cfg.Node, Proposer: cfg.State.Cluster, Store: store})

	var wg sync.WaitGroup
	wg.Go(func() { store.Run(t.Context(), recorder) })
	t.Cleanup(func() {
		wg.Wait()
		recorder.Close()
	})
	cfg.Auth.Recorder = recorder
	cfg.AuditStore = store
}

// AuditRecorder is an authz.Recorder that collects events in memory.
type AuditRecorder struct {
	mu       sync.Mutex
	events   []RecordedEvent
	failHook func(audit.Event) error
}

// RecordedEvent is an audit event with the name of the log that it was written to.
type RecordedEvent struct {
	Log string
	audit.Event
}

// Record implements authz.Recorder.
func (r *AuditRecorder) Record(ctx context.Context, log string, event audit.Event) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if r.failHook != nil {
		if err := r.failHook(event); err != nil {
			return err
		}
	}
	r.events = append(r.events, RecordedEvent{Log: log, Event: event})
	return nil
}

// Fail makes Record fail for every event for which hook returns an error. A nil hook ends the failures.
func (r *AuditRecorder) Fail(hook func(audit.Event) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failHook = hook
}

// TakeEvents returns the events that were recorded since the last call, in order.
func (r *AuditRecorder) TakeEvents() []RecordedEvent {
	r.mu.Lock()
	defer r.mu.Unlock()
	events := r.events
	r.events = nil
	return events
}
