package receipt

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"golang.org/x/mod/sumdb/tlog"
)

const (
	// MaxBatch is the maximum size of an encoded batch in bytes.
	MaxBatch = 1 << 20
	// MaxReceipts is the maximum number of receipts in a batch.
	MaxReceipts = 4096
)

// ErrBatch is returned for a batch that is malformed, exceeds a size limit or has an invalid
// signature.
var ErrBatch = errors.New("invalid receipt batch")

// Batch is the signed summary of the receipts in the journal records From to To. Consecutive
// batches of a tenant cover adjacent ranges.
//
// A batch may contain receipts of an earlier epoch. A previous worker wrote them before it crashed,
// and the current worker found them during recovery.
type Batch struct {
	Tenant   bulkhead.TenantID
	Epoch    bulkhead.Epoch // epoch of the worker that signs the batch
	From, To uint64         // inclusive range of journal sequence numbers, 1 <= From <= To
	TreeSize uint64         // number of receipts in the tenant's Merkle tree, including this batch
	Root     Hash           // root hash of the tenant's Merkle tree, including this batch

	// The following fields are inputs of SignBatch. They are not part of the encoded batch.
	Leaves [][]byte       // canonical receipts in journal order
	Zone   *time.Location // time zone of Dimensions.Hour; nil means UTC

	// The following fields are set by VerifyBatch.
	Hashes []Hash // LeafHash of each receipt
	Sums   []Sum  // usage of the receipts, grouped by Dimensions
}

// batchMagic starts an encoded batch, which consists of a header and a body. Integers are
// big-endian, and the signature covers the output of signedMessage.
//
//	+--------+---+--------+-------+------+----+-----------+------+-------+-----------+
//	| "BHR2" | T | tenant | epoch | from | to | tree size | root | count | signature |
//	| 4      | 1 | T      | 8     | 8    | 8  | 8         | 32   | 4     | 64        |
//	+--------+---+--------+-------+------+----+-----------+------+-------+-----------+
//	| leaf hashes (count x 32) | JSON array of the Sums, followed by a line feed     |
//	+--------------------------+-----------------------------------------------------+
const batchMagic = "BHR2"

// batchHeaderSize is the size of the batch header in bytes, excluding the tenant name.
const batchHeaderSize = 4 + 1 + 4*8 + tlog.HashSize + 4 + ed25519.SignatureSize

// BatchOverhead is the maximum size of a batch header in bytes. An encoded batch is never longer
// than BatchOverhead plus the size of its receipts plus 4 bytes per receipt.
const BatchOverhead = batchHeaderSize + maxNameLen

// SignBatch encodes the hashes and usage sums of b.Leaves and signs them with key. It returns an
// error that wraps ErrBatch if a receipt is invalid or does not belong to the batch.
func SignBatch(b *Batch, key ed25519.PrivateKey) ([]byte, error) {
	receipts, err := b.parseReceipts()
	if err != nil {
		return nil, err
	}

	var body bytes.Buffer
	for _, leaf := range b.Leaves {
		hash := LeafHash(leaf)
		body.Write(hash[:])
	}
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false) // escaping would make names longer than in the receipts
	if err := enc.Encode(sumReceipts(receipts, cmp.Or(b.Zone, time.UTC))); err != nil {
		return nil, fmt.Errorf("encode sums: %w", err)
	}

	size := batchHeaderSize + len(b.Tenant) + body.Len()
	if err := b.checkBounds(len(b.Leaves), size); err != nil {
		return nil, err
	}

	raw := make([]byte, 0, size)
	raw = append(raw, batchMagic...)
	raw = append(raw, byte(len(b.Tenant)))
	raw = append(raw, b.Tenant...)
	for _, n := range [...]uint64{uint64(b.Epoch), b.From, b.To, b.TreeSize} {
		raw = binary.BigEndian.AppendUint64(raw, n)
	}
	raw = append(raw, b.Root[:]...)
	raw = binary.BigEndian.AppendUint32(raw, uint32(len(b.Leaves)))
	raw = append(raw, ed25519.Sign(key, b.signedMessage(body.Bytes()))...)
	return append(raw, body.Bytes()...), nil
}

// VerifyBatch decodes a batch and verifies that key signed it. It also checks that every usage total is within the
// range that the batch's number of receipts can produce. All errors wrap ErrBatch. The result does not share memory
// with raw.
func VerifyBatch(raw []byte, key ed25519.PublicKey) (*Batch, error) {
	if len(key) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("%w: public key of %d bytes", ErrBatch, len(key))
	}
	if len(raw) > MaxBatch {
		return nil, fmt.Errorf("%w: %d bytes", ErrBatch, len(raw))
	}

	b := new(Batch)
	count, signature, body, err := b.decodeHeader(raw)
	if err != nil {
		return nil, err
	}
	if !ed25519.Verify(key, b.signedMessage(body), signature) {
		return nil, fmt.Errorf("%w: signature does not verify", ErrBatch)
	}
	if err := b.decodeBody(body, count); err != nil {
		return nil, err
	}

	for i := range b.Sums {
		if !b.Sums[i].isValidFor(int64(count)) {
			return nil, fmt.Errorf("%w: sum %d of %d receipts is out of range", ErrBatch, i, count)
		}
	}
	return b, nil
}

