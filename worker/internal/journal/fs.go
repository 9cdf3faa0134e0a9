package journal

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"golang.org/x/sys/unix"
)

// FS is the file system of a journal. Tests replace it to inject faults. Its methods return errors
// that wrap the system's, such as syscall.ENOSPC.
type FS interface {
	// MakeDir durably creates dir and its parents with mode 0700, unless dir already exists.
	MakeDir(dir string) error
	// Lock locks dir for this process until the result is closed. It fails at once if
	// another process holds the lock.
	Lock(dir string) (io.Closer, error)
	ReadDir(dir string) ([]fs.DirEntry, error)
	// Open opens an existing file for reading, and also for writing if write is set.
	Open(name string, write bool) (File, error)
	// Create creates or truncates a file. Its mode is 0600 regardless of the umask.
	Create(name string) (File, error)
	Rename(from, to string) error
	Remove(name string) error
	// SyncDir makes renames and removals in dir durable.
	SyncDir(dir string) error
	// Free returns the disk space available to unprivileged processes, in bytes.
	Free(dir string) (int64, error)
}

// File is an open file of a journal.
type File = durable.Segment

// osFS implements FS with the operating system's file system.
type osFS struct{}

// Disk returns the operating system's FS, for callers that wrap it.
func Disk() FS { return osFS{} }

var _ FS = osFS{}

func (osFS) MakeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return err
	}
	return osFS{}.SyncDir(filepath.Dir(dir))
}

func (osFS) Lock(dir string) (io.Closer, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(d.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		d.Close()
		return nil, &fs.PathError{Op: "flock", Path: dir, Err: err}
	}
	return d, nil
}

func (osFS) ReadDir(dir string) ([]fs.DirEntry, error) { return os.ReadDir(dir) }

func (osFS) Open(name string, write bool) (File, error) {
	mode := os.O_RDONLY
	if write {
		mode = os.O_RDWR
	}
	f, err := os.OpenFile(name, mode, 0)
	if err != nil {
		return nil, err
	}
	return durable.SegmentFile{File: f}, nil
}

func (osFS) Create(name string) (File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Chmod(0o600); err != nil {
		f.Close()
		return nil, err
	}
	return durable.SegmentFile{File: f}, nil
}

func (osFS) Rename(from, to string) error { return os.Rename(from, to) }

func (osFS) Remove(name string) error { return os.Remove(name) }

func (osFS) SyncDir(dir string) error { return durable.SyncDir(dir) }

func (osFS) Free(dir string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return int64(st.Bavail) * st.Bsize, nil
}
