package segment

import (
	"errors"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead"
)

// readAheadSize is the number of bytes that a Reader reads at once. It is a multiple of SectorSize.
const readAheadSize = 128 << 10

// Reader reads the groups (the records of one disk write each) of one segment file in order. Once Next returns false,
// Offset is the end of the valid groups, and Err is non-nil only after an I/O error or a forged group. A Reader is
// not safe for concurrent use.
type Reader struct {
	file      io.ReaderAt
	size      int64
	buf       []byte
	bufOffset int64 // file offset of buf

	checksumSeed uint32
	chainHash    [32]byte // chain hash after the groups read so far
	nextSeq      uint64   // sequence number of the next record
	epoch        bulkhead.Epoch
	nextOffset   int64 // file offset of the next group
	endOffset    int64 // file offset at which Next stops
	err          error

	group      Group
	payload    []byte
	ciphertext []byte
}

// NewReader returns a Reader for the segment r, whose header is h. If the file is shorter than h.Size,
// the missing part reads as zeros.
func NewReader(r io.ReaderAt, h Header) *Reader {
	return &Reader{
		file:         r,
		size:         h.Size,
		checksumSeed: h.Seed(),
		chainHash:    h.Chain,
		nextSeq:      h.First,
		nextOffset:   SectorSize,
		endOffset:    h.Size,
	}
}

// Next advances to the next group. It returns false at the end of the segment and at the first
// incomplete group.
func (r *Reader) Next() bool {
	if r.err != nil || r.nextOffset+SectorSize > r.endOffset {
		return false
	}
	header, ok := r.readPayload()
	if r.err != nil || !ok {
		return false
	}
	g, ciphertext, err := parsePayload(header, r.payload, &r.chainHash)
	if err == nil && g.Epoch < r.epoch {
		err = fmt.Errorf("%w: epoch %d after %d", ErrForged, g.Epoch, r.epoch)
	}
	if err != nil {
		r.err = fmt.Errorf("record %d at offset %d: %w", header.firstSeq, r.nextOffset, err)
		return false
	}
	r.group = g
	r.ciphertext = ciphertext
	r.chainHash = g.Chain
	r.nextSeq = g.Last + 1
	r.epoch = g.Epoch
	r.nextOffset += g.Bytes
	return true
}

// readPayload reads the sectors of the group at r.nextOffset into r.payload. ok is false if it is incomplete.
func (r *Reader) readPayload() (header sectorHeader, ok bool) {
	r.payload = r.payload[:0]
	for i := 0; i == 0 || i < int(header.numSectorsInGroup); i++ {
		at := r.nextOffset + int64(i)*SectorSize
		if at+SectorSize > r.endOffset {
			return header, false
		}
		b, err := r.sectorAt(at)
		if err != nil {
			r.err = err
			return header, false
		}
		if !header.acceptAsNextSectorOfGroup(i, r.nextSeq, b, r.checksumSeed) {
			return header, false
		}
		r.payload = append(r.payload, b[sectorHeaderSize:]...)
	}
	return header, true
}

// sectorAt returns the sector at the file offset off. The result is valid until the next call.
func (r *Reader) sectorAt(off int64) ([]byte, error) {
	if off < r.bufOffset || off+SectorSize > r.bufOffset+int64(len(r.buf)) {
		if cap(r.buf) == 0 {
			r.buf = make([]byte, min(readAheadSize, r.size))
		}
		r.buf = r.buf[:min(int64(cap(r.buf)), r.size-off)]
		r.bufOffset = off
		n, err := r.file.ReadAt(r.buf, off)
		if err != nil && !errors.Is(err, io.EOF) {
			r.buf = r.buf[:0]
			return nil, err
		}
		clear(r.buf[n:])
	}
	return r.buf[off-r.bufOffset:][:SectorSize], nil
}

// Group returns the group that the last call of Next read.
func (r *Reader) Group() Group { return r.group }

// Ciphertext returns the encrypted records of the current group. The result is valid until the next
// call of Next, and the caller may overwrite it.
func (r *Reader) Ciphertext() []byte { return r.ciphertext }

// Offset returns the file offset of the next group.
func (r *Reader) Offset() int64 { return r.nextOffset }

// Seq returns the sequence number of the next record.
func (r *Reader) Seq() uint64 { return r.nextSeq }

// Chain returns the chain hash before the next group.
func (r *Reader) Chain() [32]byte { return r.chainHash }

// Err returns the error that stopped Next, or nil if it reached the end of the valid groups.
func (r *Reader) Err() error { return r.err }

// Limit makes Next stop at the file offset end.
func (r *Reader) Limit(end int64) { r.endOffset = min(end, r.size) }

// DiscardBuffer drops the data that was read ahead. Call it if the file may have been written since.
func (r *Reader) DiscardBuffer() { r.buf = r.buf[:0] }

// CheckTornWrite examines the data after the last valid group of a journal's newest segment. If a
// power failure explains that data, it returns the offset at which the torn write ends, which is
// Offset if there is none. Otherwise acknowledged records are missing, and it returns an error.
//
// Groups are written in order, and a group is synced before the floor of a later group covers it. A
// group that was never synced can therefore be followed only by zeros and by intact sectors whose
// floor is below it.
func (r *Reader) CheckTornWrite() (end int64, err error) {
	end = r.nextOffset
	for at := r.nextOffset; at+SectorSize <= r.size; at += SectorSize {
		b, err := r.sectorAt(at)
		if err != nil {
			return 0, err
		}
		if AllZero(b) {
			continue
		}
		s, ok := parseSectorHeader(b, r.checksumSeed)
		switch {
		case !ok:
			return 0, fmt.Errorf("sector at offset %d is damaged", at)
		case s.firstSeq < r.nextSeq:
			return 0, fmt.Errorf("sector at offset %d belongs to record %d, which is not after record %d", at, s.firstSeq, r.nextSeq-1)
		case s.syncedUpToSeq >= r.nextSeq:
			return 0, fmt.Errorf("record %d at offset %d was synced and is damaged", r.nextSeq, r.nextOffset)
		}
		end = at + SectorSize
	}
	return end, nil
}
