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
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"golang.org/x/mod/sumdb/tlog"
)

// The bounds of a batch.
const (
	MaxBatch    = 1 << 20 // bytes
	MaxReceipts = 4096
)

// ErrBatch says that bytes are not a batch signed by the key, or that a batch
// cannot be sealed.
var ErrBatch = errors.New("bad receipt batch")

// Batch covers the records From..To of a tenant's journal, contiguous with the
// batch before: Leaves are all receipts among them, in order, and TreeSize and
// Root describe the tenant's receipt tree after they were appended.
//
// Receipts of an older epoch may ride in it: they were written before a crash
// and are sent by the process that found them.
type Batch struct {
	Tenant   bulkhead.TenantID
	Epoch    bulkhead.Epoch // of the sender, whose key signed
	From, To uint64         // journal sequence numbers, 1 <= From <= To
	Leaves   [][]byte       // canonical receipts; nil in an opened batch that is not Whole
	TreeSize uint64
	Root     Hash
	Zone     *time.Location // whose hours SignBatch sums up; nil = UTC

	// Set by VerifyBatch.
	Whole  bool   // the batch has the receipts themselves
	Hashes []Hash // LeafHash of each receipt
	Sums   []Sum  // of the receipts
}

// A batch's binary form (integers big endian). The signature is over head():
// tenant, range, tree and the hash of all leaf hashes and the sums.
//
//	+--------+---+--------+-------+------+----+-----------+------+-------+-----------+
//	| "BHR2" | T | tenant | epoch | from | to | tree size | root | count | signature |
//	| 4      | 1 | T      | 8     | 8    | 8  | 8         | 32   | 4     | 64        |
//	+--------+---+--------+-------+------+----+-----------+------+-------+-----------+
//	count x         once
//	+-----------+   +------------------------+
//	| leaf hash |   | JSON array of the Sums |
//	| 32        |   |                        |
//	+-----------+   +------------------------+
//
// A whole batch, for clusters below feature level 3, begins with "BHR1" and has instead
//
//	count x
//	+------------+-----------------------+
//	| length (4) | canonical receipt     |
//	+------------+-----------------------+
const (
	batchMagic = "BHR2"
	wholeMagic = "BHR1"
)

// batchFixed is the size of the form without tenant and receipts.
const batchFixed = 4 + 1 + 4*8 + tlog.HashSize + 4 + ed25519.SignatureSize

// BatchOverhead is the most that a batch is longer than its receipts and 4
// bytes for each.
const BatchOverhead = batchFixed + 63

// SignBatch encodes the hashes and sums of b.Leaves and signs them with key. The result is
// never longer than that of SealWhole.
func SignBatch(b *Batch, key ed25519.PrivateKey) ([]byte, error) {
	receipts, err := b.parseLeaves()
	if err != nil {
		return nil, err
	}
	var body bytes.Buffer
	for _, line := range b.Leaves {
		h := LeafHash(line)
		body.Write(h[:])
	}
	text := json.NewEncoder(&body)
	text.SetEscapeHTML(false) // it would make names longer than in the receipts
	if err := text.Encode(sums(receipts, cmp.Or(b.Zone, time.UTC))); err != nil {
		return nil, fmt.Errorf("encode sums: %w", err)
	}
	digest := sha256.Sum256(body.Bytes())
	return b.seal(batchMagic, digest[:], body.Bytes(), key)
}

// SealWhole encodes b.Leaves themselves and signs them with key.
func SealWhole(b *Batch, key ed25519.PrivateKey) ([]byte, error) {
	var body []byte
	leaves := sha256.New()
	for _, line := range b.Leaves {
		h := LeafHash(line)
		leaves.Write(h[:])
		body = append(binary.BigEndian.AppendUint32(body, uint32(len(line))), line...)
	}
	return b.seal(wholeMagic, leaves.Sum(nil), body, key)
}

