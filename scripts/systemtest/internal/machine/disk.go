package machine

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// diskReleaseTimeout bounds the wait for killed processes to release a disk.
const diskReleaseTimeout = 20 * time.Second

// Disk is an ext4 image that is mounted through a loop device. It is not safe for concurrent use.
type Disk struct {
	Dir       string // mount point
	imagePath string // path of the sparse image file
	sizeBytes int64  // capacity of the disk
}

// CheckDisks returns an error that explains why simulated disks are unavailable, or nil.
func CheckDisks() error {
	if !testbed.HasCapability(unix.CAP_SYS_ADMIN) {
		return errors.New("mounting requires CAP_SYS_ADMIN")
	}
	if err := checkTools("mkfs.ext4", "mount", "umount", "losetup", "cp"); err != nil {
		return err
	}
	return runTool("losetup", "-f")
}

// NewDisk creates an empty disk of size bytes and mounts it at dir. The image is stored beside dir.
func NewDisk(dir string, size int64) (*Disk, error) {
	d := &Disk{Dir: dir, imagePath: dir + ".img", sizeBytes: size}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("create mount point: %w", err)
	}
	if err := d.format(); err != nil {
		return nil, err
	}
	return d, d.mount()
}

// format replaces the image with a new file that holds an empty file system.
func (d *Disk) format() error {
	if err := os.Remove(d.imagePath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove image: %w", err)
	}
	file, err := os.Create(d.imagePath)
	if err != nil {
		return fmt.Errorf("create image: %w", err)
	}
	if err := errors.Join(file.Truncate(d.sizeBytes), file.Close()); err != nil {
		return fmt.Errorf("resize image: %w", err)
	}
	return runTool("mkfs.ext4", "-q", "-F", d.imagePath)
}

func (d *Disk) mount() error { return runTool("mount", "-o", "loop", d.imagePath, d.Dir) }

// Unmount unmounts the disk. It retries while killed processes still have files open.
func (d *Disk) Unmount() error {
	return testbed.Retry(diskReleaseTimeout, func() error { return runTool("umount", d.Dir) })
}

// Wipe replaces the disk with an empty one. No files may be open.
func (d *Disk) Wipe() error {
	if err := d.Unmount(); err != nil {
		return err
	}
	if err := d.format(); err != nil {
		return err
	}
	return d.mount()
}

// Remount unmounts and mounts the disk as a reboot would, which recovers it from Fail.
//
// While a dying process still has the disk in its own mount namespace, the kernel reuses the
// failed file system. Remount therefore repeats until a write succeeds.
func (d *Disk) Remount() error {
	return testbed.Retry(diskReleaseTimeout, func() error {
		if err := d.Unmount(); err != nil {
			return err
		}
		if err := d.mount(); err != nil {
			return err
		}
		probe, err := os.CreateTemp(d.Dir, ".probe-")
		if err != nil {
			return err
		}
		return errors.Join(probe.Close(), os.Remove(probe.Name()))
	})
}

// Snapshot copies the image to path as a power cut would leave it, without any data that is only
// in the page cache. All writers must be stopped. The kernel may still be flushing, so Snapshot
// repeats the copy until no write happens during it.
func (d *Disk) Snapshot(path string) error {
	device, err := d.sysfsDir()
	if err != nil {
		return err
	}
	for range 100 {
		before, err := readWriteCounters(device)
		if err != nil {
			return err
		}
		if err := runTool("cp", "--sparse=always", d.imagePath, path); err != nil {
			return err
		}
		if after, err := readWriteCounters(device); err == nil && after == before && after.inFlight == "0" {
			return nil
		}
	}
	return errors.New("the disk was written to during each of 100 snapshots")
}

// Restore replaces the disk with the snapshot at path and consumes that file. No files may be open.
func (d *Disk) Restore(path string) error {
	if err := d.Unmount(); err != nil {
		return err
	}
	if err := os.Rename(path, d.imagePath); err != nil {
		return fmt.Errorf("restore disk: %w", err)
	}
	return d.mount()
}

// sysfsDir returns the directory of the disk's loop device below /sys/block.
func (d *Disk) sysfsDir() (string, error) {
	out, err := exec.Command("losetup", "-n", "-O", "NAME", "-j", d.imagePath).Output()
	if err != nil {
		return "", fmt.Errorf("find loop device: %w", err)
	}
	name := filepath.Base(strings.TrimSpace(string(out)))
	if !strings.HasPrefix(name, "loop") {
		return "", fmt.Errorf("find loop device of %s: losetup printed %q", d.imagePath, out)
	}
	return filepath.Join("/sys/block", name), nil
}

// writeCounters holds two decimal fields of a block device's stat file.
type writeCounters struct {
	completed string // write requests since the device was created
	inFlight  string // requests in progress
}

func readWriteCounters(sysfsDir string) (writeCounters, error) {
	stat, err := os.ReadFile(filepath.Join(sysfsDir, "stat"))
	if err != nil {
		return writeCounters{}, fmt.Errorf("read device statistics: %w", err)
	}
	fields := strings.Fields(string(stat))
	if len(fields) < 9 {
		return writeCounters{}, fmt.Errorf("malformed device statistics %q", stat)
	}
	return writeCounters{completed: fields[4], inFlight: fields[8]}, nil
}
