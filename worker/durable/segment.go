//go:build linux

package durable

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Segment is a journal file, which is allocated first and then written at explicit offsets. It is an
// interface so that tests can inject faults. ReadAt may run concurrently with WriteAt.
type Segment interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	// Allocate reserves space for the first size bytes.
	Allocate(size int64) error
	// Datasync makes all previous writes durable.
	Datasync() error
}

// SegmentFile implements Segment with an operating system file.
type SegmentFile struct{ *os.File }

var _ Segment = SegmentFile{}

// Size returns the size of the file in bytes.
func (f SegmentFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Allocate reserves disk space with fallocate(2). If the file system does not support that, it does
// nothing, and the space is allocated when the caller fills the file with zeros.
func (f SegmentFile) Allocate(size int64) error {
	err := retryOnEINTR(func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
	if err == nil || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return nil
	}
	return &fs.PathError{Op: "fallocate", Path: f.Name(), Err: err}
}

// Datasync calls fdatasync(2).
func (f SegmentFile) Datasync() error {
	if err := retryOnEINTR(func() error { return unix.Fdatasync(int(f.Fd())) }); err != nil {
		return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
	}
	return nil
}

// retryOnEINTR repeats call for as long as a signal interrupts it.
func retryOnEINTR(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// zeroFillBytesPerSync is the number of bytes that Zero writes between two syncs. It keeps a background
// preallocation from queuing megabytes of writes ahead of a request's sync.
const zeroFillBytesPerSync = 256 << 10

// Zero durably fills the range [from, to) of f with zeros. If skipZeroed is set, it reads each chunk
// first and skips chunks that are already zero. If beforeChunk is not nil, Zero calls it before each
// chunk, and stops and returns its error if it fails.
func Zero(f Segment, from, to int64, skipZeroed bool, beforeChunk func() error) error {
	zeros := make([]byte, max(0, min(zeroFillBytesPerSync, to-from)))
	var existing []byte
	if skipZeroed {
		existing = make([]byte, len(zeros))
	}
	for at := from; at < to; at += zeroFillBytesPerSync {
		if beforeChunk != nil {
			if err := beforeChunk(); err != nil {
				return err
			}
		}
		n := min(zeroFillBytesPerSync, to-at)
		if skipZeroed {
			if _, err := f.ReadAt(existing[:n], at); err == nil && bytes.Equal(existing[:n], zeros[:n]) {
				continue
			}
		}
		if _, err := f.WriteAt(zeros[:n], at); err != nil {
			return err
		}
		if err := f.Datasync(); err != nil {
			return err
		}
	}
	return nil
}
