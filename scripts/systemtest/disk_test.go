package systemtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// disk is one image and where it is mounted. It is not for concurrent use.
type disk struct {
	image, dir string
	size       int64
}

// noDisks returns why there can be no disks here, "" when there can.
func noDisks() string {
	if !testbed.HasCapability(unix.CAP_SYS_ADMIN) {
		return "no right to mount (CAP_SYS_ADMIN)"
	}
	for _, tool := range []string{"mkfs.ext4", "mount", "umount", "losetup", "cp"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "no " + tool
		}
	}
	if out, err := exec.Command("losetup", "-f").CombinedOutput(); err != nil {
		return fmt.Sprintf("no loop device: %s", out)
	}
	return ""
}

// Make makes an image of size bytes, a sparse file, and mounts it at dir.
func makeDisk(image, dir string, size int64) (*disk, error) {
	d := &disk{image: image, dir: dir, size: size}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make mount point: %w", err)
	}
	if err := d.format(); err != nil {
		return nil, err
	}
	return d, d.mount()
}

// Dir is where the disk is mounted.

func (d *disk) format() error {
	if err := os.Remove(d.image); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove image: %w", err)
	}
	f, err := os.Create(d.image)
	if err != nil {
		return fmt.Errorf("create image: %w", err)
	}
	if err := errors.Join(f.Truncate(d.size), f.Close()); err != nil {
		return fmt.Errorf("size image: %w", err)
	}
	return run("mkfs.ext4", "-q", "-F", d.image)
}

func (d *disk) mount() error { return run("mount", "-o", "loop", d.image, d.dir) }

// Unmount waits for the last killed process to let go.
func (d *disk) unmount() error {
	var err error
	for range 200 {
		if err = run("umount", d.dir); err == nil {
			return nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return err
}

// Wipe makes the disk empty, as a new one is. Nobody may have files open.
func (d *disk) wipe() error {
	if err := d.unmount(); err != nil {
		return err
	}
	if err := d.format(); err != nil {
		return err
	}
	return d.mount()
}

// Remount takes the disk off and on again, as a reboot does: the journal of a
// file system that was stopped is replayed. As long as a dying process has the
// disk in a namespace of its own, the kernel gives the stopped one again, so what
// was mounted is tried.
func (d *disk) remount() error {
	var err error
	for range 200 {
		if err = d.unmount(); err == nil {
			err = d.mount()
		}
		if err != nil {
			return err
		}
		if err = d.probe(); err == nil {
			return nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return fmt.Errorf("remount %s: %w", d.dir, err)
}

// probe writes a file and removes it.
func (d *disk) probe() error {
	f, err := os.CreateTemp(d.dir, ".probe-")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// Cut copies the disk as it is at one instant to the file: what a power cut then
// would leave. Everybody who writes must be stopped; the kernel may still write
// what they left, so Cut copies until nothing was written meanwhile.
func (d *disk) cut(to string) error {
	stat, err := d.stat()
	if err != nil {
		return err
	}
	for range 100 {
		before, err := writes(stat)
		if err != nil {
			return err
		}
		if err := run("cp", "--sparse=always", d.image, to); err != nil {
			return err
		}
		if after, err := writes(stat); err == nil && after == before && after[1] == 0 {
			return nil
		}
	}
	return errors.New("the disk is never still")
}

// Put replaces the disk by an image: of a cut, or of an old backup. Nobody may
// have files open. The file is used up unless keep is set.
func (d *disk) put(image string, keep bool) error {
	if err := d.unmount(); err != nil {
		return err
	}
	if keep {
		if err := run("cp", "--sparse=always", image, d.image); err != nil {
			return err
		}
	} else if err := os.Rename(image, d.image); err != nil {
		return fmt.Errorf("put disk in: %w", err)
	}
	return d.mount()
}

// device is the loop device's name.
func (d *disk) device() (string, error) {
	out, err := exec.Command("losetup", "-n", "-O", "NAME", "-j", d.image).Output()
	if err != nil {
		return "", fmt.Errorf("find loop device: %w", err)
	}
	name := filepath.Base(strings.TrimSpace(string(out)))
	if !strings.HasPrefix(name, "loop") {
		return "", fmt.Errorf("find loop device of %s: losetup says %q", d.image, out)
	}
	return name, nil
}

func (d *disk) stat() (string, error) {
	name, err := d.device()
	return filepath.Join("/sys/block", name, "stat"), err
}

// writes counts the writes that a block device has completed and those under way.
func writes(stat string) (n [2]uint64, err error) {
	b, err := os.ReadFile(stat)
	if err != nil {
		return n, fmt.Errorf("read device statistics: %w", err)
	}
	f := strings.Fields(string(b))
	if len(f) < 9 {
		return n, fmt.Errorf("%s: %q", stat, b)
	}
	for i, at := range []int{4, 8} {
		if n[i], err = strconv.ParseUint(f[at], 10, 64); err != nil {
			return n, fmt.Errorf("%s: %w", stat, err)
		}
	}
	return n, nil
}

func needDisks(t *testing.T) {
	t.Helper()
	if why := noDisks(); why != "" {
		t.Skip("no disks here: ", why)
	}
}

func newDisk(t *testing.T) *disk {
	t.Helper()
	dir := t.TempDir()
	d, err := makeDisk(filepath.Join(dir, "disk.img"), filepath.Join(dir, "disk"), 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.unmount(); err != nil {
			t.Error(err)
		}
	})
	return d
}

func (d *disk) write(t *testing.T, name, text string, synced bool) {
	t.Helper()
	f, err := os.Create(filepath.Join(d.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString(text)
	if synced {
		dir, derr := os.Open(d.dir)
		err = errors.Join(err, f.Sync(), derr, dir.Sync(), dir.Close())
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func (d *disk) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(d.dir, name))
	return string(b)
}

func TestPowerCutKeepsWhatWasSynced(t *testing.T) {
	if needDisks(t); !inside(t, "") {
		return
	}
	d := newDisk(t)
	d.write(t, "synced", "kept", true)
	d.write(t, "cached", strings.Repeat("lost", 1000), false)
	cut := filepath.Join(t.TempDir(), "cut.img")
	if err := d.cut(cut); err != nil {
		t.Fatal(err)
	}
	d.write(t, "later", "x", true)
	if err := d.put(cut, false); err != nil {
		t.Fatal(err)
	}
	if d.read("synced") != "kept" || d.read("cached") != "" || d.read("later") != "" {
		t.Errorf("after the cut: synced %q, cached %d bytes, later %q", d.read("synced"), len(d.read("cached")), d.read("later"))
	}
}

func TestBackupIsPutBackTwice(t *testing.T) {
	if needDisks(t); !inside(t, "") {
		return
	}
	d := newDisk(t)
	d.write(t, "a", "old", true)
	backup := filepath.Join(t.TempDir(), "backup.img")
	if err := d.cut(backup); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		d.write(t, "a", "new", true)
		if err := d.put(backup, true); err != nil {
			t.Fatal(err)
		}
		if d.read("a") != "old" {
			t.Errorf("holds %q", d.read("a"))
		}
	}
	if err := d.wipe(); err != nil {
		t.Fatal(err)
	}
	if d.read("a") != "" {
		t.Error("a wiped disk holds something")
	}
}
