package journal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// TruncatedFiles returns the names of the tail files in the directory of the journal, in the
// order of their last records. A tail holds records that a take-over cut off a copy of
// this journal: see sealed.TailSuffix.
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

// ReadTruncated calls fn for every record of the tail file name, in order. The records are
// authentic, but the journal may contain them too. ReadTruncated stops with ErrDamaged, or
// returns fn's error unchanged.
func (j *Journal) ReadTruncated(name string, fn func(Record) error) error {
	f, err := j.fs.Open(filepath.Join(j.cfg.Dir, name), false)
	if err != nil {
		return fmt.Errorf("open tail: %w", err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return fmt.Errorf("open tail: %w", err)
	}
	for at := int64(0); at < size; {
		n, err := j.readPart(io.NewSectionReader(f, at, size-at), fn)
		if err != nil {
			return err
		}
		at += n
	}
	return nil
}

// readPart calls fn for the records of the first segment in r, and returns the length
// of that part of the tail in bytes.
func (j *Journal) readPart(r io.ReaderAt, fn func(Record) error) (int64, error) {
	head := make([]byte, segment.SectorSize)
	if _, err := r.ReadAt(head, 0); err != nil {
		return 0, fmt.Errorf("%w: read tail: %w", ErrDamaged, err)
	}
	h, err := j.keys.openHeader(head)
	if err != nil {
		return 0, fmt.Errorf("%w: tail: %w", ErrDamaged, err)
	}
	s, err := j.keys.scanner(r, &h)
	if err != nil {
		return 0, err
	}
	for s.next() {
		if err := s.records(0, fn); err != nil {
			return 0, err
		}
	}
	if s.err != nil {
		return 0, fmt.Errorf("%w: tail: %w", ErrDamaged, s.err)
	}
	return s.Offset(), nil
}

// RemoveTruncated deletes the tail file name. Its records must have been booked before.
func (j *Journal) RemoveTruncated(name string) error {
	err := errors.Join(j.fs.Remove(filepath.Join(j.cfg.Dir, name)), j.fs.SyncDir(j.cfg.Dir))
	if err != nil {
		return fmt.Errorf("remove tail: %w", err)
	}
	return nil
}
