//go:build linux

package shares

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// Open opens the store in the directory dir. It cleans up after interrupted operations: it removes
// partly written files and completes partial destructions. log may be nil. Only one process at a time
// may open a directory.
func Open(dir string, log *zap.Logger) (*Store, error) {
	f, err := openDirectory(dir)
	if err != nil {
		return nil, fmt.Errorf("open key shares: %w", err)
	}
	s, err := newStore(f, time.Now, log)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open key shares: %w", err), f.Close())
	}
	return s, nil
}

// diskDirectory implements directory on the file system. It does not follow symbolic links.
type diskDirectory struct {
	root *os.Root
	dir  *os.File
}

// openDirectory opens the directory at path, creating it with mode 0700 if it does not exist.
func openDirectory(path string) (*diskDirectory, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	dir, err := root.Open(".")
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	st, err := dir.Stat()
	if err == nil && st.Mode().Perm()&0o077 != 0 {
		err = fmt.Errorf("mode %04o is too permissive; use 0700", st.Mode().Perm())
	}
	if err == nil { // otherwise a power failure could remove a new directory with the key shares in it
		err = durable.SyncDir(path + "/..")
	}
	if err != nil {
		return nil, errors.Join(err, dir.Close(), root.Close())
	}
	return &diskDirectory{root, dir}, nil
}

func (d *diskDirectory) List() ([]string, error) {
	again, err := d.root.Open(".")
	if err != nil {
		return nil, err
	}
	defer again.Close()
	return again.Readdirnames(-1)
}

func (d *diskDirectory) Read(name string, limit int64) ([]byte, error) {
	f, err := d.open(name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

func (d *diskDirectory) Create(name string, b []byte) error {
	f, err := d.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	return writeAndClose(f, b)
}

func (d *diskDirectory) Overwrite(name string, b []byte) error {
	f, err := d.open(name, os.O_WRONLY)
	if err != nil {
		return err
	}
	return writeAndClose(f, b)
}

// open opens an existing file and fails if it is not a regular file.
func (d *diskDirectory) open(name string, flag int) (*os.File, error) {
	f, err := d.root.OpenFile(name, flag|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = &fs.PathError{Op: "open", Path: name, Err: errors.New("not a regular file")}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func writeAndClose(f *os.File, b []byte) error {
	_, err := f.WriteAt(b, 0)
	if err == nil {
		err = f.Truncate(int64(len(b)))
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (d *diskDirectory) Rename(from, to string) error { return d.root.Rename(from, to) }
func (d *diskDirectory) Remove(name string) error     { return d.root.Remove(name) }
func (d *diskDirectory) Sync() error                  { return d.dir.Sync() }
func (d *diskDirectory) Close() error                 { return errors.Join(d.dir.Close(), d.root.Close()) }
