package journal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// TruncatedFiles returns the names of the files in the journal's directory that hold records lost in a failover,
// ordered by their last record. A replica delivers such a file after it had to discard the records; see
// segment.TruncatedExt.
func (j *Journal) TruncatedFiles() (names []string, err error) {
	entries, err := j.fs.ReadDir(j.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("list journal: %w", err)
	}
	for _, e := range entries { // sorted by name
		if strings.HasSuffix(e.Name(), segment.TruncatedExt) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// ReadTruncated calls fn, in order, for every record in the named file of records lost in a failover (see
// TruncatedFiles). The records are authentic, but some may also be in the journal. It returns ErrDamaged or the
// unchanged error of fn.
func (j *Journal) ReadTruncated(name string, fn func(Record) error) error {
	f, err := j.fs.Open(filepath.Join(j.cfg.Dir, name), false)
	if err != nil {
		return fmt.Errorf("open truncated suffix: %w", err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return fmt.Errorf("open truncated suffix: %w", err)
	}
	for at := int64(0); at < size; {
		n, err := j.readTruncatedSegment(io.NewSectionReader(f, at, size-at), fn)
		if err != nil {
			return err
		}
		at += n
	}
	return nil
}

// readTruncatedSegment calls fn for the records of the first segment in r, and returns the number of
// bytes that the segment occupies in r.
func (j *Journal) readTruncatedSegment(r io.ReaderAt, fn func(Record) error) (int64, error) {
	head := make([]byte, segment.SectorSize)
	if _, err := r.ReadAt(head, 0); err != nil {
		return 0, fmt.Errorf("%w: read truncated suffix: %w", ErrDamaged, err)
	}
	h, err := j.keys.verifyHeader(head)
	if err != nil {
		return 0, fmt.Errorf("%w: truncated suffix: %w", ErrDamaged, err)
	}
	s, err := j.keys.newScanner(r, &h)
	if err != nil {
		return 0, err
	}
	for s.next() {
		if err := s.forEachRecord(0, fn); err != nil {
			return 0, err
		}
	}
	if s.err != nil {
		return 0, fmt.Errorf("%w: truncated suffix: %w", ErrDamaged, s.err)
	}
	return s.Offset(), nil
}

// RemoveTruncated deletes the named file of records lost in a failover (see TruncatedFiles). The caller must have
// counted the usage in its records.
func (j *Journal) RemoveTruncated(name string) error {
	err := errors.Join(j.fs.Remove(filepath.Join(j.cfg.Dir, name)), j.fs.SyncDir(j.cfg.Dir))
	if err != nil {
		return fmt.Errorf("remove truncated suffix: %w", err)
	}
	return nil
}
