package segment

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

// sectorHeaderSize is the size of the header of each sector of a group. Integers are big-endian.
//
//	 0     4       6       8            16        24                  512
//	+-----+-------+-------+------------+---------+---------------------+
//	| CRC | index | count | first seq  | floor   | payload (488)       |
//	+-----+-------+-------+------------+---------+---------------------+
//
// CRC is the CRC-32C of the rest of the sector, seeded with Header.Seed. The sector is number index of
// the count sectors of the group that starts with record first seq. floor is Group.Floor.
//
// The concatenated payloads of a group's sectors have this layout:
//
//	 0       4        8             16           24       32      40       48
//	+-------+--------+-------------+------------+--------+-------+--------+-----------------+------+
//	| count | length | incarnation | checkpoint | oldest | epoch | before | ciphertext      | zero |
//	+-------+--------+-------------+------------+--------+-------+--------+-----------------+------+
//
// count is the number of records and length the size of the ciphertext. before is the first 8 bytes
// of the preceding chain hash, so that a group from a diverged journal is not taken for a
// continuation. Group describes the other fields, and ChainHash computes the next chain hash.
const sectorHeaderSize = 24

const (
	// SectorPayloadSize is the number of bytes of a group that fit into one sector.
	SectorPayloadSize = SectorSize - sectorHeaderSize
	// GroupHeaderSize is the size of a group's header in bytes.
	GroupHeaderSize = 48
	// MaxGroup is the maximum size of a group's header and ciphertext together, in bytes.
	MaxGroup = 256<<10 + 1<<10
)

// Group is the unencrypted metadata of the records that the journal wrote in one write.
type Group struct {
	First, Last uint64 // sequence numbers of the first and last record
	Epoch       bulkhead.Epoch
	Floor       uint64   // all records up to Floor were synced before this group was written
	Checkpoint  uint64   // sequence number of the newest checkpoint record up to and including this group; 0 if none
	Oldest      uint64   // sequence number of the oldest record that retention has not deleted
	Incarnation uint64   // random number chosen when the writing process opened the journal
	Bytes       int64    // size on disk
	Chain       [32]byte // value of the journal's hash chain after this group
}

// Errors returned when a group cannot be parsed.
var (
	// ErrNoGroup means that the data is not a complete group of records: it is zeros, a torn write or corrupt.
	// Reader.CheckTornWrite distinguishes these cases.
	ErrNoGroup = errors.New("no complete group")
	// ErrForged means that all checksums match but the contents are impossible, so the cause is not
	// accidental corruption.
	ErrForged = errors.New("group is not authentic")
)

// AppendHeader appends the header of g to dst. length is the size of the group's ciphertext, and
// before is the chain hash that precedes the group.
func (g *Group) AppendHeader(dst []byte, length int, before *[32]byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(g.Last-g.First+1))
	dst = binary.BigEndian.AppendUint32(dst, uint32(length))
	dst = binary.BigEndian.AppendUint64(dst, g.Incarnation)
	dst = binary.BigEndian.AppendUint64(dst, g.Checkpoint)
	dst = binary.BigEndian.AppendUint64(dst, g.Oldest)
	dst = binary.BigEndian.AppendUint64(dst, uint64(g.Epoch))
	return append(dst, before[:8]...)
}

// ChainHash returns the chain hash after a group: the SHA-256 of the preceding chain hash, the number
// of the group's first record, and body, which is the group's header and ciphertext.
func ChainHash(before *[32]byte, first uint64, body []byte) (after [32]byte) {
	var header [40]byte
	copy(header[:], before[:])
	binary.BigEndian.PutUint64(header[32:], first)
	h := sha256.New()
	h.Write(header[:])
	h.Write(body)
	h.Sum(after[:0])
	return after
}

// SectorsFor returns the number of sectors that a group (the records of one disk write) with n bytes of ciphertext
// occupies.
func SectorsFor(n int) int { return (GroupHeaderSize + n + SectorPayloadSize - 1) / SectorPayloadSize }

// AppendSectors splits a group into sectors and appends them to dst. seed is Header.Seed, and body is
// the group's header and ciphertext.
func AppendSectors(dst []byte, seed uint32, first, floor uint64, body []byte) []byte {
	n := SectorsFor(len(body) - GroupHeaderSize)
	s := sectorHeader{numSectorsInGroup: uint16(n), firstSeq: first, syncedUpToSeq: floor}
	for rest := body; int(s.index) < n; s.index++ {
		at := len(dst)
		dst = slices.Grow(dst, SectorSize)[:at+SectorSize]
		taken := copy(dst[at+sectorHeaderSize:], rest)
		clear(dst[at+sectorHeaderSize+taken:])
		rest = rest[taken:]
		s.encode(dst[at:], seed)
	}
	return dst
}

