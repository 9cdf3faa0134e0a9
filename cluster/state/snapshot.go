package state

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// A snapshot is a header, the sections in their order, and an empty end section.
// Integers are big endian; each CRC-32C covers its header or section from the
// first byte. Records are sorted by their keys, so two equal states have
// equal snapshots.
//
//	+------+---------+----------+-------+-------+--------------+-------+-----+
//	| BHST | version | reserved | index | clock | platform rev | slots | CRC |
//	| 4    | 2       | 2        | 8     | 8     | 8            | 4     | 4   |
//	+------+---------+----------+-------+-------+--------------+-------+-----+
//	+---------+-------+---------------------------+-----+
//	| section | count | count x (length, record)  | CRC |
//	| 1       | 8     |          4       ...      | 4   |
//	+---------+-------+---------------------------+-----+
//
// Usage rows and audit lines are binary (see appendRow and
// appendAuditLine), because they are many; the rest is JSON.
const (
	snapshotMagic     = "BHST"
	snapshotVersion   = 1
	snapshotHeaderLen = 36
	sectionHeaderLen  = 9
	sectionEnd        = 0xff
	maxRecordBytes    = 8 << 20
)

// WriteTo writes a snapshot of the view to w and returns the number of bytes written.
// It may run concurrently with Apply, because a view does not change.
func (v *View) WriteTo(w io.Writer) (int64, error) {
	n, _, err := v.writeSnapshot(w)
	return n, err
}

// Sum returns the SHA-256 of the view's snapshot. Nodes that applied the same commands
// get the same sum.
func (v *View) Sum() ([32]byte, error) {
	h := sha256.New()
	if _, err := v.WriteTo(h); err != nil {
		return [32]byte{}, err
	}
	return [32]byte(h.Sum(nil)), nil
}

// Checksums holds the checksums of a snapshot's header and sections. Nodes that applied the
// same commands up to Index get the same ones.
type Checksums struct {
	Index    uint64            `json:"index"`
	Sections []SectionChecksum `json:"sections"`
}

// SectionChecksum is the CRC-32C of a section.
type SectionChecksum struct {
	Name string `json:"name"`
	Sum  uint32 `json:"sum"`
}

// Checksums returns the checksums of the view's snapshot. It encodes the whole view, so it
// takes as long as WriteTo.
func (v *View) Checksums() (Checksums, error) {
	_, sums, err := v.writeSnapshot(io.Discard)
	return Checksums{v.appliedIndex, sums}, err
}

// Diff returns the names of the sections whose checksums differ between s and o. Both must have the
// same Index.
func (s Checksums) Diff(o Checksums) (names []string) {
	for _, x := range slices.Concat(s.Sections, o.Sections) {
		same := slices.Contains(s.Sections, x) && slices.Contains(o.Sections, x)
		if !same && !slices.Contains(names, x.Name) {
			names = append(names, x.Name)
		}
	}
	return names
}

// writeSnapshot writes a snapshot to w. It returns the number of bytes written and the
// checksums of the sections.
func (v *View) writeSnapshot(w io.Writer) (int64, []SectionChecksum, error) {
	sw := &sectionWriter{w: bufio.NewWriterSize(w, 64<<10)}
	sw.writeHeader(v)
	for _, s := range sections() {
		if n := s.count(v); n > 0 || s.minLevel == 1 {
			sw.writeSection(s.id, s.name, n, func(put func([]byte, error) bool) { s.write(v, put) })
		}
	}
	sw.writeSection(sectionEnd, "end", 0, nil)
	if sw.err == nil {
		sw.err = sw.w.Flush()
	}
	if sw.err != nil {
		return sw.bytesWritten, nil, fmt.Errorf("write snapshot at index %d: %w", v.appliedIndex, sw.err)
	}
	return sw.bytesWritten, sw.checksums, nil
}

// sectionWriter writes a snapshot. It keeps the first error in err and writes nothing
// after it.
type sectionWriter struct {
	w            *bufio.Writer
	crc          uint32
	checksums    []SectionChecksum // checksums of the header and the completed sections
	lengthBuf    [4]byte
	bytesWritten int64
	err          error
}

func (w *sectionWriter) put(b []byte) {
	if w.err != nil {
		return
	}
	w.crc = crc32.Update(w.crc, castagnoli(), b)
	n, err := w.w.Write(b)
	w.bytesWritten += int64(n)
	w.err = err
}

// writeChecksum ends the named header or section with its CRC.
func (w *sectionWriter) writeChecksum(name string) {
	w.checksums = append(w.checksums, SectionChecksum{name, w.crc})
	w.put(binary.BigEndian.AppendUint32(nil, w.crc))
	w.crc = 0
}

func (w *sectionWriter) writeHeader(v *View) {
	b := make([]byte, 0, snapshotHeaderLen)
	b = append(b, snapshotMagic...)
	b = binary.BigEndian.AppendUint16(b, snapshotVersion)
	b = binary.BigEndian.AppendUint16(b, 0)
	b = binary.BigEndian.AppendUint64(b, v.appliedIndex)
	b = binary.BigEndian.AppendUint64(b, uint64(v.clockMillis))
	b = binary.BigEndian.AppendUint64(b, v.platformConfigRevision)
	b = binary.BigEndian.AppendUint32(b, v.createdTenantCount)
	w.put(b)
	w.writeChecksum("header")
}

// writeSection writes a section of n records, which write passes to put. A nil write means
// that there are none.
func (w *sectionWriter) writeSection(id byte, name string, n int, write func(put func(rec []byte, err error) bool)) {
	w.put(binary.BigEndian.AppendUint64([]byte{id}, uint64(n)))
	if write != nil {
		write(func(rec []byte, err error) bool {
			if err != nil {
				w.err = fmt.Errorf("section %s: %w", name, err)
			}
			w.put(binary.BigEndian.AppendUint32(w.lengthBuf[:0], uint32(len(rec))))
			w.put(rec)
			return w.err == nil
		})
	}
	w.writeChecksum(name)
}

// castagnoli returns the CRC-32C table. Most CPUs compute this checksum in hardware.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }
