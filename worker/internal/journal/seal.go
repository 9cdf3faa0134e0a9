package journal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

const sealOverhead = 16

// maxGroup bounds the plain text of a group in bytes, and so the memory that
// recovery needs.
const maxGroup = segment.MaxGroup - segment.GroupHeaderSize - sealOverhead

// bytesFor returns the disk space, in bytes, of a group whose plain text has n bytes.
func bytesFor(n int) int64 { return int64(segment.SectorsFor(n+sealOverhead)) * segment.SectorSize }

// keys holds a tenant's data key and derives the keys of its segments.
type keys struct {
	data   []byte
	tenant bulkhead.TenantID
	header []byte // HMAC key of segment headers
}

func newKeys(data []byte, tenant bulkhead.TenantID) (*keys, error) {
	if len(data) != 32 {
		return nil, fmt.Errorf("data key of %d bytes, want 32", len(data))
	}
	header, err := hkdf.Key(sha256.New, data, nil, "bulkhead journal v2 header\x00"+string(tenant), 32)
	if err != nil {
		return nil, fmt.Errorf("derive header key: %w", err)
	}
	return &keys{data: append([]byte(nil), data...), tenant: tenant, header: header}, nil
}

// sign returns the HMAC of the body of a segment header.
func (k *keys) sign(body []byte) []byte {
	m := hmac.New(sha256.New, k.header)
	m.Write(body)
	return m.Sum(nil)
}

var errForeignHeader = errors.New("segment header is not authentic")

// openHeader decodes a segment header and verifies its HMAC.
func (k *keys) openHeader(sector []byte) (segment.Header, error) {
	h, err := segment.ParseHeader(sector)
	if err != nil {
		return h, err
	}
	if body, mac := segment.SplitHeader(sector); !hmac.Equal(mac, k.sign(body)) {
		return h, errForeignHeader
	}
	return h, nil
}

// sealer encrypts and decrypts the groups of one segment. A group is one AES-256-GCM
// message over its records (see splitFrame). Its nonce is the incarnation (8 bytes),
// then the first record's offset from the first record of the segment (4 bytes). The
// incarnation is random for each Open: recovery may free a record number for reuse, but
// a nonce is never used again. The associated data is the floor, the first record, the
// group header and the chain hash before the group. A sealer is not safe for concurrent
// use.
type sealer struct {
	aead  cipher.AEAD
	first uint64 // first record of the segment
	seed  uint32 // of the sectors' checksums
	aad   []byte
	nonce [12]byte
}

func (k *keys) sealer(h *segment.Header) (*sealer, error) {
	key, err := hkdf.Key(sha256.New, k.data, h.Salt[:], "bulkhead journal v2 segment\x00"+string(k.tenant), 32)
	if err != nil {
		return nil, fmt.Errorf("derive segment key: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("segment cipher: %w", err)
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return nil, fmt.Errorf("segment cipher: %w", err)
	}
	return &sealer{aead: aead, first: h.First, seed: h.Seed()}, nil
}

// bind sets nonce and associated data for the group g and returns its header. length is
// the length of the encrypted text in bytes; before is the chain hash before g.
func (s *sealer) bind(g *segment.Group, length int, before *[32]byte) []byte {
	binary.BigEndian.PutUint64(s.nonce[:], g.Incarnation)
	binary.BigEndian.PutUint32(s.nonce[8:], uint32(g.First-s.first))
	s.aad = binary.BigEndian.AppendUint64(s.aad[:0], g.Floor)
	s.aad = binary.BigEndian.AppendUint64(s.aad, g.First)
	s.aad = g.AppendHeader(s.aad, length, before)
	s.aad = append(s.aad, before[:]...)
	return s.aad[16 : 16+segment.GroupHeaderSize]
}

// seal encrypts plain as the group g, appends its sectors to dst and sets chain to the
// hash after g. scratch is a buffer to work in; seal returns it as used, because it may
// have grown.
func (s *sealer) seal(dst, scratch []byte, g segment.Group, plain []byte, chain *[32]byte) (out, used []byte) {
	head := s.bind(&g, len(plain)+sealOverhead, chain)
	scratch = append(scratch[:0], head...)
	scratch = s.aead.Seal(scratch, s.nonce[:], plain, s.aad)
	*chain = segment.ChainHash(chain, g.First, scratch)
	return segment.AppendSectors(dst, s.seed, g.First, g.Floor, scratch), scratch
}

// open decrypts the text of the group g in place. before is the chain hash before g. ok
// is false if the text is not authentic.
func (s *sealer) open(g segment.Group, text []byte, before *[32]byte) (plain []byte, ok bool) {
	s.bind(&g, len(text), before)
	plain, err := s.aead.Open(text[:0], s.nonce[:], text, s.aad)
	return plain, err == nil
}
