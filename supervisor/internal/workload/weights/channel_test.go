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

const page = 4096

// cached counts the pages of a file that are in memory, as every process can that may read
// the file. The count brings the others there, a few of them so fast that it counts them.
func cached(t *testing.T, path string) (n int) {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	info, err := f.Stat()
	must(t, err)
	// Without this the kernel reads ahead for the probes themselves.
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM))
	for at := int64(0); at < info.Size(); at += page {
		_, err := unix.Preadv2(int(f.Fd()), [][]byte{make([]byte, 1)}, at, unix.RWF_NOWAIT)
		switch {
		case err == nil:
			n++
		case errors.Is(err, unix.EOPNOTSUPP):
			t.Skip("this file system does not tell: no RWF_NOWAIT")
		case !errors.Is(err, unix.EAGAIN):
			t.Fatal(err)
		}
	}
	return n
}

// drop takes a file out of memory.
func drop(t *testing.T, path string) {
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

// TestPagesTellNothing: a tenant that loads a model is not seen by another one, through
// which pages of the model's file are in memory. The control is the channel itself: one file
// for both shows every page.
func TestPagesTellNothing(t *testing.T) {
	t.Run("copied", func(t *testing.T) { tellNothing(t, newNode(t)) })
	for _, kind := range []string{"xfs", "btrfs"} {
		t.Run(kind, func(t *testing.T) {
			n := newNodeIn(t, mount(t, kind))
			n.full = errors.New("the disk has no room for copies") // clones share their blocks
			tellNothing(t, n)
		})
	}
}

func tellNothing(t *testing.T, n *node) {
	const pages = 256
	n.add("", "llama", bytes.Repeat([]byte("w"), pages*page))
	mine := filepath.Join(n.mustOpen("fraud", "llama", os.Getuid()), "model.gguf")
	theirs := filepath.Join(n.mustOpen("legal", "llama", os.Getuid()), "model.gguf")

	drop(t, theirs)
	if got := cached(t, theirs); got > pages/2 {
		t.Skipf("%d pages stay in memory whatever this file system is told", got)
	}
	drop(t, theirs)
	drop(t, mine)
	read(t, theirs)
	if got := cached(t, theirs); got != pages {
		t.Fatalf("control: on a shared file %d of %d pages show", got, pages)
	}
	if got := cached(t, mine); got > pages/2 {
		t.Errorf("%d of %d pages show in the other tenant's clone", got, pages)
	}
}

// mount makes a file system of a kind that can share blocks, until the test ends.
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
		t.Skipf("this machine lets nobody mount %s: %v: %s", kind, err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", at).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	return at
}