// ParseGroup parses the group at the start of data and ignores any bytes after it. The group must
// start with record seq and continue the chain hash prev. The error wraps ErrNoGroup or ErrForged.
func ParseGroup(h *Header, prev [32]byte, seq uint64, data []byte) (Group, error) {
	seed := h.Seed()
	var payload []byte
	var header sectorHeader
	for i := 0; i == 0 || i < int(header.numSectorsInGroup); i++ {
		at := i * SectorSize
		if at+SectorSize > len(data) {
			return Group{}, fmt.Errorf("%w: ends after %d sectors", ErrNoGroup, i)
		}
		b := data[at : at+SectorSize]
		if !header.acceptAsNextSectorOfGroup(i, seq, b, seed) {
			return Group{}, fmt.Errorf("%w: sector %d does not belong to record %d", ErrNoGroup, i, seq)
		}
		payload = append(payload, b[sectorHeaderSize:]...)
	}
	g, _, err := parsePayload(header, payload, &prev)
	return g, err
}

// parsePayload parses the concatenated sector payloads of a group and returns it with its ciphertext.
func parsePayload(header sectorHeader, payload []byte, before *[32]byte) (g Group, ciphertext []byte, err error) {
	count := binary.BigEndian.Uint32(payload)
	length := int64(binary.BigEndian.Uint32(payload[4:]))
	end := GroupHeaderSize + length
	g = Group{
		First:       header.firstSeq,
		Last:        header.firstSeq + uint64(count) - 1,
		Floor:       header.syncedUpToSeq,
		Incarnation: binary.BigEndian.Uint64(payload[8:]),
		Checkpoint:  binary.BigEndian.Uint64(payload[16:]),
		Oldest:      binary.BigEndian.Uint64(payload[24:]),
		Epoch:       bulkhead.Epoch(binary.BigEndian.Uint64(payload[32:])),
		Bytes:       int64(header.numSectorsInGroup) * SectorSize,
	}
	switch {
	case count == 0 || g.Last < g.First:
		err = fmt.Errorf("%w: %d records", ErrForged, count)
	case length == 0 || end > min(MaxGroup, int64(len(payload))) || SectorsFor(int(length)) != int(header.numSectorsInGroup) ||
		!AllZero(payload[end:]):
		err = fmt.Errorf("%w: %d bytes in %d sectors", ErrForged, length, header.numSectorsInGroup)
	case g.Epoch == 0 || g.Checkpoint > g.Last || g.Oldest == 0 || g.Oldest > g.Last:
		err = fmt.Errorf("%w: epoch %d, checkpoint %d, oldest record %d", ErrForged, g.Epoch, g.Checkpoint, g.Oldest)
	case [8]byte(payload[40:]) != [8]byte(before[:8]):
		err = fmt.Errorf("%w: the chain hash before record %d does not match", ErrForged, g.First)
	}
	if err != nil {
		return Group{}, nil, err
	}
	g.Chain = ChainHash(before, g.First, payload[:end])
	return g, payload[GroupHeaderSize:end], nil
}

// sectorHeader is the decoded header of one sector of a group.
type sectorHeader struct {
	index, numSectorsInGroup uint16
	firstSeq, syncedUpToSeq  uint64
}

// encode writes h and the sector's checksum into the sector b, whose payload must be in place.
func (h sectorHeader) encode(b []byte, seed uint32) {
	binary.BigEndian.PutUint16(b[4:], h.index)
	binary.BigEndian.PutUint16(b[6:], h.numSectorsInGroup)
	binary.BigEndian.PutUint64(b[8:], h.firstSeq)
	binary.BigEndian.PutUint64(b[16:], h.syncedUpToSeq)
	binary.BigEndian.PutUint32(b, crc32.Update(seed, castagnoli, b[4:SectorSize]))
}

// parseSectorHeader decodes the header of the sector b. ok is false if its checksum or fields are invalid.
func parseSectorHeader(b []byte, seed uint32) (s sectorHeader, ok bool) {
	if binary.BigEndian.Uint32(b) != crc32.Update(seed, castagnoli, b[4:SectorSize]) {
		return sectorHeader{}, false
	}
	s = sectorHeader{binary.BigEndian.Uint16(b[4:]), binary.BigEndian.Uint16(b[6:]),
		binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])}
	return s, s.index < s.numSectorsInGroup && s.syncedUpToSeq < s.firstSeq && int(s.numSectorsInGroup) <= maxSectorsPerGroup
}

const maxSectorsPerGroup = (MaxGroup + SectorPayloadSize - 1) / SectorPayloadSize

// acceptAsNextSectorOfGroup reports whether b is sector number i of the group that starts with record seq. For the
// first sector it stores the header in h, and later sectors must agree with it.
func (h *sectorHeader) acceptAsNextSectorOfGroup(i int, seq uint64, b []byte, seed uint32) bool {
	header, ok := parseSectorHeader(b, seed)
	if i == 0 {
		*h = header
		ok = ok && header.firstSeq == seq
	}
	return ok && header == sectorHeader{uint16(i), h.numSectorsInGroup, h.firstSeq, h.syncedUpToSeq}
}
