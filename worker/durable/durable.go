// Package durable writes files atomically. After a crash or power failure, a file has either its
// complete old content or its complete new content. To achieve this, the package writes and syncs a
// temporary file, renames it, and syncs the directory.
//
// If a function returns nil, the change is on stable storage. After an error, the file may have either
// content. Errors include the path and wrap the underlying error.
//
// The names of temporary files start with ".new-". A killed process can leave them behind, so code
// that lists a directory must skip such names. Sweep removes them.
//
// The package also provides the preallocated [Segment] files that journals and their replicas use.
package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// Replace atomically creates or overwrites the file path with content and mode 0600. The directory
// must exist.
func Replace(path string, content []byte) error {
	f, err := New(path)
	if err != nil {
		return err
	}
	defer f.Discard()
	if _, err := f.Write(content); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return f.Commit()
}

// Create atomically creates the file path with content and mode 0600. It returns an error that wraps
// fs.ErrExist if the file already exists.
func Create(path string, content []byte) error {
	f, err := New(path)
	if err != nil {
		return err
	}
	defer f.Discard()
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = os.Link(f.Name(), path)
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return SyncDir(filepath.Dir(path))
}

// Remove durably removes the file path. It is not an error if the file does not exist.
func Remove(path string) error {
	err := os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// tempPrefix starts the name of every temporary file.
const tempPrefix = ".new-"

// Sweep removes the temporary files that killed processes left in dir. No process may be writing to
// dir at the same time. It is not an error if dir does not exist.
func Sweep(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for temporary files: %w", err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), tempPrefix) {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// SyncDir makes the creations, renames and removals in dir durable. It does nothing on Windows, where
// only the CLI runs.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	return nil
}

// File is a temporary file with mode 0600 that gets its final name, in the same directory, when it is
// committed.
type File struct {
	*os.File
	path string
}

// New creates a temporary file that Commit will rename to path.
func New(path string) (*File, error) {
	f, err := os.CreateTemp(filepath.Dir(path), tempPrefix+filepath.Base(path)+".*")
	if err != nil {
		return nil, fmt.Errorf("create %s: %w", path, err)
	}
	return &File{f, path}, nil
}

// Commit syncs the file and renames it to its final name, replacing any existing file. It always
// closes the file.
func (f *File) Commit() error { return f.CommitAs(f.path) }

// CommitAs is like Commit, but renames the file to path, which must be in the same directory. It is
// for files whose name depends on their content.
func (f *File) CommitAs(path string) error {
	err := errors.Join(f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return SyncDir(filepath.Dir(path))
}

// Discard closes and removes the temporary file. It has no effect after a successful Commit, so it can
// be deferred.
func (f *File) Discard() {
	f.Close()           // fails harmlessly after Commit
	os.Remove(f.Name()) // fails harmlessly after Commit, which renamed the file
}