func (b *Batch) seal(magic string, digest, body []byte, key ed25519.PrivateKey) ([]byte, error) {
	size := batchFixed + len(b.Tenant) + len(body)
	if err := b.checkBounds(len(b.Leaves), size); err != nil {
		return nil, err
	}
	raw := make([]byte, 0, size)
	raw = append(raw, magic...)
	raw = append(append(raw, byte(len(b.Tenant))), b.Tenant...)
	for _, n := range [...]uint64{uint64(b.Epoch), b.From, b.To, b.TreeSize} {
		raw = binary.BigEndian.AppendUint64(raw, n)
	}
	raw = append(raw, b.Root[:]...)
	raw = binary.BigEndian.AppendUint32(raw, uint32(len(b.Leaves)))
	raw = append(raw, ed25519.Sign(key, b.head(magic, digest))...)
	return append(raw, body...), nil
}

// IsWhole reports whether an encoded batch has the receipts themselves, which every build
// can read. Older builds than feature level 3 know no other.
func IsWhole(raw []byte) bool { return !bytes.HasPrefix(raw, []byte(batchMagic)) }

// VerifyBatch decodes and verifies a batch. Whatever it returns was signed by key. The
// figures of the sums are within what that many receipts can have. Every receipt of a
// whole batch is canonical, valid, of the batch's tenant, of its epoch or an older one,
// and inside From..To in strictly increasing order. The result does not share memory
// with raw.
func VerifyBatch(raw []byte, key ed25519.PublicKey) (*Batch, error) {
	if len(key) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("%w: public key of %d bytes", ErrBatch, len(key))
	}
	if len(raw) > MaxBatch {
		return nil, fmt.Errorf("%w: %d bytes", ErrBatch, len(raw))
	}
	b, count, signature, body, err := openHead(append([]byte(nil), raw...))
	if err != nil {
		return nil, err
	}
	read, magic := b.readSums, batchMagic
	if b.Whole {
		read, magic = b.readLeaves, wholeMagic
	}
	digest, err := read(body, count)
	if err != nil {
		return nil, err
	}
	if !ed25519.Verify(key, b.head(magic, digest), signature) {
		return nil, fmt.Errorf("%w: signature does not verify", ErrBatch)
	}
	if b.Whole {
		receipts, err := b.parseLeaves()
		if err != nil {
			return nil, err
		}
		b.Sums = sums(receipts, nil)
		return b, nil
	}
	for i := range b.Sums {
		if !b.Sums[i].valid(int64(count)) {
			return nil, fmt.Errorf("%w: sum %d of %d receipts is out of range", ErrBatch, i, count)
		}
	}
	return b, nil
}

