package shares

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// forEachInjectedDiskFailure runs fn with a failure injected at each successive disk operation, until fn reports that
// the failure was not reached. It does so for transient and permanent failures, with and without torn
// writes. prepare sets up the directory before each run.
func forEachInjectedDiskFailure(t *testing.T, fn func(t *testing.T, m *memDirectory) (done bool), prepare func(m *memDirectory)) {
	t.Helper()
	for variant := range 4 {
		for at := 1; ; at++ {
			m := newMemDirectory()
			prepare(m)
			m.opCount = 0
			m.failAtOp = at
			m.failsPermanently = variant&1 != 0
			m.tornWrites = variant&2 != 0
			var done bool
			t.Run(fmt.Sprintf("step %d dead %t torn %t", at, m.failsPermanently, m.tornWrites), func(t *testing.T) { done = fn(t, m) })
			if t.Failed() || done {
				break
			}
			if at > 200 {
				t.Fatal("too many disk operations")
			}
		}
	}
}

func mustOpen(t *testing.T, m *memDirectory) *Store {
	t.Helper()
	s, err := newStore(m, time.Now, nil)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return s
}

// requireShare fails the test unless the store returns the key share.
func requireShare(t *testing.T, s *Store, id, share []byte) {
	t.Helper()
	if got, err := s.Get("acme", id); err != nil || !bytes.Equal(got, share) {
		t.Fatalf("share: %v", err)
	}
}

// requireDestroyed fails the test unless the key share is gone from the disk and has a durable tombstone.
func requireDestroyed(t *testing.T, m *memDirectory, s *Store, id, share []byte) {
	t.Helper()
	if _, err := s.Get("acme", id); !errors.Is(err, ErrDestroyed) {
		t.Fatalf("after Destroy: %v", err)
	}
	if err := s.Put("acme", id, share); !errors.Is(err, ErrDestroyed) {
		t.Fatalf("Put after Destroy: %v", err)
	}
	if m.contains(share) {
		t.Fatal("the share is on the disk")
	}
	again := mustOpen(t, m.afterCrash(false))
	if _, destroyed := again.Destroyed("acme", id); !destroyed || again.Has("acme", id) {
		t.Fatal("the destruction did not survive a crash")
	}
}

func TestStoringKeyShareIsAtomicAcrossCrashes(t *testing.T) {
	share := seal.NewShare()
	id := seal.ShareID(share)
	forEachInjectedDiskFailure(t, func(t *testing.T, m *memDirectory) bool {
		s, err := newStore(m, time.Now, nil)
		stored := false
		if err == nil {
			stored = s.Put("acme", id, share) == nil
		}
		if stored && m.failAtOp > m.opCount {
			return true
		}
		if err == nil && !m.failsPermanently { // retry Put without a simulated restart
			if err := s.Put("acme", id, share); err != nil {
				t.Fatalf("again: %v", err)
			}
			requireShare(t, s, id, share)
			stored = true
		}
		for _, keepUnsynced := range []bool{false, true} {
			after := m.afterCrash(keepUnsynced)
			s := mustOpen(t, after)
			_, err := s.Get("acme", id)
			cleanlyAbsent := !stored && errors.Is(err, ErrNotFound)
			if err != nil && !cleanlyAbsent {
				t.Fatalf("stored %t, names %t: %v", stored, keepUnsynced, err)
			}
		}
		after := m.afterCrash(false)
		s = mustOpen(t, after)
		if err := s.Put("acme", id, share); err != nil {
			t.Fatal(err)
		}
		requireShare(t, s, id, share)
		if err := s.Destroy("acme", id); err != nil {
			t.Fatal(err)
		}
		if stored {
			requireDestroyed(t, after, s, id, share)
		}
		return false
	}, func(*memDirectory) {})
}

