package requestlog

import (
	"bytes"
	"crypto/cipher"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"
)

// The database has four kinds of entries. Badger's overhead is per entry, so receipts are stored in
// blocks of up to maxBlockReceipts. Integers are big-endian, and ^ is the bitwise complement, so that
// the newest blocks sort first.
//
//	block:  'r' | ^last seq (8) | ordinal (8) | count (2) | oldest (6) | newest (6) | content size (4)
//	        -> encrypted, S2-compressed: count x { length (uvarint), receipt, line feed, details }
//	words:  'w' | the rest of a block's key
//	        -> encrypted: Bloom filter of the words in the block's logged texts
//	score:  'f' | request ID
//	        -> seq (8), encrypted: the data of the request's latest score
//	state:  's'
//	        -> version (1), salt (16), applied (8), count (8), base (8), content size (8)
//
// Receipts are numbered from 1, and ordinal is the number of a block's last receipt. The blocks cover
// base+1 to count without gaps, which a scan verifies from the keys alone.
//
// A request ID starts with six bytes of arrival time. oldest and newest are the range of these bytes in
// a block, so a lookup by ID opens only a few blocks and needs no separate index.
//
// Values are encrypted with AES-256-GCM. The nonce is the key's prefix and the sequence number, and the
// associated data is the key. The cipher key is derived from the salt, which is new for each rebuild.
const (
	blockPrefix      = 'r'
	wordFilterPrefix = 'w'
	scorePrefix      = 'f'
	stateKey         = 's'

	requestIDLen        = 16 // size of a binary request ID
	arrivalTimestampLen = 6  // size of the arrival time at the start of a request ID
	blockKeyLen         = 1 + 8 + 8 + 2 + 2*arrivalTimestampLen + 4
	gcmTagLen           = 16 // size of the AES-GCM authentication tag

	maxBlockReceipts = 64
	maxBlockBytes    = 48 << 10 // keeps a block of receipts below maxValueSize even if it is incompressible

	stateVersion = 1
	stateLen     = 1 + 16 + 4*8
)

// indexState is the database's metadata entry. Every transaction updates it.
type indexState struct {
	salt                    [16]byte
	lastIndexedSeq          uint64 // sequence number of the last journal record that has been indexed
	newestReceiptNumber     uint64 // running number of the newest receipt; the first is 1
	lastPrunedReceiptNumber uint64 // running number of the newest receipt that has been deleted
	loggedTextBytes         uint64 // total bytes of the logged prompts and responses of all blocks
}

func (s *indexState) encode() []byte {
	b := append(make([]byte, 0, stateLen), stateVersion)
	b = append(b, s.salt[:]...)
	b = binary.BigEndian.AppendUint64(b, s.lastIndexedSeq)
	b = binary.BigEndian.AppendUint64(b, s.newestReceiptNumber)
	b = binary.BigEndian.AppendUint64(b, s.lastPrunedReceiptNumber)
	return binary.BigEndian.AppendUint64(b, s.loggedTextBytes)
}

func (s *indexState) decode(b []byte) error {
	if len(b) != stateLen || b[0] != stateVersion {
		return fmt.Errorf("%w: state of %d bytes", errDamaged, len(b))
	}
	copy(s.salt[:], b[1:])
	s.lastIndexedSeq = binary.BigEndian.Uint64(b[17:])
	s.newestReceiptNumber = binary.BigEndian.Uint64(b[25:])
	s.lastPrunedReceiptNumber = binary.BigEndian.Uint64(b[33:])
	s.loggedTextBytes = binary.BigEndian.Uint64(b[41:])
	return nil
}

// arrivalTime is the big-endian timestamp at the start of a binary request ID.
type arrivalTime [arrivalTimestampLen]byte

// blockKey is the decoded database key of a block of receipts.
type blockKey struct {
	lastSeq                      uint64 // journal sequence number of the newest receipt
	newestReceiptNumber          uint64 // running number of the newest receipt; the first is 1
	numReceipts                  int
	oldestArrival, newestArrival arrivalTime
	loggedTextBytes              uint32 // bytes of prompts and responses that the journal holds for the block's requests
}

func (k *blockKey) encode() []byte {
	b := append(make([]byte, 0, blockKeyLen), blockPrefix)
	b = binary.BigEndian.AppendUint64(b, ^k.lastSeq)
	b = binary.BigEndian.AppendUint64(b, k.newestReceiptNumber)
	b = binary.BigEndian.AppendUint16(b, uint16(k.numReceipts))
	b = append(b, k.oldestArrival[:]...)
	return binary.BigEndian.AppendUint32(append(b, k.newestArrival[:]...), k.loggedTextBytes)
}

