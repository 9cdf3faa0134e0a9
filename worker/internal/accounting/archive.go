package accounting

import (
	"bufio"
	"bytes"
	"crypto/cipher"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/klauspost/compress/zstd"
)

// archive knows how far the receipts of the journal are in the cluster's archive. The journal drops
// no others, unless some node is too old to know the archive.
type archive struct {
	aead cipher.AEAD
	due  chan struct{} // receives a value when receipts must be archived
	seq  atomic.Uint64 // last record whose receipts, and all before, are in the archive
}

// Bundle is a file for the archive: consecutive receipts of the journal, sealed for the tenant.
type Bundle struct {
	Seq   uint64 // journal record of the last receipt
	Until int64  // when that was settled, Unix milliseconds
	Root  receipt.Hash
	File  []byte
}

// ErrDropped means that the journal has dropped receipts that are not in the archive. That happened
// before all nodes knew it.
var ErrDropped = errors.New("the journal no longer has these receipts")

// covered returns the last record that recovery, the ledger and the archive do not need any more.
func (a *archive) covered(b *Accountant) uint64 {
	return min(b.saver.covered(), a.seq.Load())
}

// tell signals due if more than half of the journal's quota is full of records that are not archived,
// or if some of these have expired.
func (a *archive) tell(b *Accountant) {
	if b.journal.BytesAfter(a.seq.Load()) <= b.journal.Quota()/2 && a.seq.Load() >= b.expired() {
		return
	}
	select {
	case a.due <- struct{}{}:
	default:
	}
}

// ArchiveDue returns a channel that receives a value when NextBundle has receipts for the archive.
func (b *Accountant) ArchiveDue() <-chan struct{} { return b.archive.due }

// NextBundle notes that the archive has all receipts up to the journal's record safe, so that the journal
// may drop them. It returns the first count receipts after the record after, which must be booked, or nil
// if count is 0 or less than a quarter of the journal's quota is waiting for the archive, none of it expired.
func (b *Accountant) NextBundle(safe, after, count uint64) (*Bundle, error) {
	b.archive.seq.Store(safe)
	if err := b.retain(); err != nil {
		return nil, err
	}
	if count == 0 || b.journal.BytesAfter(after) <= b.journal.Quota()/4 && after >= b.expired() {
		return nil, nil
	}
	if b.journal.Oldest() > after+1 {
		return nil, ErrDropped
	}
	var packed bytes.Buffer
	enc, err := zstd.NewWriter(&packed, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, fmt.Errorf("compress receipts: %w", err)
	}
	out, tree := new(Bundle), receipt.Frontier{}
	var last []byte
	err = b.receipts(after+1, func(r journal.Record) error {
		if tree.Size() == count {
			return errEnough
		}
		tree.Append(receipt.LeafHash(r.Data))
		out.Seq, last = r.Seq, append(last[:0], r.Data...)
		_, err := enc.Write(append(r.Data[:len(r.Data):len(r.Data)], '\n'))
		return err
	})
	if err = errors.Join(err, enc.Close()); err != nil {
		return nil, fmt.Errorf("compress receipts: %w", err)
	}
	if tree.Size() != count {
		return nil, fmt.Errorf("the journal has %d receipts after record %d, want %d", tree.Size(), after, count)
	}
	r, err := receipt.Parse(last)
	if err != nil {
		return nil, err
	}
	out.Until, out.Root = r.SettledAt, tree.Root()
	out.File = b.archive.aead.Seal(nil, nil, packed.Bytes(), nil)
	return out, nil
}

var errEnough = errors.New("enough")

// receipts calls fn for the receipts of the journal from record seq on, until it returns errEnough.
func (b *Accountant) receipts(seq uint64, fn func(journal.Record) error) error {
	err := b.journal.Replay(seq, func(r journal.Record) error {
		if !r.Kind.IsReceipt() {
			return nil
		}
		return fn(r)
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// ReadReceipts calls fn for every receipt in the journal after record from and up to record to, in
// order. fn must not keep its argument.
func (b *Accountant) ReadReceipts(from, to uint64, fn func(canonical []byte) error) error {
	return b.receipts(from+1, func(r journal.Record) error {
		if r.Seq > to {
			return errEnough
		}
		return fn(r.Data)
	})
}

// ReadBundle calls fn for every receipt in a Bundle's File, in order. fn must not keep its argument.
func (b *Accountant) ReadBundle(file []byte, fn func(canonical []byte) error) error {
	packed, err := b.archive.aead.Open(nil, nil, file, nil)
	if err != nil {
		return fmt.Errorf("open archived receipts: %w", err)
	}
	dec, err := zstd.NewReader(bytes.NewReader(packed), zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
	if err != nil {
		return fmt.Errorf("decompress receipts: %w", err)
	}
	defer dec.Close()
	for in := bufio.NewReaderSize(dec, 2*receipt.MaxReceipt); ; {
		line, err := in.ReadSlice('\n')
		if err == io.EOF && len(line) == 0 {
			return nil
		}
		if err == nil {
			err = fn(line[:len(line)-1])
		}
		if err != nil {
			return fmt.Errorf("read archived receipts: %w", err)
		}
	}
}
