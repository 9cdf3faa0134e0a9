package segment

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func fakeMAC(body []byte) []byte {
	sum := sha256.Sum256(body)
	return sum[:]
}

// segmentBuilder builds a segment file in memory.
type segmentBuilder struct {
	header    Header
	bytes     []byte // the header and groups written so far
	chain     [32]byte
	groupEnds []int64 // end offset of each group
	groups    []Group
}

func newSegmentBuilder(size int64, first uint64) *segmentBuilder {
	h := Header{Size: size, First: first, Salt: [32]byte{1, 2, 3}}
	if first > 1 {
		h.PrevFirst = 1
		h.PrevEnd = 4096
		h.Chain = [32]byte{9}
	}
	return &segmentBuilder{header: h, bytes: h.Append(nil, fakeMAC), chain: h.Chain}
}

// add appends a group of n records with a ciphertext of the given length.
func (s *segmentBuilder) add(epoch bulkhead.Epoch, n uint64, text int, floor uint64) {
	first := s.header.First
	if len(s.groups) > 0 {
		first = s.groups[len(s.groups)-1].Last + 1
	}
	g := Group{First: first, Last: first + n - 1, Epoch: epoch, Floor: floor, Oldest: 1, Incarnation: 7}
	body := g.AppendHeader(nil, text, &s.chain)
	body = append(body, bytes.Repeat([]byte{byte(first)}, text)...)
	s.chain = ChainHash(&s.chain, first, body)
	s.bytes = AppendSectors(s.bytes, s.header.Seed(), first, floor, body)
	g.Chain, g.Bytes = s.chain, int64(SectorsFor(text))*SectorSize
	s.groups = append(s.groups, g)
	s.groupEnds = append(s.groupEnds, int64(len(s.bytes)))
}

// file returns the segment as it is stored on disk, padded with zeros.
func (s *segmentBuilder) file() []byte {
	return append(slices.Clone(s.bytes), make([]byte, s.header.Size-int64(len(s.bytes)))...)
}

func sampleSegment() *segmentBuilder {
	s := newSegmentBuilder(32<<10, 5)
	for i, text := range []int{17, SectorPayloadSize - GroupHeaderSize, SectorPayloadSize - GroupHeaderSize + 1, 3000, 20} {
		floor := s.header.First - 1
		if i > 0 {
			floor = s.groups[i-1].Last
		}
		s.add(bulkhead.Epoch(2+i/3), uint64(i+1), text, floor)
	}
	return s
}

