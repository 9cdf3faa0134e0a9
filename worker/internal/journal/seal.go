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

// sealOverhead is the size of the AES-GCM authentication tag.
const sealOverhead = 16

// maxGroupPlaintext is the maximum size of the unencrypted records of one disk write (a group) in bytes. It limits
// the memory that recovery needs.
const maxGroupPlaintext = segment.MaxGroup - segment.GroupHeaderSize - sealOverhead

// diskSpaceFor returns the disk space, in bytes, that one write of n bytes of records takes, including encryption and
// sector padding.
func diskSpaceFor(n int) int64 { return int64(segment.SectorsFor(n+sealOverhead)) * segment.SectorSize }

// keyring holds a tenant's data key and derives the keys of its segments.
type keyring struct {
	dataKey   []byte
	tenant    bulkhead.TenantID
	headerKey []byte // HMAC key of segment headers
}

func newKeyring(data []byte, tenant bulkhead.TenantID) (*keyring, error) {
	if len(data) != 32 {
		return nil, fmt.Errorf("data key of %d bytes, want 32", len(data))
	}
	header, err := hkdf.Key(sha256.New, data, nil, "bulkhead journal v2 header\x00"+string(tenant), 32)
	if err != nil {
		return nil, fmt.Errorf("derive header key: %w", err)
	}
	return &keyring{dataKey: append([]byte(nil), data...), tenant: tenant, headerKey: header}, nil
}

// signHeader returns the HMAC of the body of a segment header.
func (k *keyring) signHeader(body []byte) []byte {
	m := hmac.New(sha256.New, k.headerKey)
	m.Write(body)
	return m.Sum(nil)
}

var errHeaderMAC = errors.New("segment header is not authentic")

// verifyHeader decodes a segment header and verifies its HMAC.
func (k *keyring) verifyHeader(sector []byte) (segment.Header, error) {
	h, err := segment.ParseHeader(sector)
	if err != nil {
		return h, err
	}
	if body, mac := segment.SplitHeader(sector); !hmac.Equal(mac, k.signHeader(body)) {
		return h, errHeaderMAC
	}
	return h, nil
}

// sealer encrypts and decrypts the groups (the records of one disk write each) of one segment file. It is not safe
// for concurrent use.
//
// A group is one AES-256-GCM message. The nonce is the journal's incarnation (8 bytes) followed by the
// distance of the group's first record from the segment's first record (4 bytes). Recovery can cause a
// record number to be reused, but the incarnation is random for each Open, so a nonce never is. The
// associated data is the floor, the first record, the group header and the preceding chain hash.
type sealer struct {
	aead         cipher.AEAD
	firstSeq     uint64 // first record of the segment
	checksumSeed uint32 // initial value of the sector checksums
	aad          []byte
	nonce        [12]byte
}

func (k *keyring) newSealer(h *segment.Header) (*sealer, error) {
	key, err := hkdf.Key(sha256.New, k.dataKey, h.Salt[:], "bulkhead journal v2 segment\x00"+string(k.tenant), 32)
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
	return &sealer{aead: aead, firstSeq: h.First, checksumSeed: h.Seed()}, nil
}

// setNonceAndAssociatedData sets the nonce and associated data for encrypting or decrypting the group of records g,
// and returns its encoded header. length is the size of the ciphertext, and before is the hash chain's value before g.
func (s *sealer) setNonceAndAssociatedData(g *segment.Group, length int, before *[32]byte) []byte {
	binary.BigEndian.PutUint64(s.nonce[:], g.Incarnation)
	binary.BigEndian.PutUint32(s.nonce[8:], uint32(g.First-s.firstSeq))
	s.aad = binary.BigEndian.AppendUint64(s.aad[:0], g.Floor)
	s.aad = binary.BigEndian.AppendUint64(s.aad, g.First)
	s.aad = g.AppendHeader(s.aad, length, before)
	s.aad = append(s.aad, before[:]...)
	return s.aad[16 : 16+segment.GroupHeaderSize]
}

// seal encrypts plain as the group g (the records of one disk write), appends its sectors to dst, and updates the
// hash chain value chain to include g. It uses scratch as a work buffer and returns it, possibly grown, as used.
func (s *sealer) seal(dst, scratch []byte, g segment.Group, plain []byte, chain *[32]byte) (out, used []byte) {
	head := s.setNonceAndAssociatedData(&g, len(plain)+sealOverhead, chain)
	scratch = append(scratch[:0], head...)
	scratch = s.aead.Seal(scratch, s.nonce[:], plain, s.aad)
	*chain = segment.ChainHash(chain, g.First, scratch)
	return segment.AppendSectors(dst, s.checksumSeed, g.First, g.Floor, scratch), scratch
}

// open decrypts the ciphertext of the group g in place. before is the chain hash that precedes g. ok
// is false if authentication fails.
func (s *sealer) open(g segment.Group, ciphertext []byte, before *[32]byte) (plain []byte, ok bool) {
	s.setNonceAndAssociatedData(&g, len(ciphertext), before)
	plain, err := s.aead.Open(ciphertext[:0], s.nonce[:], ciphertext, s.aad)
	return plain, err == nil
}
