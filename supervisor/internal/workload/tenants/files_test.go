package tenants

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestStaleSocketsAreRemovedAndSocketPathsFitTheUnixLengthLimit(t *testing.T) {
	dir, err := os.MkdirTemp("", "bh")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	os.Chmod(dir, 0o755)
	for _, name := range []string{"1.r", "2.q", "kept"} {
		os.WriteFile(filepath.Join(dir, name), nil, 0o600)
	}
	names, err := newSocketPathGenerator(dir)
	if err != nil {
		t.Fatal(err)
	}
	left, _ := os.ReadDir(dir)
	if st, _ := os.Stat(dir); st.Mode().Perm() != 0o700 || len(left) != 1 {
		t.Fatalf("mode %v, left %v", st.Mode(), left)
	}
	names.lastSocketNumber.Store(1<<64 - 2)
	r, q := names.next()
	for _, path := range []string{r, q} {
		f, err := listen(path)
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	if _, err := newSocketPathGenerator("/" + strings.Repeat("x", maxSocketPathBytes)); err == nil {
		t.Fatal("a path that cannot be bound was accepted")
	}
}

func TestInvalidTenantNameGetsNoDirectory(t *testing.T) {
	d, err := openDirectories(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []bulkhead.TenantID{"", "..", "a/b", "A", "a\x00"} {
		if dir, err := d.prepare(id, 1); err == nil {
			t.Errorf("%q: %s", id, dir)
		}
	}
}

func TestRecreatedTenantDoesNotSeeOldData(t *testing.T) {
	d, err := openDirectories(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	write := func(slot uint64) string {
		t.Helper()
		dir, err := d.prepare("acme", slot)
		if err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, dataSubdir, "journal")
	}
	old := write(1)
	if err := os.MkdirAll(old, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(write(1)); err != nil {
		t.Fatalf("the tenant's own data is gone: %v", err)
	}
	if _, err := os.Stat(write(2)); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the new tenant sees the old one's data: %v", err)
	}
	slot := filepath.Join(filepath.Dir(filepath.Dir(old)), journalIDFile)
	if err := os.WriteFile(slot, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := d.prepare("acme", 2); err == nil {
		t.Error("a damaged log ID file was taken for that of another log")
	}
}