func TestParseHeaderDetectsCorruptionAndInvalidFields(t *testing.T) {
	s := sampleSegment()
	h, err := ParseHeader(s.bytes)
	if err != nil || h != s.header {
		t.Fatalf("%+v, %v, want %+v", h, err, s.header)
	}
	body, mac := SplitHeader(s.bytes[:SectorSize])
	if !bytes.Equal(mac, fakeMAC(body)) {
		t.Error("SplitHeader returned the wrong MAC")
	}
	for i := range SectorSize { // a change of any byte must be detectable without the key
		bad := slices.Clone(s.bytes[:SectorSize])
		bad[i] ^= 1
		if _, err := ParseHeader(bad); !errors.Is(err, ErrHeader) {
			t.Fatalf("byte %d changed: %v", i, err)
		}
	}
	for name, change := range map[string]func(*Header){
		"no record": func(h *Header) { h.First = 0 },
		"small":     func(h *Header) { h.Size = SectorSize },
		"odd size":  func(h *Header) { h.Size += 1 },
		"huge":      func(h *Header) { h.Size = MaxSegment + SectorSize },
		"negative":  func(h *Header) { h.Size = -SectorSize },
		"first with chain": func(h *Header) {
			h.First = 1
			h.PrevFirst = 0
			h.PrevEnd = 0
		},
		"no predecessor":    func(h *Header) { h.PrevFirst = 0 },
		"later predecessor": func(h *Header) { h.PrevFirst = h.First },
		"empty predecessor": func(h *Header) { h.PrevEnd = SectorSize },
	} {
		h := s.header
		change(&h)
		if _, err := ParseHeader(h.Append(nil, fakeMAC)); !errors.Is(err, ErrHeader) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSegmentNameRoundTrip(t *testing.T) {
	for _, first := range []uint64{1, 0xabcdef, 1<<64 - 1} {
		if got, ok := ParseSegmentName(SegmentName(first)); !ok || got != first {
			t.Errorf("%d: %d, %v", first, got, ok)
		}
	}
	for _, bad := range []string{"", ".seg", "1.seg", SegmentName(0), "000000000000000G.seg", "00000000000000AB.seg", "0000000000000001.seg.", "-000000000000001.seg", "spare-1"} {
		if _, ok := ParseSegmentName(bad); ok {
			t.Errorf("%q is a segment", bad)
		}
	}
}

func TestReaderReturnsRecordGroupsInWriteOrder(t *testing.T) {
	s := sampleSegment()
	r := NewReader(bytes.NewReader(s.file()), s.header)
	at := int64(SectorSize)
	prev := s.header.Chain
	for i, want := range s.groups {
		if !r.Next() || r.Group() != want || r.Offset() != s.groupEnds[i] || r.Seq() != want.Last+1 || r.Chain() != want.Chain {
			t.Fatalf("group %d: %+v at %d, %v, want %+v", i, r.Group(), r.Offset(), r.Err(), want)
		}
		g, err := ParseGroup(&s.header, prev, want.First, s.bytes[at:])
		if err != nil || g != want {
			t.Fatalf("group %d alone: %+v, %v", i, g, err)
		}
		at, prev = s.groupEnds[i], want.Chain
	}
	if r.Next() || r.Err() != nil {
		t.Fatalf("another group %+v, %v", r.Group(), r.Err())
	}
	if end, err := r.CheckTornWrite(); err != nil || end != at {
		t.Errorf("tail ends at %d, %v, want %d", end, err, at)
	}
	limited := NewReader(bytes.NewReader(s.file()), s.header)
	limited.Limit(s.groupEnds[1])
	for limited.Next() {
	}
	if limited.Seq() != s.groups[1].Last+1 || limited.Err() != nil {
		t.Errorf("limited to record %d, %v", limited.Seq()-1, limited.Err())
	}
	short := NewReader(bytes.NewReader(s.bytes), s.header) // a file whose space is not allocated yet
	for short.Next() {
	}
	if end, err := short.CheckTornWrite(); err != nil || end != at || short.Seq() != r.Seq() {
		t.Errorf("short file: record %d, tail %d, %v", short.Seq(), end, err)
	}
}

func TestPartlyWrittenMisplacedOrForgedRecordGroupsAreRejected(t *testing.T) {
	s := newSegmentBuilder(8<<10, 1)
	s.add(3, 2, 900, 0)
	data, want := s.bytes[SectorSize:], s.groups[0]
	other := newSegmentBuilder(8<<10, 1)
	other.header.Salt[0]++
	for name, c := range map[string]struct {
		h    *Header
		prev [32]byte
		seq  uint64
		data []byte
		err  error
	}{
		"nothing":         {&s.header, s.header.Chain, 1, nil, ErrNoGroup},
		"zeros":           {&s.header, s.header.Chain, 1, make([]byte, 4096), ErrNoGroup},
		"cut":             {&s.header, s.header.Chain, 1, data[:SectorSize], ErrNoGroup},
		"torn":            {&s.header, s.header.Chain, 1, append(slices.Clone(data[:SectorSize]), make([]byte, SectorSize)...), ErrNoGroup},
		"another record":  {&s.header, s.header.Chain, 2, data, ErrNoGroup},
		"another segment": {&other.header, s.header.Chain, 1, data, ErrNoGroup},
		"another history": {&s.header, [32]byte{1}, 1, data, ErrForged},
		"second sector":   {&s.header, s.header.Chain, 1, data[SectorSize:], ErrNoGroup},
	} {
		if g, err := ParseGroup(c.h, c.prev, c.seq, c.data); !errors.Is(err, c.err) {
			t.Errorf("%s: %+v, %v", name, g, err)
		}
	}
	for name, change := range map[string]func(g *Group, length *int){
		"no epoch":          func(g *Group, _ *int) { g.Epoch = 0 },
		"no records":        func(g *Group, _ *int) { g.Last = g.First - 1 },
		"checkpoint ahead":  func(g *Group, _ *int) { g.Checkpoint = g.Last + 1 },
		"kept from nowhere": func(g *Group, _ *int) { g.Oldest = 0 },
		"kept ahead":        func(g *Group, _ *int) { g.Oldest = g.Last + 1 },
		"longer":            func(_ *Group, length *int) { *length += SectorSize },
		"shorter":           func(_ *Group, length *int) { *length -= 1 },
	} {
		g, length := want, 900
		change(&g, &length)
		body := append(g.AppendHeader(nil, length, &s.header.Chain), bytes.Repeat([]byte{5}, 900)...)
		raw := AppendSectors(nil, s.header.Seed(), want.First, 0, body)
		if got, err := ParseGroup(&s.header, s.header.Chain, 1, raw); !errors.Is(err, ErrForged) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestRecordsWithLowerEpochThanPrecedingOnesAreRejectedAsForged(t *testing.T) {
	s := newSegmentBuilder(8<<10, 1)
	s.add(3, 1, 10, 0)
	s.add(2, 1, 10, 0)
	r := NewReader(bytes.NewReader(s.file()), s.header)
	if !r.Next() || r.Next() || !errors.Is(r.Err(), ErrForged) {
		t.Errorf("read %+v, %v", r.Group(), r.Err())
	}
}

func TestCheckTornWriteDistinguishesPowerFailureFromCorruption(t *testing.T) {
	s := sampleSegment()
	last := s.groupEnds[len(s.groupEnds)-2] // end of the second to last group
	for name, c := range map[string]struct {
		corrupt func(b []byte)
		ok      bool
	}{
		"whole":                    {func([]byte) {}, true},
		"last group missing":       {func(b []byte) { clear(b[last:]) }, true},
		"claimed group missing":    {func(b []byte) { clear(b[s.groupEnds[0]:s.groupEnds[1]]) }, false},
		"flipped bit":              {func(b []byte) { b[s.groupEnds[len(s.groupEnds)-1]+700] ^= 1 }, false},
		"flipped bit in a group":   {func(b []byte) { b[last+100] ^= 1 }, false},
		"first sector of an older": {func(b []byte) { copy(b[s.header.Size-SectorSize:], b[SectorSize:2*SectorSize]) }, false},
	} {
		b := s.file()
		c.corrupt(b)
		r := NewReader(bytes.NewReader(b), s.header)
		for r.Next() {
		}
		if end, err := r.CheckTornWrite(); r.Err() != nil || (err == nil) != c.ok {
			t.Errorf("%s: record %d, tail %d, %v, %v", name, r.Seq(), end, err, r.Err())
		}
	}
}

type brokenFile struct{ err error }

func (f brokenFile) ReadAt([]byte, int64) (int, error) { return 0, f.err }

func TestReaderReportsIOErrors(t *testing.T) {
	r := NewReader(brokenFile{io.ErrUnexpectedEOF}, sampleSegment().header)
	if r.Next() || !errors.Is(r.Err(), io.ErrUnexpectedEOF) {
		t.Errorf("%v", r.Err())
	}
	if _, err := r.CheckTornWrite(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("tail: %v", err)
	}
}

func FuzzParseHeader(f *testing.F) {
	s := sampleSegment()
	f.Add(s.bytes[:SectorSize])
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := ParseHeader(b)
		if err != nil {
			return
		}
		_, mac := SplitHeader(b[:SectorSize])
		if again := h.Append(nil, func([]byte) []byte { return mac }); !bytes.Equal(again, b[:SectorSize]) {
			t.Errorf("another header: %x, %x", again, b[:SectorSize])
		}
	})
}

// FuzzParseGroup parses arbitrary bytes as a group of records. It also wraps such bytes in sectors with valid
// checksums, to reach the code behind the checksum test.
func FuzzParseGroup(f *testing.F) {
	s := sampleSegment()
	f.Add(s.bytes[SectorSize:], uint64(5), false)
	f.Add(s.bytes[SectorSize+sectorHeaderSize:], uint64(1), true)
	f.Fuzz(func(t *testing.T, data []byte, seq uint64, seal bool) {
		if seal {
			n := min((len(data)+SectorPayloadSize-1)/SectorPayloadSize, maxSectorsPerGroup)
			var raw []byte
			for i := range n {
				b := make([]byte, SectorSize)
				copy(b[sectorHeaderSize:], data[i*SectorPayloadSize:])
				sectorHeader{uint16(i), uint16(n), seq, 0}.encode(b, s.header.Seed())
				raw = append(raw, b...)
			}
			data = raw
		}
		g, err := ParseGroup(&s.header, s.header.Chain, seq, data)
		if err != nil {
			if !errors.Is(err, ErrNoGroup) && !errors.Is(err, ErrForged) {
				t.Errorf("%v", err)
			}
			return
		}
		if g.First != seq || g.Last < g.First || g.Epoch == 0 || g.Bytes <= 0 || g.Bytes > int64(len(data)) || g.Floor >= g.First {
			t.Errorf("impossible group %+v", g)
		}
	})
}

// FuzzReader corrupts a valid segment. The reader must return only groups that were written.
func FuzzReader(f *testing.F) {
	s := sampleSegment()
	f.Add(uint32(600), []byte{1})
	f.Add(uint32(0), []byte{})
	f.Fuzz(func(t *testing.T, at uint32, b []byte) {
		bad := s.file()
		copy(bad[int(at)%len(bad):], b)
		r := NewReader(bytes.NewReader(bad), s.header)
		for i := 0; r.Next(); i++ {
			if i >= len(s.groups) || r.Group() != s.groups[i] {
				t.Fatalf("group %d: %+v", i, r.Group())
			}
		}
		if end, err := r.CheckTornWrite(); err == nil && end < r.Offset() {
			t.Errorf("tail ends at %d before %d", end, r.Offset())
		}
	})
}

func BenchmarkReader(b *testing.B) {
	s := newSegmentBuilder(4<<20, 1)
	rng := rand.New(rand.NewPCG(1, 2))
	for len(s.bytes) < 3<<20 {
		s.add(1, 1, 200+rng.IntN(2000), 0)
	}
	file := s.file()
	b.SetBytes(int64(len(s.bytes)))
	for b.Loop() {
		r := NewReader(bytes.NewReader(file), s.header)
		for r.Next() {
		}
		if r.Err() != nil || r.Offset() != int64(len(s.bytes)) {
			b.Fatal(r.Err())
		}
	}
}