func (k *blockKey) decode(b []byte) error {
	if len(b) != blockKeyLen {
		return fmt.Errorf("%w: key of %d bytes", errDamaged, len(b))
	}
	k.lastSeq = ^binary.BigEndian.Uint64(b[1:])
	k.newestReceiptNumber = binary.BigEndian.Uint64(b[9:])
	k.numReceipts = int(binary.BigEndian.Uint16(b[17:]))
	copy(k.oldestArrival[:], b[19:])
	copy(k.newestArrival[:], b[25:])
	k.loggedTextBytes = binary.BigEndian.Uint32(b[31:])
	if k.numReceipts == 0 || uint64(k.numReceipts) > k.newestReceiptNumber {
		return fmt.Errorf("%w: block of %d receipts", errDamaged, k.numReceipts)
	}
	return nil
}

// mayContain reports whether the block can contain receipts of the request with the given ID.
func (k *blockKey) mayContain(id [requestIDLen]byte) bool {
	return bytes.Compare(k.oldestArrival[:], id[:arrivalTimestampLen]) <= 0 &&
		bytes.Compare(id[:arrivalTimestampLen], k.newestArrival[:]) <= 0
}

// receiptBlock collects receipts until it is written to the database.
type receiptBlock struct {
	blockKey
	plaintext       []byte
	words           map[string]bool // distinct words of the block's logged texts
	wordsIncomplete bool            // some prompts or responses were unavailable, so words lacks their words
}

// add appends the receipt raw of journal record seq, and its details.
func (b *receiptBlock) add(seq uint64, id [requestIDLen]byte, raw, details []byte) {
	at := arrivalTime(id[:arrivalTimestampLen])
	if b.numReceipts == 0 || bytes.Compare(at[:], b.oldestArrival[:]) < 0 {
		b.oldestArrival = at
	}
	if b.numReceipts == 0 || bytes.Compare(at[:], b.newestArrival[:]) > 0 {
		b.newestArrival = at
	}
	b.lastSeq = seq
	b.numReceipts++
	b.plaintext = append(binary.AppendUvarint(b.plaintext, uint64(len(raw)+1+len(details))), raw...)
	b.plaintext = append(append(b.plaintext, '\n'), details...)
}

func (b *receiptBlock) isFull() bool {
	return b.numReceipts >= maxBlockReceipts || len(b.plaintext) >= maxBlockBytes || len(b.words) >= maxBlockWords
}

// encrypt returns the database key and value of the block, in newly allocated memory.
func (b *receiptBlock) encrypt(aead cipher.AEAD) (key, value []byte) {
	key = b.encode()
	maxLen := s2.MaxEncodedLen(len(b.plaintext))
	value = s2.Encode(make([]byte, maxLen, maxLen+gcmTagLen), b.plaintext)
	return key, aead.Seal(value[:0], nonce(key, b.lastSeq), value, key)
}

func nonce(key []byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{key[0], 0, 0, 0}, seq)
}

// decryptBlock returns the receipts of a block, each with its details, oldest first.
func decryptBlock(aead cipher.AEAD, k *blockKey, key, value []byte) ([][]byte, error) {
	packed, err := aead.Open(nil, nonce(key, k.lastSeq), value, key)
	if err != nil {
		return nil, fmt.Errorf("%w: block up to record %d is not authentic", errDamaged, k.lastSeq)
	}
	plain, err := s2.Decode(nil, packed)
	if err != nil {
		return nil, fmt.Errorf("%w: block up to record %d: %w", errDamaged, k.lastSeq, err)
	}

	receipts := make([][]byte, 0, k.numReceipts)
	for len(plain) > 0 {
		n, used := binary.Uvarint(plain)
		if used <= 0 || n > uint64(len(plain)-used) {
			break
		}
		plain = plain[used:]
		receipts = append(receipts, plain[:n:n])
		plain = plain[n:]
	}
	if len(plain) != 0 || len(receipts) != k.numReceipts {
		return nil, fmt.Errorf("%w: block up to record %d holds %d receipts, want %d", errDamaged, k.lastSeq, len(receipts), k.numReceipts)
	}
	return receipts, nil
}

var errNoRequestID = errors.New("receipt has no request ID")

// binaryRequestID extracts the request ID from a canonical receipt without parsing it. That is safe
// because no member before the ID contains text from the client.
func binaryRequestID(raw []byte) (id [requestIDLen]byte, err error) {
	const name = `"request_id":"req_`
	i := bytes.Index(raw, []byte(name))
	if i < 0 || len(raw) < i+len(name)+2*requestIDLen {
		return id, errNoRequestID
	}
	if _, err := hex.Decode(id[:], raw[i+len(name):][:2*requestIDLen]); err != nil {
		return id, errNoRequestID
	}
	return id, nil
}
