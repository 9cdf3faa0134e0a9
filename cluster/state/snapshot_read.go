package state

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// ErrSnapshot means that a snapshot is incomplete or damaged.
var ErrSnapshot = errors.New("damaged snapshot")

// Restore replaces the state by a snapshot that WriteTo wrote. It reads and checks the
// whole snapshot first; on an error the state is unchanged. Errors wrap ErrSnapshot or
// the reader's error, except for an unsupported version.
func (s *State) Restore(r io.Reader) error {
	sr := &sectionReader{r: bufio.NewReaderSize(r, 64<<10)}
	v, err := sr.readView()
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	old := s.view.Load()
	v.changes.droppedUpToIndex, v.rollbackCount = v.changeFeedStartAfterRestore(old), old.rollbackCount
	if v.appliedIndex < old.appliedIndex {
		v.rollbackCount++
	}
	s.view.Store(v)
	return nil
}

// sectionReader reads a snapshot and verifies its checksums.
type sectionReader struct {
	r   *bufio.Reader
	crc uint32
}

// readView reads a whole snapshot and returns its content.
func (r *sectionReader) readView() (*View, error) {
	v := new(View)
	if err := r.readHeader(v); err != nil {
		return nil, err
	}
	for _, s := range sections() {
		if s.minLevel > 1 {
			if next, err := r.r.Peek(1); err == nil && next[0] != s.id {
				continue // a section that a later feature level added is omitted if it is empty
			}
		}
		add, end := s.read(v)
		if err := r.readSection(s.id, add); err != nil {
			return nil, err
		}
		end()
	}
	if err := r.readEnd(); err != nil {
		return nil, err
	}
	if err := errors.Join(v.buildIndexes(), v.checkConsistency()); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	return v, nil
}

// readFull reads exactly len(b) bytes. It returns ErrSnapshot if the input ends early.
func (r *sectionReader) readFull(b []byte) error {
	if _, err := io.ReadFull(r.r, b); err != nil {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return fmt.Errorf("%w: unexpected end", ErrSnapshot)
		}
		return fmt.Errorf("read snapshot: %w", err)
	}
	r.crc = crc32.Update(r.crc, castagnoli(), b)
	return nil
}

// verifyChecksum reads the CRC at the end of the named header or section and returns an error if it
// does not match.
func (r *sectionReader) verifyChecksum(what string) error {
	want := r.crc
	var b [4]byte
	if err := r.readFull(b[:]); err != nil {
		return err
	}
	r.crc = 0
	if binary.BigEndian.Uint32(b[:]) != want {
		return fmt.Errorf("%w: checksum of %s", ErrSnapshot, what)
	}
	return nil
}

func (r *sectionReader) readHeader(v *View) error {
	var b [snapshotHeaderLen]byte
	if err := r.readFull(b[:]); err != nil {
		return err
	}
	if err := r.verifyChecksum("the header"); err != nil {
		return err
	}
	if string(b[:4]) != snapshotMagic {
		return fmt.Errorf("%w: no header", ErrSnapshot)
	}
	if version := binary.BigEndian.Uint16(b[4:]); version != snapshotVersion {
		return fmt.Errorf("snapshot version %d: this build reads version %d", version, snapshotVersion)
	}
	v.appliedIndex = binary.BigEndian.Uint64(b[8:])
	v.clockMillis = int64(binary.BigEndian.Uint64(b[16:]))
	v.platformConfigRevision = binary.BigEndian.Uint64(b[24:])
	v.createdTenantCount = binary.BigEndian.Uint32(b[32:])
	if v.clockMillis < 0 || v.platformConfigRevision > v.appliedIndex {
		return fmt.Errorf("%w: header out of range", ErrSnapshot)
	}
	return nil
}

// readSection reads the section ID and calls fn for each record. rec is valid only during
// the call.
func (r *sectionReader) readSection(id byte, fn func(rec []byte) error) error {
	var head [sectionHeaderLen]byte
	if err := r.readFull(head[:]); err != nil {
		return err
	}
	if head[0] != id {
		return fmt.Errorf("%w: section %d where %d should be", ErrSnapshot, head[0], id)
	}
	var buf []byte
	for range binary.BigEndian.Uint64(head[1:]) {
		var size [4]byte
		if err := r.readFull(size[:]); err != nil {
			return err
		}
		n := int(binary.BigEndian.Uint32(size[:]))
		if n > maxRecordBytes {
			return fmt.Errorf("%w: record of %d bytes in section %d", ErrSnapshot, n, id)
		}
		buf = slices.Grow(buf[:0], n)[:n]
		if err := r.readFull(buf); err != nil {
			return err
		}
		if err := fn(buf); err != nil {
			return fmt.Errorf("%w: section %d: %w", ErrSnapshot, id, err)
		}
	}
	return r.verifyChecksum(fmt.Sprintf("section %d", id))
}

// readEnd reads the end section and checks that no bytes follow it.
func (r *sectionReader) readEnd() error {
	err := r.readSection(sectionEnd, func([]byte) error { return errors.New("record in the end section") })
	if err != nil {
		return err
	}
	if _, err := r.r.ReadByte(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: bytes after the end", ErrSnapshot)
	}
	return nil
}
