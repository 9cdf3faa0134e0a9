package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// sharedLibraryHostPaths lists the host paths that dynamically linked programs need. Missing paths are skipped.
var sharedLibraryHostPaths = []string{
	"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/etc/ld.so.cache", "/etc/alternatives", "/etc/localtime",
}

// etcFiles holds the minimal content of /etc that C libraries and interpreters expect, by path.
var etcFiles = map[string]string{
	"/etc/passwd":        "root:x:0:0:model server:/tmp:/bin/sh\n",
	"/etc/group":         "root:x:0:\n",
	"/etc/hosts":         "127.0.0.1 localhost\n::1 localhost\n",
	"/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",
}

// mountTree is a detached copy of a tree of host mounts.
type mountTree struct {
	fd           int    // descriptor returned by open_tree
	mountPoint   string // mount point in the sandbox
	allowDevices bool   // device nodes in the tree may be used
}

// buildRoot creates the root file system of a model server and switches to it. Only tmpfs directories are
// writable, so the server cannot fill a disk.
func buildRoot(start control.ServerStart) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	trees, err := cloneHostMounts(start)
	if err != nil {
		return err
	}
	const hardened = unix.MS_NOSUID | unix.MS_NODEV
	for _, step := range []struct {
		name string
		do   func() error
	}{
		// Build the new root on top of /dev, which exists on every host and is no longer needed.
		{"mount the root", func() error { return unix.Mount("root", "/dev", "tmpfs", hardened, "size=4m,mode=755") }},
		{"enter the root", func() error { return unix.Chdir("/dev") }},
		{"mount proc", mountProc},
		{"pivot", pivotRoot},
		{"mount memory", func() error { return mountTmpfs(start.MemoryBytes) }},
		{"fill the root", func() error { return populateRoot(trees) }},
		{"harden the root", func() error {
			return unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|hardened, "")
		}},
	} {
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// mountProc mounts ./proc for the sandbox's PID namespace. It must run before pivotRoot, because the kernel
// permits the mount only while the host's /proc is fully visible.
//
// The mount fails if parts of the host's /proc are masked, as in containers or with ProtectKernelTunables.
// mountProc then binds the host's /proc if that hides other users' processes, and otherwise mounts nothing. In
// the host's /proc, "self" works, but the sandbox's process IDs do not.
func mountProc() error {
	err := mountAt("proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	if !errors.Is(err, unix.EPERM) {
		return err
	}
	if _, err := os.Stat("/proc/1"); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return unix.Mount("/proc", "proc", "", unix.MS_BIND|unix.MS_REC, "")
}

// cloneHostMounts clones the mounts that the new root needs. It must run while the host's paths are still visible.
func cloneHostMounts(start control.ServerStart) (trees []mountTree, err error) {
	for _, path := range sharedLibraryHostPaths {
		switch fd, err := openTree(path); {
		case err == nil:
			trees = append(trees, mountTree{fd, path, false})
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	for i, b := range start.Binds {
		fd := control.FDInitMounts + i
		if !start.DetachedMounts {
			if fd, err = openTree(b.From); err != nil {
				return nil, err
			}
		}
		trees = append(trees, mountTree{fd, b.To, b.Device})
	}
	return trees, nil
}

func openTree(path string) (int, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return -1, &fs.PathError{Op: "open_tree", Path: path, Err: err}
	}
	return fd, nil
}

// mountTmpfs mounts the sandbox's writable directories, each with the given size. Their content counts against
// the memory limit of the server's cgroup.
func mountTmpfs(bytes int64) error {
	for _, path := range []string{"/tmp", "/run", "/dev/shm"} {
		if err := mountAt("tmpfs", path, unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprintf("size=%d,mode=1777", bytes)); err != nil {
			return err
		}
	}
	return nil
}

// mountAt creates the directory path and mounts a file system of the type fsType on it.
func mountAt(fsType, path string, flags uintptr, data string) error {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	return unix.Mount(fsType, path, fsType, flags, data)
}

// populateRoot writes etcFiles and attaches the mount trees to the new root.
func populateRoot(trees []mountTree) error {
	if err := os.Mkdir("/etc", 0o755); err != nil {
		return err
	}
	for path, content := range etcFiles {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			return err
		}
	}
	for _, t := range trees {
		if err := t.attach(); err != nil {
			return fmt.Errorf("%s: %w", t.mountPoint, err)
		}
	}
	return disableNvidiaDeviceChanges()
}

// disableNvidiaDeviceChanges overlays the NVIDIA driver's parameters, if the host has that driver, so that its
// libraries do not try to create device nodes or change their owners before they use a GPU.
func disableNvidiaDeviceChanges() error {
	const params, overlay = "/proc/driver/nvidia/params", "/etc/nvidia-params"
	b, err := os.ReadFile(params)
	if err != nil {
		return nil // no driver
	}
	b = bytes.Replace(b, []byte("ModifyDeviceFiles: 1"), []byte("ModifyDeviceFiles: 0"), 1)
	if err := os.WriteFile(overlay, b, 0o444); err != nil {
		return err
	}
	return unix.Mount(overlay, params, "", unix.MS_BIND, "")
}

// attach mounts the tree read-only at t.mountPoint, which it creates, and closes t.fd.
func (t mountTree) attach() error {
	defer unix.Close(t.fd)
	var st unix.Stat_t
	if err := unix.Fstat(t.fd, &st); err != nil {
		return err
	}
	if err := createMountPoint(t.mountPoint, st.Mode&unix.S_IFMT == unix.S_IFDIR); err != nil {
		return err
	}
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID}
	if !t.allowDevices {
		attr.Attr_set |= unix.MOUNT_ATTR_NODEV
	}
	if err := unix.MountSetattr(t.fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
		return fmt.Errorf("set mount attributes: %w", err)
	}
	return unix.MoveMount(t.fd, "", unix.AT_FDCWD, t.mountPoint, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// createMountPoint creates a directory or an empty file at path, along with its parent directories.
func createMountPoint(path string, dir bool) error {
	if !strings.HasPrefix(path, "/") || filepath.Clean(path) == "/" {
		return errors.New("mount point must be an absolute path other than /")
	}
	if dir {
		return os.MkdirAll(path, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}
