package spawn

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Names in a tenant's directory. The tenant's UID can traverse the directory and owns the
// subdirectory that is mounted into its sandbox. No other user can reach it, because only the
// supervisor has access to the parent directory.
const (
	rootDirName         = "root"    // the sandbox's root directory, empty except for a mount point
	dataDirName         = "data"    // the worker's data
	pluginsDirName      = "plugins" // one subdirectory per plugin process
	pluginSocketDirName = "run"     // the directory of a plugin's Unix sockets
)

// prepareDir creates the directories root/NAME and NAME in dir, and removes stale plugin directories.
func (h hostFeatures) prepareDir(dir, name string, slot uint32) error {
	if !filepath.IsAbs(dir) {
		return errors.New("not an absolute path")
	}
	r, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer r.Close()
	// Plugins exit with their worker, so these directories are left over from a previous worker.
	if err := r.RemoveAll(pluginsDirName); err != nil {
		return err
	}
	return h.createSandboxDirs(r, name, slot)
}

// createSandboxDirs creates the mount point root/NAME and the directory NAME, which the tenant owns.
func (h hostFeatures) createSandboxDirs(r *os.Root, name string, slot uint32) error {
	if h.hasPerTenantUIDs {
		if err := r.Chmod(".", 0o711); err != nil {
			return err
		}
	}
	for _, d := range []struct {
		path string
		mode fs.FileMode
	}{{rootDirName, 0o755}, {rootDirName + "/" + name, 0o755}, {name, 0o700}} {
		if err := r.Mkdir(d.path, d.mode); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	if !h.hasPerTenantUIDs {
		return nil
	}
	uid, gid := h.uidAndGID(slot)
	info, err := r.Lstat(name)
	if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) == uid && int(st.Gid) == gid {
		return nil
	}
	// The directory is new, or was created by a supervisor that did not run as root.
	return fs.WalkDir(r.FS(), name, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return r.Lchown(path, uid, gid)
	})
}

// preparePluginDir creates the directory of one plugin process and returns its path.
func (h hostFeatures) preparePluginDir(dir, name string, slot uint32) (string, error) {
	r, err := os.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer r.Close()
	path := pluginsDirName + "/" + name
	if err := r.MkdirAll(path, 0o711); err != nil {
		return "", err
	}
	own, err := r.OpenRoot(path)
	if err != nil {
		return "", err
	}
	defer own.Close()
	return filepath.Join(dir, path), h.createSandboxDirs(own, pluginSocketDirName, slot)
}

// removePluginDir removes a plugin's directory with all of its contents.
func removePluginDir(dir, name string) {
	r, err := os.OpenRoot(dir)
	if err != nil {
		return
	}
	defer r.Close()
	_ = r.RemoveAll(pluginsDirName + "/" + name)
}
