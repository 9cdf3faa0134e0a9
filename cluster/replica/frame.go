package replica

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// frameType identifies a message of the replication protocol. Frames have this layout, with
// big-endian integers:
//
//	+------------+------+------+
//	| length (4) | type | body |
//	+------------+------+------+
//
// length covers the type and the body. A stream is for one tenant and one epoch, and is opened by
// the node that owns the tenant or is failing it over. The table names each frame after its constant,
// without the prefix "type":
//
//	owner -> store                         store -> owner
//	Hello(version, tenant, epoch, diskID)  -
//	Seal(epoch)                            Position
//	FindPoint(seq)                         Point: the last group end at or before seq
//	Fetch(point)                           Chunk: the groups after point; empty at the end
//	Truncate(from, to, removeAll)          Position
//	Append(chunk)                          Acked(seq), after a sync; may cover several appends
//	MarkComplete(seq)                      Position
//
// The response to any request can be Error, which ends the stream. A store executes requests and
// responds to them in order.
type frameType byte

const (
	typeHello        frameType = 1
	typeSeal         frameType = 2
	typePosition     frameType = 3
	typeFindPoint    frameType = 4
	typePoint        frameType = 5
	typeFetch        frameType = 6
	typeChunk        frameType = 7
	typeAppend       frameType = 8
	typeAcked        frameType = 9
	typeTruncate     frameType = 10
	typeMarkComplete frameType = 11
	typeError        frameType = 15
)

// protocolVersion is sent in every Hello frame. A store rejects any other version.
const protocolVersion = 1

const (
	maxChunkBytes = control.MaxChunkSize // maximum bytes of journal data in a frame
	maxNameLen    = 256                  // maximum length of a tenant ID or disk ID
	maxErrorLen   = 1024                 // maximum length of an error message
	maxFrameBytes = maxChunkBytes + 2048
)

// Point is a boundary between two groups of records in a journal: the sequence number of the
// record before it and the hash chain's value there. The zero Point is the beginning.
type Point struct {
	Seq  uint64
	Hash [32]byte
}

// Position describes the extent and the health of a replica. The embedded Point is its end.
type Position struct {
	Epoch bulkhead.Epoch // epoch in which the last record was written; 0 if the replica is empty
	Point
	DiskID     string // ID of the disk that holds the replica
	Base       Point  // start of the replica; retention has removed earlier records
	Damaged    bool   // the data after Point is unreadable
	Incomplete bool   // the replica lost acknowledged records and is not counted until it is repaired
}

// countsTowardQuorum reports whether the replica is neither damaged nor incomplete.
func (p *Position) countsTowardQuorum() bool { return !p.Damaged && !p.Incomplete }

// chunk holds consecutive groups of records from one journal segment, byte for byte as in its file. A chunk at offset
// 0 starts with the sector that contains the segment's header.
type chunk struct {
	prev            Point  // journal position just before the chunk's first record
	segmentFirstSeq uint64 // sequence number of the segment's first record, which names the file
	offset          int64  // offset of data in the segment file
	data            []byte
	// committedSeq is the last record that the sender knows to be stored by a quorum. The receiver needs it
	// for retention: it deletes an expired segment only after the record that declared the segment expired is
	// stored by a quorum.
	committedSeq uint64
}

// hello is the body of the first frame of a stream.
type hello struct {
	tenant bulkhead.TenantID
	epoch  bulkhead.Epoch
	diskID string
}

// truncation is a request to shorten a replica that ends at from, so that it ends at to.
type truncation struct {
	from, to  Point
	removeAll bool // remove all records, so that the replica begins at to
}

// frame is a decoded frame. Its type determines which fields are set. The data of a chunk points
// into the reader's buffer.
type frame struct {
	typ      frameType
	hello    hello
	epoch    bulkhead.Epoch // set in Seal frames
	position Position
	// record sequence number; set in FindPoint, Acked and MarkComplete frames, and echoed in Point frames
	seq      uint64
	point    Point // set in Point and Fetch frames
	chunk    chunk
	truncate truncation
	err      *peerError
}

// appendTo appends the frame in its wire form.
func (f *frame) appendTo(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, byte(f.typ))
	switch f.typ {
	case typeHello:
		dst = append(dst, protocolVersion)
		dst = appendText(dst, string(f.hello.tenant))
		dst = binary.BigEndian.AppendUint64(dst, uint64(f.hello.epoch))
		dst = appendText(dst, f.hello.diskID)
	case typeSeal:
		dst = binary.BigEndian.AppendUint64(dst, uint64(f.epoch))
	case typePosition:
		dst = appendPosition(dst, &f.position)
	case typeFindPoint, typeAcked, typeMarkComplete:
		dst = binary.BigEndian.AppendUint64(dst, f.seq)
	case typeFetch:
		dst = appendPoint(dst, f.point)
	case typePoint:
		dst = appendPoint(binary.BigEndian.AppendUint64(dst, f.seq), f.point)
	case typeChunk, typeAppend:
		dst = appendPoint(dst, f.chunk.prev)
		dst = binary.BigEndian.AppendUint64(dst, f.chunk.segmentFirstSeq)
		dst = binary.BigEndian.AppendUint64(dst, uint64(f.chunk.offset))
		dst = binary.BigEndian.AppendUint64(dst, f.chunk.committedSeq)
		dst = append(dst, f.chunk.data...)
	case typeTruncate:
		dst = appendPoint(appendPoint(dst, f.truncate.from), f.truncate.to)
		dst = append(dst, packFlags(f.truncate.removeAll))
	case typeError:
		dst = append(dst, f.err.code)
		dst = binary.BigEndian.AppendUint64(dst, uint64(f.err.promisedEpoch))
		dst = appendText(dst, f.err.text)
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

func appendText(dst []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

func appendPoint(dst []byte, p Point) []byte {
	return append(binary.BigEndian.AppendUint64(dst, p.Seq), p.Hash[:]...)
}

func appendPosition(dst []byte, p *Position) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.Epoch))
	dst = appendPoint(appendPoint(dst, p.Point), p.Base)
	dst = append(dst, packFlags(p.Damaged, p.Incomplete))
	return appendText(dst, p.DiskID)
}