// readSums reads the body of a batch and returns the hash that is signed.
func (b *Batch) readSums(body []byte, count int) ([]byte, error) {
	if len(body) < count*tlog.HashSize {
		return nil, fmt.Errorf("%w: truncated", ErrBatch)
	}
	digest := sha256.Sum256(body)
	for range count {
		b.Hashes, body = append(b.Hashes, Hash(body[:tlog.HashSize])), body[tlog.HashSize:]
	}
	text := json.NewDecoder(bytes.NewReader(body))
	text.DisallowUnknownFields()
	begin, err := text.Token()
	if begin != nil { // null = no sums
		for err == nil && text.More() && len(b.Sums) <= count { // a batch has room for 300,000 empty sums
			b.Sums = append(b.Sums, Sum{})
			err = text.Decode(&b.Sums[len(b.Sums)-1])
		}
		if err == nil && len(b.Sums) <= count {
			_, err = text.Token()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: sums: %w", ErrBatch, err)
	}
	if begin != nil && begin != json.Delim('[') || text.InputOffset() != int64(len(body))-1 { // Encode ends with a line feed
		return nil, fmt.Errorf("%w: not the sums of %d receipts, or trailing bytes", ErrBatch, count)
	}
	return digest[:], nil
}

// readLeaves reads the body of a whole batch and returns the hash that is signed.
func (b *Batch) readLeaves(body []byte, count int) ([]byte, error) {
	leaves := sha256.New()
	for range count {
		if len(body) < 4 {
			return nil, fmt.Errorf("%w: truncated", ErrBatch)
		}
		n := uint64(binary.BigEndian.Uint32(body))
		body = body[4:]
		if n > uint64(len(body)) {
			return nil, fmt.Errorf("%w: truncated receipt", ErrBatch)
		}
		h := LeafHash(body[:n])
		leaves.Write(h[:])
		b.Leaves, b.Hashes = append(b.Leaves, body[:n:n]), append(b.Hashes, h)
		body = body[n:]
	}
	if len(body) != 0 {
		return nil, fmt.Errorf("%w: trailing bytes", ErrBatch)
	}
	return leaves.Sum(nil), nil
}

// openHead decodes everything before the receipts and checks its bounds.
func openHead(raw []byte) (b *Batch, count int, signature, rest []byte, err error) {
	size := len(raw)
	whole := IsWhole(raw)
	if size < batchFixed || whole && string(raw[:4]) != wholeMagic || size < batchFixed+int(raw[4]) {
		return nil, 0, nil, nil, fmt.Errorf("%w: no header", ErrBatch)
	}
	n := int(raw[4])
	b = &Batch{Tenant: bulkhead.TenantID(raw[5 : 5+n]), Whole: whole}
	raw = raw[5+n:]
	b.Epoch = bulkhead.Epoch(binary.BigEndian.Uint64(raw))
	b.From = binary.BigEndian.Uint64(raw[8:])
	b.To = binary.BigEndian.Uint64(raw[16:])
	b.TreeSize = binary.BigEndian.Uint64(raw[24:])
	raw = raw[32:]
	b.Root = Hash(raw[:tlog.HashSize])
	raw = raw[tlog.HashSize:]
	receipts := binary.BigEndian.Uint32(raw)
	if receipts > MaxReceipts {
		return nil, 0, nil, nil, fmt.Errorf("%w: %d receipts", ErrBatch, receipts)
	}
	if err := b.checkBounds(int(receipts), size); err != nil {
		return nil, 0, nil, nil, err
	}
	return b, int(receipts), raw[4 : 4+ed25519.SignatureSize], raw[4+ed25519.SignatureSize:], nil
}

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

func (b *Batch) parseLeaves() ([]Receipt, error) {
	last := b.From - 1
	receipts := make([]Receipt, 0, len(b.Leaves))
	for _, line := range b.Leaves {
		r, err := Parse(line)
		if err == nil {
			err = r.Validate()
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBatch, err)
		}
		if r.Tenant != b.Tenant || r.Epoch > b.Epoch || r.Seq <= last || r.Seq > b.To {
			return nil, fmt.Errorf("%w: receipt of tenant %s, epoch %d, record %d does not belong", ErrBatch, r.Tenant, r.Epoch, r.Seq)
		}
		last = r.Seq
		receipts = append(receipts, r)
	}
	return receipts, nil
}

// Extends appends the leaves of the opened batch b to f and reports whether size and root are then
// what b says. f is changed only if they are.
func (b *Batch) Extends(f *Frontier) bool {
	next := f.Clone()
	if next.size > maxLeaves-uint64(len(b.Hashes)) {
		return false
	}
	for _, h := range b.Hashes {
		next.Append(h)
	}
	if next.Size() != b.TreeSize || next.Root() != b.Root {
		return false
	}
	*f = next
	return true
}

// head is the signed text. Its first line keeps a signature from meaning
// anything elsewhere, and that of one form from meaning anything in the other.
func (b *Batch) head(magic string, digest []byte) []byte {
	t := make([]byte, 0, 256)
	t = append(append(append(t, "bulkhead receipts v"...), magic[3:]...), '\n')
	t = append(append(t, b.Tenant...), '\n')
	t = append(strconv.AppendUint(t, uint64(b.Epoch), 10), ' ')
	t = append(strconv.AppendUint(t, b.From, 10), ' ')
	t = append(strconv.AppendUint(t, b.To, 10), ' ')
	t = append(strconv.AppendUint(t, b.TreeSize, 10), '\n')
	t = append(base64.StdEncoding.AppendEncode(t, b.Root[:]), '\n')
	return append(base64.StdEncoding.AppendEncode(t, digest), '\n')
}
