package systemtest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const fillName = "rig-fill"

// Fill leaves no byte free until Free.
func (d *disk) fill() error {
	f, err := os.OpenFile(filepath.Join(d.dir, fillName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("fill disk: %w", err)
	}
	defer f.Close()
	var at int64
	for step := int64(256 << 20); step >= 4<<10; {
		err := unix.Fallocate(int(f.Fd()), 0, at, step)
		switch {
		case err == nil:
			at += step
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		case !errors.Is(err, unix.EINTR):
			return fmt.Errorf("fill disk: %w", err)
		}
	}
	return nil
}

// Free undoes Fill.
func (d *disk) free() error {
	if err := os.Remove(filepath.Join(d.dir, fillName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("free disk: %w", err)
	}
	return nil
}

// Slow allows so many writes a second until it is called with 0. It needs the
// blkio controller of cgroup v1; see noSlowDisks. The limit is the device's, so it
// holds for the file system's own threads as well.
func (d *disk) slow(writesPerSecond int) error {
	name, err := d.device()
	if err != nil {
		return err
	}
	dev, err := os.ReadFile(filepath.Join("/sys/block", name, "dev"))
	if err != nil {
		return fmt.Errorf("number of loop device: %w", err)
	}
	line := fmt.Sprintf("%s %d", strings.TrimSpace(string(dev)), writesPerSecond)
	for _, group := range throttles() {
		if err := os.WriteFile(group, []byte(line), 0); err != nil {
			return fmt.Errorf("slow disk: %w", err)
		}
	}
	return nil
}

// noSlowDisks returns why disks cannot be slowed here, "" when they can.
func noSlowDisks() string {
	for _, group := range throttles() {
		f, err := os.OpenFile(group, os.O_WRONLY, 0)
		if err != nil {
			return "no blkio controller of cgroup v1"
		}
		f.Close()
	}
	return ""
}

// throttles are the files of the root group, where the kernel's threads are, and
// of this process's own.
func throttles() []string {
	const root, file = "/sys/fs/cgroup/blkio", "blkio.throttle.write_iops_device"
	out := []string{filepath.Join(root, file)}
	b, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return out
	}
	for line := range strings.Lines(string(b)) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && slices.Contains(strings.Split(f[1], ","), "blkio") && f[2] != "/" {
			out = append(out, filepath.Join(root, f[2], file))
		}
	}
	return out
}

// ext4Shutdown is the ioctl _IOR('X', 125, __u32), and the way that writes
// nothing more, not even the file system's journal.
const (
	ext4Shutdown = 0x8004587d
	noLogFlush   = 2
)

// Fail makes every later write and sync an error. Remount makes the disk good
// again, with what was synced before.
func (d *disk) fail() error {
	f, err := os.Open(d.dir)
	if err != nil {
		return fmt.Errorf("fail disk: %w", err)
	}
	defer f.Close()
	if err := unix.IoctlSetPointerInt(int(f.Fd()), ext4Shutdown, noLogFlush); err != nil {
		return fmt.Errorf("fail disk: %w", err)
	}
	return nil
}

// flipped is a bit that Flip inverted.
type flipped struct {
	path string
	at   int
	of   int
	is   byte // the damaged byte
	dir  string
}

// String tells where it is.
func (f flipped) String() string {
	return fmt.Sprintf("%s byte %d of %d", strings.TrimPrefix(f.path, f.dir+"/"), f.at, f.of)
}

// Mended reports whether the damage is gone: the byte is another one again, or
// the file is no more.
func (f flipped) mended() (bool, error) {
	b, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("look at the flipped bit: %w", err)
	}
	return f.at >= len(b) || b[f.at] != f.is, nil
}

