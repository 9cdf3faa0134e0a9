package replica

import "github.com/bulkhead-ai/bulkhead/worker/durable"

// FS is the file system that a Store uses. Tests replace it with an in-memory one. Its methods
// return the operating system's errors, so that errors.Is finds syscall.ENOSPC.
type FS interface {
	// OpenDir opens a directory. If create is set, a missing directory is created durably with
	// mode 0700; otherwise the error is fs.ErrNotExist.
	OpenDir(path string, create bool) (Dir, error)
}

// Dir is an open directory. Names contain no separators, and symbolic links are never followed.
type Dir interface {
	// Lock locks the directory until Close. It returns ErrBusy if it is already locked.
	Lock() error
	List() ([]string, error)
	// Open opens an existing file for reading, and also for writing if write is set.
	Open(name string, write bool) (File, error)
	// Create creates an empty file with mode 0600 that belongs to the directory's owner. An
	// existing file is truncated.
	Create(name string) (File, error)
	Rename(from, to string) error
	Remove(name string) error
	// Sync makes creations, renames and removals durable.
	Sync() error
	// Free returns the space left for unprivileged users, in bytes.
	Free() (int64, error)
	Close() error
}

// File is an open file in a Dir.
type File = durable.Segment