// decodeHeader decodes and checks the header of the encoded batch raw. It returns the number of
// receipts, the signature and the body.
func (b *Batch) decodeHeader(raw []byte) (count int, signature, body []byte, err error) {
	size := len(raw)
	if size < batchHeaderSize || string(raw[:4]) != batchMagic || size < batchHeaderSize+int(raw[4]) {
		return 0, nil, nil, fmt.Errorf("%w: no header", ErrBatch)
	}

	tenantEnd := 5 + int(raw[4])
	b.Tenant = bulkhead.TenantID(raw[5:tenantEnd])
	raw = raw[tenantEnd:]

	b.Epoch = bulkhead.Epoch(binary.BigEndian.Uint64(raw))
	b.From = binary.BigEndian.Uint64(raw[8:])
	b.To = binary.BigEndian.Uint64(raw[16:])
	b.TreeSize = binary.BigEndian.Uint64(raw[24:])
	b.Root = Hash(raw[32:])
	raw = raw[32+tlog.HashSize:]

	receipts := binary.BigEndian.Uint32(raw)
	if receipts > MaxReceipts {
		return 0, nil, nil, fmt.Errorf("%w: %d receipts", ErrBatch, receipts)
	}
	if err := b.checkBounds(int(receipts), size); err != nil {
		return 0, nil, nil, err
	}
	return int(receipts), raw[4 : 4+ed25519.SignatureSize], raw[4+ed25519.SignatureSize:], nil
}

// decodeBody decodes the body of a batch of count receipts into b.Hashes and b.Sums.
func (b *Batch) decodeBody(body []byte, count int) error {
	if len(body) < count*tlog.HashSize {
		return fmt.Errorf("%w: truncated", ErrBatch)
	}
	for range count {
		b.Hashes = append(b.Hashes, Hash(body))
		body = body[tlog.HashSize:]
	}

	// Decode the array element by element and stop early. A malicious signer could otherwise
	// force the allocation of 300,000 empty sums.
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	first, err := dec.Token()
	isNull := first == nil // a batch without receipts has null in place of the array
	if !isNull {
		for err == nil && dec.More() && len(b.Sums) <= count {
			b.Sums = append(b.Sums, Sum{})
			err = dec.Decode(&b.Sums[len(b.Sums)-1])
		}
		if err == nil && len(b.Sums) <= count {
			_, err = dec.Token()
		}
	}
	if err != nil {
		return fmt.Errorf("%w: sums: %w", ErrBatch, err)
	}

	wrongType := !isNull && first != json.Delim('[')
	consumedAll := dec.InputOffset() == int64(len(body))-1 // the last byte is a line feed
	if wrongType || !consumedAll {
		return fmt.Errorf("%w: not the sums of %d receipts, or trailing bytes", ErrBatch, count)
	}
	return nil
}

// checkBounds checks the header fields of a batch with count receipts and size bytes.
func (b *Batch) checkBounds(count, size int) error {
	switch {
	case !bulkhead.ValidName(string(b.Tenant)):
		return fmt.Errorf("%w: tenant %.80q", ErrBatch, b.Tenant)
	case b.Epoch == 0 || b.From == 0 || b.From > b.To:
		return fmt.Errorf("%w: epoch %d, records %d to %d", ErrBatch, b.Epoch, b.From, b.To)
	case b.TreeSize > maxLeaves || b.TreeSize < uint64(count):
		return fmt.Errorf("%w: tree of %d leaves", ErrBatch, b.TreeSize)
	case count > MaxReceipts || uint64(count) > b.To-b.From+1 || size > MaxBatch:
		return fmt.Errorf("%w: %d receipts, %d bytes", ErrBatch, count, size)
	}
	return nil
}

// parseReceipts parses b.Leaves. Every receipt must be valid, belong to the batch's tenant and to its
// epoch or an earlier one, and have an increasing sequence number within From to To.
func (b *Batch) parseReceipts() ([]Receipt, error) {
	prevSeq := b.From - 1
	receipts := make([]Receipt, 0, len(b.Leaves))
	for _, leaf := range b.Leaves {
		r, err := Parse(leaf)
		if err == nil {
			err = r.Validate()
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBatch, err)
		}
		if r.Tenant != b.Tenant || r.Epoch > b.Epoch || r.Seq <= prevSeq || r.Seq > b.To {
			return nil, fmt.Errorf("%w: receipt of tenant %s, epoch %d, record %d does not belong to the batch",
				ErrBatch, r.Tenant, r.Epoch, r.Seq)
		}
		prevSeq = r.Seq
		receipts = append(receipts, r)
	}
	return receipts, nil
}

// Extends reports whether the verified batch b continues the Merkle tree f, that is, whether appending the batch's
// receipt hashes to f yields b.TreeSize and b.Root. If so, it appends them to f. Otherwise f is unchanged.
func (b *Batch) Extends(f *Frontier) bool {
	next := f.Clone()
	if next.size > maxLeaves-uint64(len(b.Hashes)) {
		return false
	}
	for _, hash := range b.Hashes {
		next.Append(hash)
	}
	if next.Size() != b.TreeSize || next.Root() != b.Root {
		return false
	}
	*f = next
	return true
}

// signedMessage returns the text that the signature covers: the header fields and the SHA-256 of
// body. The first line is a domain separator, so the signature is invalid in any other context.
func (b *Batch) signedMessage(body []byte) []byte {
	digest := sha256.Sum256(body)
	return fmt.Appendf(nil, "bulkhead receipts v2\n%s\n%d %d %d %d\n%s\n%s\n",
		string(b.Tenant), uint64(b.Epoch), b.From, b.To, b.TreeSize,
		base64.StdEncoding.EncodeToString(b.Root[:]), base64.StdEncoding.EncodeToString(digest[:]))
}