func TestDestroyingKeyShareRemovesFilesLeftByFailedWrite(t *testing.T) {
	share := seal.NewShare()
	id := seal.ShareID(share)
	forEachInjectedDiskFailure(t, func(t *testing.T, m *memDirectory) bool {
		s, err := newStore(m, time.Now, nil)
		if err == nil {
			err = s.Put("acme", id, share)
		}
		if err == nil && m.failAtOp > m.opCount {
			return true
		}
		for _, keepUnsynced := range []bool{false, true} {
			after := m.afterCrash(keepUnsynced)
			s := mustOpen(t, after)
			if err := s.Destroy("acme", id); err != nil {
				t.Fatal(err)
			}
			// If the crash lost the file's name, its disk block cannot be found and overwritten. That is harmless:
			// Put failed, so the key share was never used.
			if keepUnsynced {
				requireDestroyed(t, after, s, id, share)
			}
		}
		return false
	}, func(*memDirectory) {})
}

func TestDamagedKeyShareFileCanBeRepairedAfterCrashAtAnyStep(t *testing.T) {
	share := seal.NewShare()
	id := seal.ShareID(share)
	k, _ := newTenantShareID("acme", id)
	forEachInjectedDiskFailure(t, func(t *testing.T, m *memDirectory) bool {
		s, err := newStore(m, time.Now, nil)
		if err == nil {
			err = s.Put("acme", id, share)
		}
		if err == nil && m.failAtOp > m.opCount {
			requireShare(t, s, id, share)
			return true
		}
		after := m.afterCrash(false)
		s = mustOpen(t, after)
		if _, err := s.Get("acme", id); err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatalf("after a crash: %v", err)
		}
		if err := s.Put("acme", id, share); err != nil {
			t.Fatal(err)
		}
		requireShare(t, s, id, share)
		if err := s.Destroy("acme", id); err != nil {
			t.Fatal(err)
		}
		requireDestroyed(t, after, s, id, share)
		return false
	}, func(m *memDirectory) {
		s, _ := newStore(m, time.Now, nil)
		_ = s.Put("acme", id, share)
		m.currentEntries[k.shareFile()].content[7] ^= 1
	})
}

func TestKeyShareDestructionCanBeCompletedAfterCrashAtAnyStep(t *testing.T) {
	share := seal.NewShare()
	id := seal.ShareID(share)
	forEachInjectedDiskFailure(t, func(t *testing.T, m *memDirectory) bool {
		s, err := newStore(m, time.Now, nil)
		if err == nil {
			err = s.Destroy("acme", id)
		}
		if err == nil {
			requireDestroyed(t, m, s, id, share)
			return m.failAtOp > m.opCount
		}
		if s != nil && !m.failsPermanently { // retry Destroy without a simulated restart
			if err := s.Destroy("acme", id); err != nil {
				t.Fatalf("again: %v", err)
			}
			requireDestroyed(t, m, s, id, share)
		}
		for _, keepUnsynced := range []bool{false, true} {
			resumeDestruction(t, m, keepUnsynced, id, share)
		}
		return false
	}, func(m *memDirectory) {
		s, _ := newStore(m, time.Now, nil)
		_ = s.Put("acme", id, share)
	})
}

// requireIntactOrDestroyed fails the test unless the store returns the key share or ErrDestroyed.
func requireIntactOrDestroyed(t *testing.T, s *Store, id, share []byte) {
	t.Helper()
	got, err := s.Get("acme", id)
	intact := err == nil && bytes.Equal(got, share)
	if !intact && !errors.Is(err, ErrDestroyed) {
		t.Fatalf("neither there nor destroyed: %v", err)
	}
}

// resumeDestruction repeats an interrupted Destroy, with a second crash at each of its steps.
func resumeDestruction(t *testing.T, m *memDirectory, keepUnsynced bool, id, share []byte) {
	t.Helper()
	requireIntactOrDestroyed(t, mustOpen(t, m.afterCrash(keepUnsynced)), id, share)
	for second := 1; ; second++ {
		after := m.afterCrash(keepUnsynced)
		after.failAtOp, after.failsPermanently = second, true
		s, err := newStore(after, time.Now, nil)
		if err == nil {
			err = s.Destroy("acme", id)
		}
		if err == nil {
			requireDestroyed(t, after, s, id, share)
		}
		if after.opCount < second {
			return
		}
		for _, keepUnsynced := range []bool{false, true} {
			last := after.afterCrash(keepUnsynced)
			s = mustOpen(t, last)
			requireIntactOrDestroyed(t, s, id, share)
			if err := s.Destroy("acme", id); err != nil {
				t.Fatal(err)
			}
			requireDestroyed(t, last, s, id, share)
		}
	}
}
