package journal

import (
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

const preallocatedFilePrefix = "spare-"

// segmentFile describes a segment file by its header.
type segmentFile struct {
	segment.Header
}

// spareSegmentFile is a zero-filled, synced file that will become a segment.
type spareSegmentFile struct {
	name string // file name in the directory of the journal
	f    File
	size int64
}

// createZeroedFile creates a file of size bytes that is allocated, zeroed and synced. After an error,
// it removes the file.
func createZeroedFile(fs FS, dir, name string, size int64) (f File, err error) {
	path := filepath.Join(dir, name)
	f, err = fs.Create(path)
	if err != nil {
		return nil, err
	}
	err = f.Allocate(size)
	if err == nil {
		err = durable.Zero(f, 0, size, false, nil)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), fs.Remove(path))
	}
	return f, nil
}

// newHeader returns the header of a new segment, with a random salt.
func newHeader(size int64, first, prevFirst uint64, prevEnd int64, chain [32]byte) segment.Header {
	h := segment.Header{Size: size, First: first, PrevFirst: prevFirst, PrevEnd: prevEnd, Chain: chain}
	rand.Read(h.Salt[:])
	return h
}

// openSegment opens the segment that begins with record first, and verifies its header.
func openSegment(fs FS, dir string, first uint64, k *keyring, write bool) (File, segmentFile, error) {
	name := segment.SegmentName(first)
	f, err := fs.Open(filepath.Join(dir, name), write)
	if err != nil {
		return nil, segmentFile{}, fmt.Errorf("open segment %s: %w", name, err)
	}
	seg, err := readSegmentHeader(f, first, k)
	if err != nil {
		f.Close()
		return nil, segmentFile{}, fmt.Errorf("segment %s: %w", name, err)
	}
	return f, seg, nil
}

// readSegmentHeader reads and verifies the header of f, which must be the segment that starts with
// record first.
func readSegmentHeader(f File, first uint64, k *keyring) (segmentFile, error) {
	size, err := f.Size()
	if err != nil {
		return segmentFile{}, err
	}
	b := make([]byte, segment.SectorSize)
	if size < segment.SectorSize {
		return segmentFile{}, fmt.Errorf("%w: file of %d bytes", ErrDamaged, size)
	}
	if _, err := f.ReadAt(b, 0); err != nil {
		return segmentFile{}, err
	}
	h, err := k.verifyHeader(b)
	switch {
	case err != nil:
		return segmentFile{}, fmt.Errorf("%w, or the data key is wrong: %w", ErrDamaged, err)
	case h.First != first || h.Size != size:
		return segmentFile{}, fmt.Errorf("%w: the header has first record %d and size %d", ErrDamaged, h.First, h.Size)
	}
	return segmentFile{h}, nil
}
