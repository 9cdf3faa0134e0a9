package machine

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// withDisk calls body with an empty simulated disk, in a child process with its own mount and PID namespaces.
func withDisk(t *testing.T, body func(d *Disk)) {
	t.Helper()
	runTestInNewNamespaces(t, CheckDisks(), "", func() {
		d, err := NewDisk(filepath.Join(t.TempDir(), "disk"), 64<<20)
		requireNoError(t, err)
		body(d)
		requireNoError(t, d.Unmount())
	})
}

// writeSynced writes a file and syncs it and its directory.
func writeSynced(t *testing.T, d *Disk, name, text string) {
	t.Helper()
	requireNoError(t, os.WriteFile(filepath.Join(d.Dir, name), []byte(text), 0o600))
	for _, path := range []string{filepath.Join(d.Dir, name), d.Dir} {
		file, err := os.Open(path)
		requireNoError(t, err)
		requireNoError(t, errors.Join(file.Sync(), file.Close()))
	}
}

// readFile returns the content of a file on d, or "" if it does not exist.
func readFile(d *Disk, name string) string {
	content, _ := os.ReadFile(filepath.Join(d.Dir, name))
	return string(content)
}

func TestDiskSnapshotHoldsOnlyFsyncedData(t *testing.T) {
	withDisk(t, func(d *Disk) {
		writeSynced(t, d, "synced", "kept")
		requireNoError(t, os.WriteFile(filepath.Join(d.Dir, "cached"), bytes.Repeat([]byte("lost"), 1000), 0o600))
		snapshot := filepath.Join(t.TempDir(), "snapshot.img")
		requireNoError(t, d.Snapshot(snapshot))
		writeSynced(t, d, "later", "x")
		writeSynced(t, d, "synced", "overwritten")

		requireNoError(t, d.Restore(snapshot))
		for name, want := range map[string]string{"synced": "kept", "cached": "", "later": ""} {
			if got := readFile(d, name); got != want {
				t.Errorf("file %q holds %.20q, want %q", name, got, want)
			}
		}
	})
}

func TestWipingSimulatedDiskRemovesAllFiles(t *testing.T) {
	withDisk(t, func(d *Disk) {
		writeSynced(t, d, "a", "old")
		requireNoError(t, d.Wipe())
		if readFile(d, "a") != "" {
			t.Error("a file survived")
		}
	})
}

func TestFullDiskRejectsWritesUntilSpaceIsFreed(t *testing.T) {
	withDisk(t, func(d *Disk) {
		requireNoError(t, d.Fill())
		if err := os.WriteFile(filepath.Join(d.Dir, "x"), make([]byte, 64<<10), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("write on a full disk: %v", err)
		}
		requireNoError(t, errors.Join(d.Unfill(), d.Unfill()))
		writeSynced(t, d, "x", "y")
	})
}

func TestFailedDiskKeepsSyncedDataAfterRemount(t *testing.T) {
	withDisk(t, func(d *Disk) {
		writeSynced(t, d, "synced", "kept")
		file, err := os.Create(filepath.Join(d.Dir, "open"))
		requireNoError(t, err)

		requireNoError(t, d.Fail())
		file.WriteString("x")
		if err := file.Sync(); !errors.Is(err, unix.EIO) {
			t.Errorf("sync on a failed disk: %v", err)
		}
		file.Close()

		requireNoError(t, d.Remount())
		if readFile(d, "synced") != "kept" {
			t.Error("synced data was lost")
		}
	})
}

func TestThrottledDiskDelaysFsyncedWrites(t *testing.T) {
	if err := CheckThrottling(); err != nil {
		t.Skip(err)
	}
	writesPerSecond := 4
	if testing.Short() {
		writesPerSecond = 40
	}
	withDisk(t, func(d *Disk) {
		const writes = 5
		requireNoError(t, d.Throttle(writesPerSecond))
		start := time.Now()
		for range writes {
			writeSynced(t, d, "x", "y")
		}
		elapsed := time.Since(start)
		requireNoError(t, d.Throttle(0))

		if elapsed < (writes-1)*time.Second/time.Duration(writesPerSecond) {
			t.Errorf("%d synced writes at %d per second took only %s", writes, writesPerSecond, elapsed)
		}
	})
}

func TestFlipBitChangesOneNonZeroByteOfAMatchingFile(t *testing.T) {
	withDisk(t, func(d *Disk) {
		const original = "\x00\x00abc"
		writeSynced(t, d, "a", original)
		writeSynced(t, d, "b", "abc")
		writeSynced(t, d, "zero", "\x00\x00")
		rng := rand.New(rand.NewPCG(1, 1))

		flip, err := d.FlipBit(rng, func(path string) bool { return path == "a" || path == "zero" })
		if err != nil || !strings.HasPrefix(flip.String(), "a byte ") {
			t.Fatalf("%s, %v", flip, err)
		}
		if repaired, err := flip.Repaired(); err != nil || repaired {
			t.Errorf("Repaired right after the flip: %v, %v", repaired, err)
		}

		got := readFile(d, "a")
		changed := 0
		for i := range len(original) {
			if got[i] != original[i] {
				changed++
			}
		}
		if changed != 1 || got[:2] != original[:2] || readFile(d, "b") != "abc" {
			t.Errorf("a holds %q, b holds %q", got, readFile(d, "b"))
		}
		if _, err := d.FlipBit(rng, func(path string) bool { return path == "zero" }); err == nil {
			t.Error("flipped a bit in a file of zeros")
		}
	})
}
