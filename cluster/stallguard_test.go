package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// memLog is an in-memory logStore whose writes can be delayed or made to fail.
type memLog struct {
	*raft.InmemStore
	beforeWrite func() error
	writeCount  int
}

func (*memLog) IsMonotonic() bool { return true }

func (m *memLog) StoreLogs(logs []*raft.Log) error {
	m.writeCount++
	if m.beforeWrite != nil {
		if err := m.beforeWrite(); err != nil {
			return err
		}
	}
	return m.InmemStore.StoreLogs(logs)
}

func commandEntry(i uint64) *raft.Log { return &raft.Log{Index: i, Term: 1, Type: raft.LogCommand} }

func TestNodeStopsWhenRaftLogWriteHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &memLog{InmemStore: raft.NewInmemStore()}
		var failures []error
		g := &stallGuard{logStore: store, writeTimeout: 2 * time.Second, onFailure: func(err error) { failures = append(failures, err) }}
		store.beforeWrite = func() error { time.Sleep(1900 * time.Millisecond); return nil }
		if err := g.StoreLog(commandEntry(1)); err != nil || len(failures) != 0 {
			t.Fatalf("a write within the limit: %v, trips %v", err, failures)
		}
		store.beforeWrite = func() error { time.Sleep(time.Minute); return nil }
		done := make(chan error, 1)
		go func() { done <- g.StoreLog(commandEntry(2)) }()
		time.Sleep(2100 * time.Millisecond)
		synctest.Wait()
		if len(failures) != 1 {
			t.Fatalf("trips while the write hangs: %v, want one", failures)
		}
		if err := <-done; !errors.Is(err, errStopped) {
			t.Errorf("the late write returned %v", err)
		}
		store.beforeWrite = nil
		before := store.writeCount
		if err := g.StoreLog(commandEntry(3)); !errors.Is(err, errStopped) || store.writeCount != before {
			t.Errorf("a write after the stop: %v, %d writes reached the disk", err, store.writeCount-before)
		}
		if len(failures) != 1 {
			t.Errorf("trips: %v, want one", failures)
		}
	})
}

func TestNodeStopsWhenRaftLogWriteFails(t *testing.T) {
	disk := errors.New("input/output error")
	store := &memLog{InmemStore: raft.NewInmemStore(), beforeWrite: func() error { return disk }}
	var failures []error
	g := &stallGuard{logStore: store, writeTimeout: time.Minute, onFailure: func(err error) { failures = append(failures, err) }}
	if err := g.StoreLog(commandEntry(1)); !errors.Is(err, disk) {
		t.Errorf("a failed write returned %v", err)
	}
	store.beforeWrite = nil
	if err := g.StoreLog(commandEntry(1)); !errors.Is(err, errStopped) {
		t.Errorf("a write after a doubtful one: %v", err)
	}
	if len(failures) != 1 || !errors.Is(failures[0], disk) {
		t.Errorf("trips: %v", failures)
	}
}

func TestCommitIndexIsPersistedInRaftLogEntries(t *testing.T) {
	store := &memLog{InmemStore: raft.NewInmemStore()}
	c := &commitTracker{logStore: store}
	write := func(staged uint64, logs ...*raft.Log) {
		t.Helper()
		if err := errors.Join(c.StageCommitIndex(staged), c.StoreLogs(logs)); err != nil {
			t.Fatal(err)
		}
	}
	want := func(commit uint64) {
		t.Helper()
		if err := c.limitRestoredEntries(0); err != nil {
			t.Fatal(err)
		}
		if got, err := c.GetCommitIndex(); err != nil || got != commit {
			t.Errorf("commit index %d, %v; want %d", got, err, commit)
		}
	}
	want(0)
	e := commandEntry(1)
	write(0, e)
	if e.Extensions != nil {
		t.Error("raft's own entry was changed")
	}
	want(0)
	write(1, commandEntry(2), commandEntry(3), commandEntry(4))
	want(1)
	write(4, commandEntry(5))
	want(4)
	if err := c.DeleteRange(4, 5); err != nil { // truncate in the middle of a write
		t.Fatal(err)
	}
	want(0)
	write(99, commandEntry(4)) // the commit index is capped at the last index
	want(4)
	conf := commandEntry(5)
	conf.Type = raft.LogConfiguration
	write(4, conf)
	write(5, commandEntry(6))
	want(4) // capped below the configuration entry
	var l raft.Log
	if err := c.GetLog(6, &l); err != nil || l.Extensions != nil {
		t.Errorf("entry 6 shows its extensions: %v, %v", l.Extensions, err)
	}
}
