package weights_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

const pageBytes = 4096

// cachedPages counts the pages of a file that are in the page cache, as any reader of the file can.
// Probing a page starts loading it, so the count can include a few pages that were not cached.
func cachedPages(t *testing.T, path string) (n int) {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	info, err := f.Stat()
	must(t, err)
	// Without this the kernel reads ahead for the probes themselves.
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM))
	for at := int64(0); at < info.Size(); at += pageBytes {
		_, err := unix.Preadv2(int(f.Fd()), [][]byte{make([]byte, 1)}, at, unix.RWF_NOWAIT)
		switch {
		case err == nil:
			n++
		case errors.Is(err, unix.EOPNOTSUPP):
			t.Skip("this file system does not support RWF_NOWAIT")
		case !errors.Is(err, unix.EAGAIN):
			t.Fatal(err)
		}
	}
	return n
}

// evictFromPageCache removes a file from the page cache.
func evictFromPageCache(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

func read(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	_, err = io.Copy(io.Discard, f)
	must(t, err)
}

// The page cache must not reveal to one tenant that another has loaded a model. As a control, the
// test first shows that the side channel works on a shared file.
func TestPageCacheDoesNotLeakBetweenTenants(t *testing.T) {
	t.Run("copied", func(t *testing.T) { checkNoPageCacheLeak(t, newNode(t)) })
	for _, kind := range []string{"xfs", "btrfs"} {
		t.Run(kind, func(t *testing.T) {
			n := newNodeIn(t, mount(t, kind))
			// Make ordinary copies fail, to prove that reflinks, which need no space, are used.
			n.spaceErr = errors.New("the disk has no room for copies")
			checkNoPageCacheLeak(t, n)
		})
	}
}

func checkNoPageCacheLeak(t *testing.T, n *node) {
	const pages = 256
	n.addWeights("", "llama", bytes.Repeat([]byte("w"), pages*pageBytes))
	mine := filepath.Join(n.mustOpen("fraud", "llama", os.Getuid()), "model.gguf")
	theirs := filepath.Join(n.mustOpen("legal", "llama", os.Getuid()), "model.gguf")

	evictFromPageCache(t, theirs)
	if got := cachedPages(t, theirs); got > pages/2 {
		t.Skipf("this file system keeps %d pages cached despite FADV_DONTNEED", got)
	}
	evictFromPageCache(t, theirs)
	evictFromPageCache(t, mine)
	read(t, theirs)
	if got := cachedPages(t, theirs); got != pages {
		t.Fatalf("control: on a shared file %d of %d pages show", got, pages)
	}
	if got := cachedPages(t, mine); got > pages/2 {
		t.Errorf("%d of %d pages show in the other tenant's clone", got, pages)
	}
}

// mount creates and mounts a file system of a kind that supports reflinks, until the test ends.
func mount(t *testing.T, kind string) string {
	t.Helper()
	if _, err := exec.LookPath("mkfs." + kind); err != nil || os.Getuid() != 0 {
		t.Skipf("needs root and mkfs.%s to make a file system", kind)
	}
	dir := t.TempDir()
	image, at := filepath.Join(dir, "image"), filepath.Join(dir, "mounted")
	must(t, os.Mkdir(at, 0o700))
	must(t, os.WriteFile(image, nil, 0o600))
	must(t, os.Truncate(image, 512<<20))
	if out, err := exec.Command("mkfs."+kind, "-q", image).CombinedOutput(); err != nil {
		t.Fatalf("mkfs.%s: %v: %s", kind, err, out)
	}
	if out, err := exec.Command("mount", "-o", "loop", image, at).CombinedOutput(); err != nil {
		t.Skipf("cannot mount %s on this machine: %v: %s", kind, err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", at).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	return at
}
