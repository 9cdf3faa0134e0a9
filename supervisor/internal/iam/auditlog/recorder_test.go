package auditlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// proposerFunc is a Proposer for AppendAudit commands. A Recorder never calls it concurrently.
type proposerFunc func(ctx context.Context, id string, cmd *command.AppendAudit) error

func (f proposerFunc) ProposeID(ctx context.Context, id string, cmd command.Command) (any, error) {
	return nil, f(ctx, id, cmd.(*command.AppendAudit))
}

// slowProposer returns a Proposer that succeeds after delay, even if its context is canceled. It appends the
// size of each command to sizes.
func slowProposer(delay time.Duration, sizes *[]int) proposerFunc {
	return func(_ context.Context, _ string, cmd *command.AppendAudit) error {
		*sizes = append(*sizes, len(cmd.Entries))
		time.Sleep(delay)
		return nil
	}
}

// fakeStore is a ReadyChecker with a fixed result.
type fakeStore struct{ err error }

func (s fakeStore) Ready() error { return s.err }

func newRecorder(proposer Proposer) *Recorder {
	return NewRecorder(RecorderConfig{Node: "n1", Proposer: proposer, Store: fakeStore{}})
}

func recordSampleApplyEvent(ctx context.Context, r *Recorder) error {
	return r.Record(ctx, audit.Platform, newEvent("apply"))
}

func checkAuditUnavailableError(t *testing.T, err error) {
	t.Helper()
	coded, ok := errors.AsType[*bulkhead.Error](err)
	if !ok || coded.Kind != bulkhead.Unavailable || coded.Code != bulkhead.CodeAuditUnavailable {
		t.Errorf("error = %v, want the code %s", err, bulkhead.CodeAuditUnavailable)
	}
}

func TestAuditEventIsCommittedByTheTimeRecordReturns(t *testing.T) {
	c := newFakeCluster(t)
	r := newRecorder(c)
	defer r.Close()
	event := newEvent("apply")
	event.Node = "another node"
	requireNoError(t, r.Record(t.Context(), acmeLog, event))

	records := newNode(c, nil).search(Query{Log: acmeLog})
	if len(records) != 1 || records[0].Seq != 1 || records[0].Action != "apply" || records[0].Node != "n1" {
		t.Errorf("records = %+v, want the event with this node's ID", records)
	}
}

func TestAuditEventIsNotSubmittedToRaftIfLogNameIsInvalidOrRecorderIsUnavailable(t *testing.T) {
	var sizes []int
	proposer := slowProposer(0, &sizes)

	r := newRecorder(proposer)
	checkAuditUnavailableError(t, r.Record(t.Context(), "tenant/../x", newEvent("apply")))
	r.Close()
	checkAuditUnavailableError(t, recordSampleApplyEvent(t.Context(), r))

	notReady := NewRecorder(RecorderConfig{Node: "n1", Proposer: proposer, Store: fakeStore{errors.New("disk full")}})
	checkAuditUnavailableError(t, recordSampleApplyEvent(t.Context(), notReady))
	notReady.Close()

	if len(sizes) != 0 {
		t.Errorf("%d commands were proposed", len(sizes))
	}
}

func TestConcurrentAuditEventsAreCommittedInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commitTime = 10 * time.Millisecond
		var sizes []int
		r := newRecorder(slowProposer(commitTime, &sizes))
		defer r.Close()

		start := time.Now()
		requireNoError(t, recordSampleApplyEvent(t.Context(), r))
		if elapsed := time.Since(start); elapsed != commitTime {
			t.Errorf("a single event took %v, want no delay beyond the commit", elapsed)
		}

		var wg sync.WaitGroup
		for range 300 {
			wg.Go(func() {
				if err := recordSampleApplyEvent(t.Context(), r); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()

		total := 0
		for _, size := range sizes {
			total += size
		}
		if total != 301 || len(sizes) > 4 || slices.Max(sizes) > command.MaxAuditEntries {
			t.Errorf("command sizes = %v, want 301 events in at most 4 valid commands", sizes)
		}
	})
}

func TestRecordingAnAuditEventReturnsWithinTheTimeout(t *testing.T) {
	proposers := map[string]proposerFunc{
		"proposal hangs":             slowProposer(time.Hour, new([]int)),
		"proposal succeeds too late": slowProposer(defaultRecordTimeout+100*time.Millisecond, new([]int)),
		"proposal is canceled": func(ctx context.Context, _ string, _ *command.AppendAudit) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"outcome stays unknown": func(context.Context, string, *command.AppendAudit) error { return command.ErrUnknownOutcome },
	}
	for name, proposer := range proposers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRecorder(proposer)
				defer r.Close()
				var wg sync.WaitGroup
				for range 3 {
					wg.Go(func() {
						start := time.Now()
						checkAuditUnavailableError(t, recordSampleApplyEvent(t.Context(), r))
						if elapsed := time.Since(start); elapsed > defaultRecordTimeout {
							t.Errorf("Record took %v", elapsed)
						}
					})
					time.Sleep(time.Millisecond)
				}
				wg.Wait()
			})
		})
	}
}