// packFlags returns a byte whose bit i is set[i].
func packFlags(set ...bool) (b byte) {
	for i, is := range set {
		if is {
			b |= 1 << i
		}
	}
	return b
}

// readFrame reads a frame into buf and returns buf, which may have grown. It returns
// io.EOF if the stream ended before the frame.
func readFrame(r *bufio.Reader, buf []byte) (frame, []byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, buf, err
	}
	n := int(binary.BigEndian.Uint32(head[:]))
	if n < 1 || n > maxFrameBytes {
		return frame{}, buf, fmt.Errorf("%w: frame of %d bytes", ErrProtocol, n)
	}
	if cap(buf) < n {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	if _, err := io.ReadFull(r, buf); err != nil {
		return frame{}, buf, fmt.Errorf("read frame: %w", err)
	}
	f, err := parseFrame(buf)
	return f, buf, err
}

// parseFrame decodes a frame without its length. b must not be empty; any other input
// is safe.
func parseFrame(b []byte) (frame, error) {
	f := frame{typ: frameType(b[0])}
	p := frameParser{rest: b[1:]}
	switch f.typ {
	case typeHello:
		if v := p.byte(); v != protocolVersion && !p.malformed {
			return frame{}, fmt.Errorf("%w: version %d, but this node supports %d", ErrProtocol, v, protocolVersion)
		}
		f.hello = hello{bulkhead.TenantID(p.text(maxNameLen)), bulkhead.Epoch(p.uint64()), p.text(maxNameLen)}
	case typeSeal:
		f.epoch = bulkhead.Epoch(p.uint64())
	case typePosition:
		f.position = p.position()
	case typeFindPoint, typeAcked, typeMarkComplete:
		f.seq = p.uint64()
	case typeFetch:
		f.point = p.point()
	case typePoint:
		f.seq, f.point = p.uint64(), p.point()
	case typeChunk, typeAppend:
		f.chunk = p.chunk()
	case typeTruncate:
		f.truncate = truncation{p.point(), p.point(), p.flags(1)&1 != 0}
	case typeError:
		f.err = &peerError{p.byte(), bulkhead.Epoch(p.uint64()), p.text(maxErrorLen)}
	default:
		return frame{}, fmt.Errorf("%w: frame of type %d", ErrProtocol, f.typ)
	}
	if p.malformed || len(p.rest) > 0 {
		return frame{}, fmt.Errorf("%w: malformed frame of type %d", ErrProtocol, f.typ)
	}
	return f, nil
}

// frameParser reads values from the front of rest; malformed is set if one was missing or invalid.
type frameParser struct {
	rest      []byte
	malformed bool
}

func (p *frameParser) take(n int) []byte {
	if p.malformed || n > len(p.rest) {
		p.malformed = true
		return make([]byte, n)
	}
	b := p.rest[:n]
	p.rest = p.rest[n:]
	return b
}

func (p *frameParser) byte() byte     { return p.take(1)[0] }
func (p *frameParser) uint64() uint64 { return binary.BigEndian.Uint64(p.take(8)) }

func (p *frameParser) text(maxLen int) string {
	n := int(binary.BigEndian.Uint16(p.take(2)))
	if n > maxLen {
		p.malformed = true
		return ""
	}
	return string(p.take(n))
}

// flags reads a byte that may have only its lowest n bits set.
func (p *frameParser) flags(n int) byte {
	b := p.byte()
	p.malformed = p.malformed || b>>n != 0
	return b
}

func (p *frameParser) point() Point {
	pt := Point{Seq: p.uint64(), Hash: [32]byte(p.take(32))}
	if pt.Seq == 0 && pt.Hash != [32]byte{} {
		p.malformed = true
	}
	return pt
}

func (p *frameParser) position() Position {
	pos := Position{Epoch: bulkhead.Epoch(p.uint64()), Point: p.point(), Base: p.point()}
	b := p.flags(2)
	pos.Damaged, pos.Incomplete = b&1 != 0, b&2 != 0
	pos.DiskID = p.text(maxNameLen)
	return pos
}

func (p *frameParser) chunk() chunk {
	parsed := chunk{prev: p.point(), segmentFirstSeq: p.uint64(), offset: int64(p.uint64()), committedSeq: p.uint64()}
	parsed.data, p.rest = p.rest, nil
	validOffset := parsed.offset >= 0 && parsed.offset <= segment.MaxSegment && parsed.offset%segment.SectorSize == 0
	validSize := len(parsed.data) <= maxChunkBytes && len(parsed.data)%segment.SectorSize == 0
	if !validOffset || !validSize {
		p.malformed = true
	}
	return parsed
}
