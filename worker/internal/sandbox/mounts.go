package sandbox

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// pivotIntoEmptyRoot makes the empty directory ./root the read-only root of the mount namespace, and mounts dir at
// /name as the only writable directory. It uses relative paths, because the process may lack permission to
// reach its working directory from the old root.
func pivotIntoEmptyRoot(dir, name string) error {
	if dir == "" {
		dir = name
	}
	target := rootDir + "/" + name
	const hardened = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	steps := []struct {
		name string
		do   func() error
	}{
		{"make mounts private", func() error { return unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") }},
		{"bind the root", func() error { return unix.Mount(rootDir, rootDir, "", unix.MS_BIND, "") }},
		{"bind " + name, func() error { return unix.Mount(dir, target, "", unix.MS_BIND, "") }},
		{"harden " + name, func() error { return unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|hardened, "") }},
		{"enter the root", func() error { return unix.Chdir(rootDir) }},
		{"harden the root", func() error {
			return unix.Mount("", ".", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|hardened, "")
		}},
		{"pivot", pivotRoot},
	}
	for _, step := range steps {
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// pivotRoot makes the mount at the working directory the root, and detaches the old root.
func pivotRoot() error {
	if err := unix.PivotRoot(".", "."); err != nil {
		return err
	}
	// The old root is now mounted on top of the new one.
	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
		return fmt.Errorf("leave the old root: %w", err)
	}
	return unix.Chdir("/")
}
