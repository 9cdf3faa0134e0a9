package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// diskSpaceFillerFileName is the name of the file with which Fill occupies the free space.
const diskSpaceFillerFileName = "systemtest-filler"

// Fill allocates all free space until Unfill is called.
func (d *Disk) Fill() error {
	file, err := os.OpenFile(filepath.Join(d.Dir, diskSpaceFillerFileName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("fill disk: %w", err)
	}
	defer file.Close()

	var offset int64
	for step := int64(256 << 20); step >= 4<<10; {
		err := unix.Fallocate(int(file.Fd()), 0, offset, step)
		switch {
		case err == nil:
			offset += step
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		case !errors.Is(err, unix.EINTR):
			return fmt.Errorf("fill disk: %w", err)
		}
	}
	return nil
}

// Unfill frees the space that Fill allocated, if any.
func (d *Disk) Unfill() error {
	if err := os.Remove(filepath.Join(d.Dir, diskSpaceFillerFileName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("free disk space: %w", err)
	}
	return nil
}

// Throttle limits the device to writesPerSecond; 0 removes the limit. See CheckThrottling.
func (d *Disk) Throttle(writesPerSecond int) error {
	device, err := d.sysfsDir()
	if err != nil {
		return err
	}
	deviceNumber, err := os.ReadFile(filepath.Join(device, "dev"))
	if err != nil {
		return fmt.Errorf("read device number: %w", err)
	}

	rule := fmt.Sprintf("%s %d", strings.TrimSpace(string(deviceNumber)), writesPerSecond)
	for _, path := range cgroupWriteLimitFiles() {
		if err := os.WriteFile(path, []byte(rule), 0); err != nil {
			return fmt.Errorf("throttle disk: %w", err)
		}
	}
	return nil
}

// CheckThrottling returns an error that explains why Throttle is unavailable, or nil.
func CheckThrottling() error {
	for _, path := range cgroupWriteLimitFiles() {
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return fmt.Errorf("throttling requires the cgroup v1 blkio controller: %w", err)
		}
		file.Close()
	}
	return nil
}

// cgroupWriteLimitFiles returns the write limit files of this process's cgroup and of the root cgroup,
// which holds the file system's kernel threads.
func cgroupWriteLimitFiles() []string {
	const root, name = "/sys/fs/cgroup/blkio", "blkio.throttle.write_iops_device"
	paths := []string{filepath.Join(root, name)}
	if _, cgroup := currentCgroup("blkio"); cgroup != "" && cgroup != "/" {
		paths = append(paths, filepath.Join(root, cgroup, name))
	}
	return paths
}

const (
	ext4IocShutdown     = 0x8004587d // EXT4_IOC_SHUTDOWN
	ext4ShutdownNoFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH: write neither data nor journal
)

// Fail makes every later write and sync return an error. After Remount, the disk works again and
// holds the data that was synced before.
func (d *Disk) Fail() error {
	dir, err := os.Open(d.Dir)
	if err != nil {
		return fmt.Errorf("fail disk: %w", err)
	}
	defer dir.Close()
	if err := unix.IoctlSetPointerInt(int(dir.Fd()), ext4IocShutdown, ext4ShutdownNoFlush); err != nil {
		return fmt.Errorf("fail disk: %w", err)
	}
	return nil
}

// BitFlip describes the corruption that FlipBit caused.
type BitFlip struct {
	path         string
	relativePath string // path from the root of the disk
	offset       int
	fileSize     int
	corruptByte  byte // value of the byte after the flip
}

// String returns the position of the corrupted byte.
func (f BitFlip) String() string {
	return fmt.Sprintf("%s byte %d of %d", f.relativePath, f.offset, f.fileSize)
}

// Repaired reports whether the corrupted byte has since been overwritten, truncated or deleted.
func (f BitFlip) Repaired() (bool, error) {
	content, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("check the flipped bit: %w", err)
	}
	return f.offset >= len(content) || content[f.offset] != f.corruptByte, nil
}

// FlipBit inverts one random bit in a random file whose path from the disk's root satisfies match.
// It chooses only non-zero bytes, because the end of a preallocated file holds no data.
func (d *Disk) FlipBit(rng *rand.Rand, match func(path string) bool) (BitFlip, error) {
	var candidates []string
	err := fs.WalkDir(os.DirFS(d.Dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && match(path) {
			candidates = append(candidates, path)
		}
		return err
	})
	if err != nil {
		return BitFlip{}, fmt.Errorf("list files: %w", err)
	}
	rng.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })

	for _, relativePath := range candidates {
		flip := BitFlip{path: filepath.Join(d.Dir, relativePath), relativePath: relativePath}
		content, err := os.ReadFile(flip.path)
		if err != nil {
			return BitFlip{}, err
		}
		var nonZeroOffsets []int
		for offset, b := range content {
			if b != 0 {
				nonZeroOffsets = append(nonZeroOffsets, offset)
			}
		}
		if len(nonZeroOffsets) == 0 {
			continue
		}

		flip.fileSize = len(content)
		flip.offset = nonZeroOffsets[rng.IntN(len(nonZeroOffsets))]
		flip.corruptByte = content[flip.offset] ^ (1 << rng.IntN(8))
		return flip, flip.write()
	}
	return BitFlip{}, errors.New("no matching file holds any data")
}

// write stores the corrupted byte durably.
func (f BitFlip) write() error {
	file, err := os.OpenFile(f.path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("flip bit: %w", err)
	}
	_, err = file.WriteAt([]byte{f.corruptByte}, int64(f.offset))
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("flip bit: %w", err)
	}
	return nil
}
