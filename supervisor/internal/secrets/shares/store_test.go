package shares

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

func openStore(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestStoredKeySharesSurviveRestart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "shares")
	s := openStore(t, dir)
	share, other := seal.NewShare(), seal.NewShare()
	if s.Has("acme", seal.ShareID(share)) {
		t.Fatal("an empty store has the share")
	}
	if err := errors.Join(s.Put("acme", seal.ShareID(share), share), s.Put("globex", seal.ShareID(other), other)); err != nil {
		t.Fatal(err)
	}
	if !s.Has("acme", seal.ShareID(share)) {
		t.Fatal("the share was not stored")
	}
	s.Close()
	s = openStore(t, dir)
	if got, err := s.Get("acme", seal.ShareID(share)); err != nil || !bytes.Equal(got, share) {
		t.Fatalf("after a restart: %v", err)
	}
	if _, err := s.Get("globex", seal.ShareID(share)); !errors.Is(err, ErrNotFound) {
		t.Fatalf("another tenant's: %v", err)
	}
	held := s.List()
	if len(held) != 2 || held[0].Tenant != "acme" || held[1].Tenant != "globex" || !bytes.Equal(held[1].ID, seal.ShareID(other)) {
		t.Fatalf("held: %+v", held)
	}
	if st, err := os.Stat(dir); err != nil || st.Mode().Perm() != 0o700 {
		t.Fatalf("folder: %v, %v", st.Mode(), err)
	}
	k, _ := newTenantShareID("acme", seal.ShareID(share))
	if st, err := os.Stat(filepath.Join(dir, k.shareFile())); err != nil || st.Mode().Perm() != 0o600 || st.Size() != shareFileBytes {
		t.Fatalf("file: %v, %v", st, err)
	}
}