func TestCanceledAuditEventIsNotSubmittedToRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		r := newRecorder(slowProposer(time.Second, &sizes))
		go recordSampleApplyEvent(t.Context(), r) // The next event has to wait in the queue behind this one.
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		start := time.Now()
		checkAuditUnavailableError(t, recordSampleApplyEvent(ctx, r))
		if elapsed := time.Since(start); elapsed != 10*time.Millisecond {
			t.Errorf("Record took %v, want it to end with its context", elapsed)
		}

		time.Sleep(defaultRecordTimeout)
		r.Close()
		if !slices.Equal(sizes, []int{1}) {
			t.Errorf("command sizes = %v, want only the first event", sizes)
		}
	})
}

func TestCommitWithUnknownOutcomeIsRetriedWithTheSameCommandID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ids []string
		r := newRecorder(proposerFunc(func(_ context.Context, id string, _ *command.AppendAudit) error {
			ids = append(ids, id)
			if len(ids) < 4 {
				return fmt.Errorf("leader lost: %w", command.ErrUnknownOutcome)
			}
			return nil
		}))
		defer r.Close()

		requireNoError(t, recordSampleApplyEvent(t.Context(), r))
		if ids[0] == "" || !slices.Equal(ids, slices.Repeat(ids[:1], 4)) {
			t.Errorf("command IDs = %q, want the same ID four times", ids)
		}
	})
}

func TestInvalidAuditEventDoesNotFailOtherEventsInItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		isInvalid := func(entry command.AuditEntry) bool { return entry.Event.Action == "action-5" }
		r := newRecorder(proposerFunc(func(_ context.Context, _ string, cmd *command.AppendAudit) error {
			time.Sleep(time.Millisecond)
			if slices.ContainsFunc(cmd.Entries, isInvalid) {
				return bulkhead.NewError(bulkhead.CodeInvalidCommand, "Invalid event.")
			}
			return nil
		}))
		defer r.Close()

		var wg sync.WaitGroup
		for i := range 10 {
			wg.Go(func() {
				err := r.Record(t.Context(), audit.Platform, newEvent(fmt.Sprint("action-", i)))
				if wantErr := i == 5; (err != nil) != wantErr {
					t.Errorf("event %d: error = %v", i, err)
				}
			})
		}
		wg.Wait()
	})
}

func TestOversizedAuditEventsAreTruncatedSoThatTheStateMachineAcceptsThem(t *testing.T) {
	c := newFakeCluster(t)
	r := newRecorder(c)
	defer r.Close()
	long := strings.Repeat("<\xff€", 40<<10)

	edits := map[string]func(*audit.Event){
		"long text fields": func(e *audit.Event) {
			for _, field := range []*string{&e.Op, &e.Action, &e.Object, &e.Reason, &e.Code, &e.Request} {
				*field = long
			}
			e.Actor = audit.Actor{Subject: long, Name: long, Method: long, Issuer: long, Role: long, Address: long}
		},
		"long details": func(e *audit.Event) {
			e.Before, _ = json.Marshal(long)
			e.After, _ = json.Marshal(strings.Repeat("<>&", 10<<10))
		},
		"invalid JSON":       func(e *audit.Event) { e.After = json.RawMessage("{") },
		"invalid UTF-8":      func(e *audit.Event) { e.After = json.RawMessage("\"\xff\"") },
		"no ID and method":   func(e *audit.Event) { e.Op, e.Actor.Method = "", "" },
		"control characters": func(e *audit.Event) { e.Object, e.Reason = "a\nb\x00", "\x1b[2J" },
	}
	for name, edit := range edits {
		event := newEvent("apply")
		edit(&event)
		if err := r.Record(t.Context(), audit.Platform, event); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	count := 0
	requireNoError(t, newNode(c, nil).Search(t.Context(), Query{Log: audit.Platform}, func(line []byte) error {
		count++
		record, err := audit.ReadRecord(line)
		if !utf8.Valid(line) || slices.Contains(line, '\n') || len(record.Object) > audit.MaxText {
			t.Errorf("record %d is malformed: %.200q", record.Seq, line)
		}
		return err
	}))
	if count != len(edits) {
		t.Errorf("got %d records, want %d", count, len(edits))
	}
}

func FuzzTruncateEvent(f *testing.F) {
	f.Add("text", []byte(`{"a":1}`))
	f.Add("\xff", []byte(`{`))
	f.Fuzz(func(t *testing.T, object string, detail []byte) {
		event := newEvent("apply")
		event.Object = object
		event.After = detail
		event = truncateEvent(event)

		if len(event.Object) > audit.MaxText || !utf8.ValidString(event.Object) {
			t.Fatalf("invalid object %q", event.Object)
		}
		encoded, err := json.Marshal(event.After)
		if err != nil || len(encoded) > audit.MaxDetail || !utf8.Valid(encoded) {
			t.Fatalf("invalid detail %q: %v", event.After, err)
		}
		_, _, err = audit.Log{Name: audit.Platform}.Append(1, event)
		requireNoError(t, err)
	})
}