// Flip inverts one random bit of one random file whose path, from the disk's
// root, matches; it answers which. Only bytes that are not zero are hit: the
// unused end of a preallocated file is nobody's data.
func (d *disk) flip(rng *rand.Rand, matches func(path string) bool) (flipped, error) {
	var files []string
	err := filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && matches(strings.TrimPrefix(path, d.dir+"/")) {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		return flipped{}, fmt.Errorf("look for a file: %w", err)
	}
	slices.Sort(files)
	rng.Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
	for _, path := range files {
		b, err := os.ReadFile(path)
		if err != nil {
			return flipped{}, fmt.Errorf("read file: %w", err)
		}
		var used []int
		for i, c := range b {
			if c != 0 {
				used = append(used, i)
			}
		}
		if len(used) == 0 {
			continue
		}
		at := used[rng.IntN(len(used))]
		f := flipped{path: path, at: at, of: len(b), is: b[at] ^ (1 << rng.IntN(8)), dir: d.dir}
		return f, flip(path, at, f.is)
	}
	return flipped{}, errors.New("no file that matches holds anything")
}

func flip(path string, at int, to byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("flip bit: %w", err)
	}
	_, err = f.WriteAt([]byte{to}, int64(at))
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("flip bit: %w", err)
	}
	return nil
}

func TestFullDisk(t *testing.T) {
	if needDisks(t); !inside(t, "") {
		return
	}
	d := newDisk(t)
	if err := d.fill(); err != nil {
		t.Fatal(err)
	}
	err := os.WriteFile(filepath.Join(d.dir, "x"), bytes.Repeat([]byte("x"), 64<<10), 0o600)
	if !errors.Is(err, unix.ENOSPC) {
		t.Errorf("write on a full disk: %v", err)
	}
	if err := errors.Join(d.free(), d.free()); err != nil {
		t.Fatal(err)
	}
	d.write(t, "x", "y", true)
}

func TestFailingDisk(t *testing.T) {
	if needDisks(t); !inside(t, "") {
		return
	}
	d := newDisk(t)
	d.write(t, "synced", "kept", true)
	open, err := os.Create(filepath.Join(d.dir, "open"))
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	if err := d.fail(); err != nil {
		t.Fatal(err)
	}
	open.WriteString("x")
	if err := open.Sync(); !errors.Is(err, unix.EIO) {
		t.Errorf("sync on a failing disk: %v", err)
	}
	open.Close()
	if err := d.remount(); err != nil {
		t.Fatal(err)
	}
	if d.read("synced") != "kept" {
		t.Error("what was synced is gone")
	}
}

func TestSlowDisk(t *testing.T) {
	needDisks(t)
	if why := noSlowDisks(); why != "" {
		t.Skip("disks cannot be slowed here: ", why)
	}
	if !inside(t, "") {
		return
	}
	d := newDisk(t)
	took := func() time.Duration {
		start := time.Now()
		for range 5 {
			d.write(t, "x", "y", true)
		}
		return time.Since(start)
	}
	if err := d.slow(4); err != nil {
		t.Fatal(err)
	}
	slow := took() // at least five synced writes, four a second
	if err := d.slow(0); err != nil {
		t.Fatal(err)
	}
	if slow < time.Second {
		t.Errorf("five synced writes at four a second took %s", slow)
	}
}

func TestFlip(t *testing.T) {
	if needDisks(t); !inside(t, "") {
		return
	}
	d := newDisk(t)
	d.write(t, "a", "\x00\x00abc", true)
	d.write(t, "b", "abc", true)
	d.write(t, "zero", "\x00\x00", true)
	where, err := d.flip(rand.New(rand.NewPCG(1, 1)), func(path string) bool { return path == "a" || path == "zero" })
	if err != nil || !strings.HasPrefix(where.String(), "a byte ") {
		t.Fatalf("%s, %v", where, err)
	}
	if mended, err := where.mended(); err != nil || mended {
		t.Errorf("flipped and mended at once: %v, %v", mended, err)
	}
	got, differ := d.read("a"), 0
	for i, c := range []byte("\x00\x00abc") {
		if got[i] != c {
			differ++
		}
	}
	if differ != 1 || got[:2] != "\x00\x00" || d.read("b") != "abc" {
		t.Errorf("a is %q, b %q", got, d.read("b"))
	}
	if _, err := d.flip(rand.New(rand.NewPCG(1, 1)), func(path string) bool { return path == "zero" }); err == nil {
		t.Error("flipped what nobody uses")
	}
}
