package control

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The replication socket (FDReplica) carries the journal's writes to the supervisor, in order, and
// acknowledgments of the replicas back to the worker. Integers are big-endian.
//
//	worker -> supervisor   | length (4) | segment (8) | offset (8) | data |
//	supervisor -> worker   | seq (8) |
//
// data consists of whole sectors of one segment file and holds one group of records. At offset 0, the
// segment's header sector precedes the group.
const (
	chunkHeaderSize = 16 // size of the segment and offset fields
	// MaxChunkSize is the maximum size of JournalChunk.Data in bytes. It is enough for the journal's largest single
	// write plus a segment header.
	MaxChunkSize = 512 << 10
)

// JournalChunk is a single write to a segment file of the journal.
type JournalChunk struct {
	Segment uint64 // sequence number of the segment's first record, which identifies the file
	Offset  int64  // offset of Data in the file
	Data    []byte
}

// ErrInvalidChunk is returned for a JournalChunk whose length or offset is out of range.
var ErrInvalidChunk = errors.New("journal chunk has an invalid length or offset")

// WriteChunk writes chunk with a single call of w.Write. It uses buf as scratch space and returns it,
// possibly grown, for the next call.
func WriteChunk(w io.Writer, chunk JournalChunk, buf []byte) ([]byte, error) {
	if len(chunk.Data) == 0 || len(chunk.Data) > MaxChunkSize {
		return buf, fmt.Errorf("%w: %d bytes", ErrInvalidChunk, len(chunk.Data))
	}
	buf = binary.BigEndian.AppendUint32(buf[:0], uint32(chunkHeaderSize+len(chunk.Data)))
	buf = binary.BigEndian.AppendUint64(buf, chunk.Segment)
	buf = binary.BigEndian.AppendUint64(buf, uint64(chunk.Offset))
	buf = append(buf, chunk.Data...)
	if _, err := w.Write(buf); err != nil {
		return buf, fmt.Errorf("write journal chunk: %w", err)
	}
	return buf, nil
}

// ReadChunk reads the next chunk into buf and returns buf, possibly grown, for the next call. It
// returns io.EOF at the end of the stream.
func ReadChunk(r io.Reader, buf []byte) (JournalChunk, []byte, error) {
	var header [4 + chunkHeaderSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return JournalChunk{}, buf, err
	}
	n := int(binary.BigEndian.Uint32(header[:])) - chunkHeaderSize
	if n <= 0 || n > MaxChunkSize {
		return JournalChunk{}, buf, fmt.Errorf("%w: %d bytes", ErrInvalidChunk, n)
	}
	if cap(buf) < n {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	if _, err := io.ReadFull(r, buf); err != nil {
		return JournalChunk{}, buf, fmt.Errorf("read journal chunk: %w", err)
	}
	chunk := JournalChunk{Segment: binary.BigEndian.Uint64(header[4:]), Offset: int64(binary.BigEndian.Uint64(header[12:])), Data: buf}
	if chunk.Offset < 0 {
		return JournalChunk{}, buf, fmt.Errorf("%w: offset %d", ErrInvalidChunk, chunk.Offset)
	}
	return chunk, buf, nil
}

// WriteAck tells the worker that a quorum of replicas holds every record up to seq.
func WriteAck(w io.Writer, seq uint64) error {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], seq)
	if _, err := w.Write(b[:]); err != nil {
		return fmt.Errorf("write acknowledgment: %w", err)
	}
	return nil
}

// ReadAck reads an acknowledgment written by WriteAck.
func ReadAck(r io.Reader) (seq uint64, err error) {
	var b [8]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(b[:]), nil
}
