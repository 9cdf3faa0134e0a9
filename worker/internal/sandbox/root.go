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

// systemFolders are what a dynamic program needs of the host beside its own
// files. Those that the host does not have are left out.
var systemFolders = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/etc/ld.so.cache", "/etc/alternatives", "/etc/localtime"}

// etcFiles are the little of /etc that C libraries and interpreters look for.
var etcFiles = map[string]string{
	"/etc/passwd":        "root:x:0:0:model server:/tmp:/bin/sh\n",
	"/etc/group":         "root:x:0:\n",
	"/etc/hosts":         "127.0.0.1 localhost\n::1 localhost\n",
	"/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",
}

// tree is a detached copy of mounts of the host.
type tree struct {
	fd     int
	to     string
	device bool
}

// buildRoot makes a new root for the mount namespace and fills it: read-only but for
// files in memory, so that a server cannot fill a disk.
func buildRoot(start control.ServerStart) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	trees, err := openTrees(start)
	if err != nil {
		return err
	}
	const hard = unix.MS_NOSUID | unix.MS_NODEV
	for _, step := range []struct {
		what string
		do   func() error
	}{
		// On top of a folder that every host has and that is not needed any more.
		{"mount the root", func() error { return unix.Mount("root", "/dev", "tmpfs", hard, "size=4m,mode=755") }},
		{"enter the root", func() error { return unix.Chdir("/dev") }},
		{"mount proc", mountProc},
		{"pivot", pivot},
		{"mount memory", func() error { return mountMemory(start.MemoryBytes) }},
		{"fill the root", func() error { return fill(trees) }},
		{"harden the root", func() error {
			return unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|hard, "")
		}},
	} {
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.what, err)
		}
	}
	return nil
}

// mountProc gives the root, in which the process stands, a proc of the sandbox's own
// processes, while the host's can be seen: without it the kernel refuses one. It does
// so too where parts of the host's are covered (containers, ProtectKernelTunables).
// Then the host's is shown if it hides other users' processes, and none if it does not.
// In the host's, "self" is right, and the numbers that the sandbox knows are not.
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

// openTrees copies the mounts of everything that the root gets while it can
// still be seen.
func openTrees(start control.ServerStart) (trees []tree, err error) {
	for _, path := range systemFolders {
		switch fd, err := openTree(path); {
		case err == nil:
			trees = append(trees, tree{fd, path, false})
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
		trees = append(trees, tree{fd, b.To, b.Device})
	}
	return trees, nil
}

func openTree(path string) (int, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return -1, &fs.PathError{Op: "open the mounts of", Path: path, Err: err}
	}
	return fd, nil
}

// mountMemory makes the folders whose files live in memory, which the server's
// cgroup pays for.
func mountMemory(bytes int64) error {
	for _, path := range []string{"/tmp", "/run", "/dev/shm"} {
		if err := mountAt("tmpfs", path, unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprintf("size=%d,mode=1777", bytes)); err != nil {
			return err
		}
	}
	return nil
}

func mountAt(kind, path string, flags uintptr, data string) error {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	return unix.Mount(kind, path, kind, flags, data)
}

func fill(trees []tree) error {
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
			return fmt.Errorf("%s: %w", t.to, err)
		}
	}
	return fixNodes()
}

// fixNodes tells NVIDIA's libraries, where there is their driver, that they need not
// make device nodes or change their owners: they would try before they use a GPU.
func fixNodes() error {
	const params, own = "/proc/driver/nvidia/params", "/etc/nvidia-params"
	b, err := os.ReadFile(params)
	if err != nil {
		return nil // no driver
	}
	b = bytes.Replace(b, []byte("ModifyDeviceFiles: 1"), []byte("ModifyDeviceFiles: 0"), 1)
	if err := os.WriteFile(own, b, 0o444); err != nil {
		return err
	}
	return unix.Mount(own, params, "", unix.MS_BIND, "")
}

// attach mounts the tree at its place, which it makes, and closes it.
func (t tree) attach() error {
	defer unix.Close(t.fd)
	var st unix.Stat_t
	if err := unix.Fstat(t.fd, &st); err != nil {
		return err
	}
	if err := mountPoint(t.to, st.Mode&unix.S_IFMT == unix.S_IFDIR); err != nil {
		return err
	}
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID}
	if !t.device {
		attr.Attr_set |= unix.MOUNT_ATTR_NODEV
	}
	if err := unix.MountSetattr(t.fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
		return fmt.Errorf("take rights: %w", err)
	}
	return unix.MoveMount(t.fd, "", unix.AT_FDCWD, t.to, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

func mountPoint(path string, dir bool) error {
	if !strings.HasPrefix(path, "/") || filepath.Clean(path) == "/" {
		return errors.New("not a place in the root")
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