func TestStoreRejectsInvalidKeySharesAndWorldReadableDirectory(t *testing.T) {
	s, share := openStore(t, filepath.Join(t.TempDir(), "shares")), seal.NewShare()
	for name, err := range map[string]error{
		"another id":   s.Put("acme", seal.ShareID(seal.NewShare()), share),
		"a short id":   s.Put("acme", seal.ShareID(share)[:31], share),
		"no share":     s.Put("acme", seal.ShareID(nil), nil),
		"a path":       s.Put("../acme", seal.ShareID(share), share),
		"no name":      s.Put("", seal.ShareID(share), share),
		"longer share": s.Put("acme", seal.ShareID(append(share, 1)), append(share, 1)),
	} {
		if err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if len(s.List()) != 0 {
		t.Error("an invalid share was stored")
	}
	open := filepath.Join(t.TempDir(), "open")
	if err := os.Mkdir(open, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(open, nil); err == nil {
		t.Error("opened a directory that other users can read")
	}
}

func TestDamagedKeyShareFileIsReportedAndRepairedByStoringTheShareAgain(t *testing.T) {
	share := seal.NewShare()
	id := seal.ShareID(share)
	k, _ := newTenantShareID("acme", id)
	whole := encodeFile(shareMagic, k, share)
	moved, _ := newTenantShareID("globex", id)
	flip := func(at int) []byte { b := bytes.Clone(whole); b[at] ^= 0x10; return b }
	for name, content := range map[string][]byte{
		"empty": {}, "cut": whole[:100], "one byte short": whole[:shareFileBytes-1], "longer": append(bytes.Clone(whole), 0),
		"zeros": make([]byte, shareFileBytes), "magic": flip(0), "id": flip(shareIDOffset), "secret": flip(secretOffset + 5), "name": flip(tenantNameOffset),
		"padding": flip(3000), "checksum": flip(shareFileBytes - 1), "another tenant's": encodeFile(shareMagic, moved, share),
		"another share under the id": encodeFile(shareMagic, k, seal.NewShare()), "a tombstone": encodeTombstone(k, time.Now()),
	} {
		dir := filepath.Join(t.TempDir(), "shares")
		path := filepath.Join(dir, k.shareFile())
		os.Mkdir(dir, 0o700)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		s := openStore(t, dir)
		for range 2 {
			if _, err := s.Get("acme", id); !errors.Is(err, ErrDamaged) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, content) {
			t.Errorf("%s: reading changed the file", name)
		}
		if err := s.Put("acme", id, share); err != nil {
			t.Errorf("%s: the right share does not repair it: %v", name, err)
		}
		if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, whole) {
			t.Errorf("%s: not repaired", name)
		}
	}
}

// The test reads the file through a descriptor that stays open after the file has been removed.
func TestDestroyOverwritesKeyShareOnDiskAndInMemory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "shares")
	s, share := openStore(t, dir), seal.NewShare()
	id := seal.ShareID(share)
	if err := s.Put("acme", id, share); err != nil {
		t.Fatal(err)
	}
	k, _ := newTenantShareID("acme", id)
	place, err := os.Open(filepath.Join(dir, k.shareFile()))
	if err != nil {
		t.Fatal(err)
	}
	defer place.Close()
	before := make([]byte, shareFileBytes)
	if _, err := place.ReadAt(before, 0); err != nil || !bytes.Contains(before, share) {
		t.Fatalf("the file does not contain the share: %v", err)
	}
	cached := s.shares[k]
	began := time.Now().Truncate(time.Millisecond)
	for range 2 {
		if err := s.Destroy("acme", id); err != nil {
			t.Fatal(err)
		}
	}
	after := make([]byte, shareFileBytes)
	if _, err := place.ReadAt(after, 0); err != nil || !bytes.Equal(after, make([]byte, shareFileBytes)) {
		t.Fatalf("the file was not overwritten with zeros: %v", err)
	}
	if !bytes.Equal(cached, make([]byte, seal.ShareSize)) {
		t.Error("the share is in memory")
	}
	filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			if b, _ := os.ReadFile(path); bytes.Contains(b, share) {
				t.Errorf("the share is in %s", path)
			}
		}
		return err
	})
	s.Close()
	s = openStore(t, dir)
	if at, ok := s.Destroyed("acme", id); !ok || at.Before(began) || at.After(time.Now()) {
		t.Errorf("destroyed %v, %t", at, ok)
	}
	if err := s.Put("acme", id, share); !errors.Is(err, ErrDestroyed) {
		t.Errorf("Put after Destroy: %v", err)
	}
	other := seal.NewShare()
	if err := s.Put("acme", seal.ShareID(other), other); err != nil {
		t.Errorf("Put for a new tenant with the same name: %v", err)
	}
}

func TestDestroyingAbsentKeySharePreventsStoringItLater(t *testing.T) {
	s, share := openStore(t, filepath.Join(t.TempDir(), "shares")), seal.NewShare()
	if err := s.Destroy("acme", seal.ShareID(share)); err != nil {
		t.Fatal(err)
	}
	if err := s.Put("acme", seal.ShareID(share), share); !errors.Is(err, ErrDestroyed) {
		t.Fatalf("Put after Destroy: %v", err)
	}
}

func TestKeyShareStaysDestroyedEvenIfItsTombstoneFileIsDamaged(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "shares")
	s, share := openStore(t, dir), seal.NewShare()
	if err := s.Destroy("acme", seal.ShareID(share)); err != nil {
		t.Fatal(err)
	}
	s.Close()
	k, _ := newTenantShareID("acme", seal.ShareID(share))
	if err := os.WriteFile(filepath.Join(dir, k.tombstoneFile()), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	s = openStore(t, dir)
	if at, ok := s.Destroyed("acme", seal.ShareID(share)); !ok || !at.IsZero() {
		t.Errorf("destroyed %v, %t", at, ok)
	}
}

func TestForgetDeletesKeyShareWithoutMarkingItDestroyed(t *testing.T) {
	s, share := openStore(t, filepath.Join(t.TempDir(), "shares")), seal.NewShare()
	id := seal.ShareID(share)
	if err := errors.Join(s.Put("acme", id, share), s.Forget("acme", id), s.Forget("acme", id)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Get("acme", id); !errors.Is(err, ErrNotFound) {
		t.Fatal(err)
	}
	if err := s.Put("acme", id, share); err != nil {
		t.Fatal(err)
	}
}
