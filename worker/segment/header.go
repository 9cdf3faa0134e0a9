package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// SectorSize is the number of bytes that the disk is assumed to write atomically.
const SectorSize = 512

// The first sector of a segment is its header. Integers are big-endian.
//
//	 0        4             8      16         24          32          40
//	+--------+-------------+------+----------+-----------+-----------+
//	| "BHJ2" | sector size | size | first    | previous  | previous  |
//	|        | (4)         |      | seq      | first seq | end       |
//	+--------+-------------+------+----------+-----------+-----------+
//	 40                72          104    472            504    508
//	+-----------------+-----------+------+--------------+------+------+
//	| chain hash (32) | salt (32) | zero | HMAC-SHA-256 | zero | CRC  |
//	+-----------------+-----------+------+--------------+------+------+
//
// Header describes the fields. The HMAC and the CRC-32C each cover all preceding bytes. Only a holder
// of the tenant's key can check the HMAC.
const (
	headerMagic     = "BHJ2"
	headerFieldsEnd = 104
	headerMACOffset = 472
	headerMACEnd    = headerMACOffset + MACSize
	headerCRCOffset = SectorSize - 4
)

const (
	// MACSize is the size of a header's HMAC in bytes.
	MACSize = 32
	// MaxSegment is the maximum size of a segment file in bytes.
	MaxSegment = 1 << 30
)

// Header is the content of the first sector of a segment.
type Header struct {
	Size      int64    // size of the file in bytes
	First     uint64   // sequence number of the segment's first record
	PrevFirst uint64   // first record of the previous segment; 0 for the journal's first segment
	PrevEnd   int64    // file offset at which the records of the previous segment end
	Chain     [32]byte // chain hash before the record First
	Salt      [32]byte // random input to the segment's encryption key and checksums
}

// ErrHeader is returned for a sector that is not a valid segment header.
var ErrHeader = errors.New("segment header is malformed")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Append appends the header's sector to dst. sign must return a MAC of MACSize bytes for body.
func (h *Header) Append(dst []byte, sign func(body []byte) []byte) []byte {
	at := len(dst)
	dst = append(dst, make([]byte, SectorSize)...)
	b := dst[at:]
	copy(b, headerMagic)
	binary.BigEndian.PutUint32(b[4:], SectorSize)
	binary.BigEndian.PutUint64(b[8:], uint64(h.Size))
	binary.BigEndian.PutUint64(b[16:], h.First)
	binary.BigEndian.PutUint64(b[24:], h.PrevFirst)
	binary.BigEndian.PutUint64(b[32:], uint64(h.PrevEnd))
	copy(b[40:], h.Chain[:])
	copy(b[72:], h.Salt[:])
	copy(b[headerMACOffset:headerMACEnd], sign(b[:headerMACOffset]))
	binary.BigEndian.PutUint32(b[headerCRCOffset:], crc32.Checksum(b[:headerCRCOffset], castagnoli))
	return dst
}

// SplitHeader returns the authenticated part of a header sector and its MAC.
func SplitHeader(sector []byte) (body, mac []byte) {
	return sector[:headerMACOffset], sector[headerMACOffset:headerMACEnd]
}

// ParseHeader parses the header at the start of b. It checks the CRC but not the MAC.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < SectorSize || string(b[:4]) != headerMagic || binary.BigEndian.Uint32(b[4:]) != SectorSize {
		return Header{}, fmt.Errorf("%w: unknown format", ErrHeader)
	}
	if binary.BigEndian.Uint32(b[headerCRCOffset:]) != crc32.Checksum(b[:headerCRCOffset], castagnoli) {
		return Header{}, fmt.Errorf("%w: wrong checksum", ErrHeader)
	}
	h := Header{
		Size: int64(binary.BigEndian.Uint64(b[8:])), First: binary.BigEndian.Uint64(b[16:]),
		PrevFirst: binary.BigEndian.Uint64(b[24:]), PrevEnd: int64(binary.BigEndian.Uint64(b[32:])),
		Chain: [32]byte(b[40:]), Salt: [32]byte(b[72:]),
	}
	if !h.valid() || !AllZero(b[headerFieldsEnd:headerMACOffset]) || !AllZero(b[headerMACEnd:headerCRCOffset]) {
		return Header{}, fmt.Errorf("%w: impossible values", ErrHeader)
	}
	return h, nil
}

func (h *Header) valid() bool {
	if h.Size < 2*SectorSize || h.Size > MaxSegment || h.Size%SectorSize != 0 || h.First == 0 {
		return false
	}
	if h.First == 1 {
		return h.PrevFirst == 0 && h.PrevEnd == 0 && h.Chain == [32]byte{}
	}
	return h.PrevFirst > 0 && h.PrevFirst < h.First && h.PrevEnd > SectorSize && h.PrevEnd <= MaxSegment && h.PrevEnd%SectorSize == 0
}

// Seed returns the initial value for the checksums of the segment's sectors. It differs between
// segments, so a sector of another segment fails its checksum.
func (h *Header) Seed() uint32 { return crc32.Checksum(h.Salt[:], castagnoli) }

const segmentSuffix = ".seg"

// SegmentName returns the file name of the segment that starts with record first.
func SegmentName(first uint64) string { return fmt.Sprintf("%016x%s", first, segmentSuffix) }

// ParseSegmentName is the inverse of SegmentName. ok is false if name is not a segment's name.
func ParseSegmentName(name string) (first uint64, ok bool) {
	hex, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	first, err := strconv.ParseUint(hex, 16, 64)
	return first, err == nil && first > 0 && SegmentName(first) == name
}

// AllZero reports whether b contains only zero bytes.
func AllZero(b []byte) bool {
	for len(b) >= 8 {
		if binary.NativeEndian.Uint64(b) != 0 {
			return false
		}
		b = b[8:]
	}
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}
