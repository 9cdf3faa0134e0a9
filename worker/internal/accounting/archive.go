package accounting

import (
	"bufio"
	"bytes"
	"crypto/cipher"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/klauspost/compress/zstd"
)

// archiveState tracks how far the journal's receipts have been copied to the cluster's long-term receipt archive. The
// journal deletes only receipts that are archived.
type archiveState struct {
	aead        cipher.AEAD
	due         chan struct{} // receives a value when receipts should be archived
	archivedSeq atomic.Uint64 // all receipts up to this journal record are archived
}

// Bundle is a run of consecutive receipts for the archive, compressed and encrypted with the tenant's key.
type Bundle struct {
	Seq   uint64       // journal sequence number of the last receipt
	Until int64        // settlement time of the last receipt in Unix milliseconds
	Root  receipt.Hash // root of the Merkle tree of the bundle's receipts
	File  []byte       // the encrypted content
}

// ErrDropped means that the journal has already deleted the requested receipts, for example because the
// cluster state was restored from an older backup.
var ErrDropped = errors.New("the journal no longer has these receipts")

// lastDeletableRecordSeq returns the sequence number up to which journal records may be deleted, because crash
// recovery, the usage ledger and the receipt archive no longer need them.
func (a *Accountant) lastDeletableRecordSeq() uint64 {
	return min(a.checkpointer.lastDeletableJournalSeq(), a.archive.archivedSeq.Load())
}

// needsArchiving reports whether the journal records after the sequence number archived, which are not in the
// archive yet, take more than maxBytes or include records whose retention period has ended.
func (a *Accountant) needsArchiving(archived uint64, maxBytes int64) bool {
	return a.journal.BytesAfter(archived) > maxBytes || archived < a.lastExpiredSeq()
}

// signalArchiveDue notifies ArchiveDue if unarchived records take more than half of the journal's quota
// or have expired.
func (a *Accountant) signalArchiveDue() {
	if !a.needsArchiving(a.archive.archivedSeq.Load(), a.journal.Quota()/2) {
		return
	}
	select {
	case a.archive.due <- struct{}{}:
	default:
	}
}

// ArchiveDue returns a channel that receives a value when NextBundle has receipts for the archive.
func (a *Accountant) ArchiveDue() <-chan struct{} { return a.archive.due }

// NextBundle returns the next receipts to copy to the archive: the first count receipts whose sequence numbers are
// greater than after. The ledger must have committed them. It returns nil if count is 0, or if the unarchived
// records take at most a quarter of the journal's quota and none has expired.
//
// archived is the record up to which the archive safely holds all receipts. The journal may delete them.
func (a *Accountant) NextBundle(archived, after, count uint64) (*Bundle, error) {
	a.archive.archivedSeq.Store(archived)
	if err := a.dropOldSegments(); err != nil {
		return nil, err
	}
	if count == 0 || !a.needsArchiving(after, a.journal.Quota()/4) {
		return nil, nil
	}
	if a.journal.Oldest() > after+1 {
		return nil, ErrDropped
	}

	var packed bytes.Buffer
	enc, err := zstd.NewWriter(&packed, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, fmt.Errorf("compress receipts: %w", err)
	}
	out := new(Bundle)
	var tree receipt.Frontier
	var last []byte
	err = a.replayReceipts(after+1, func(r journal.Record) error {
		if tree.Size() == count {
			return errStopReplay
		}
		tree.Append(receipt.LeafHash(r.Data))
		out.Seq, last = r.Seq, append(last[:0], r.Data...)
		_, err := enc.Write(append(slices.Clip(r.Data), '\n'))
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
	out.File = a.archive.aead.Seal(nil, nil, packed.Bytes(), nil)
	return out, nil
}

// errStopReplay ends a replay of the journal early without an error.
var errStopReplay = errors.New("replay stopped")

// replayReceipts calls fn for the journal's receipts from record seq on, until fn returns errStopReplay.
func (a *Accountant) replayReceipts(seq uint64, fn func(journal.Record) error) error {
	err := a.journal.Replay(seq, func(r journal.Record) error {
		if !r.Kind.IsReceipt() {
			return nil
		}
		return fn(r)
	})
	if errors.Is(err, errStopReplay) {
		return nil
	}
	return err
}

// ReadReceipts calls fn, in order, for every receipt in the journal records from+1 to to. fn must not
// retain its argument.
func (a *Accountant) ReadReceipts(from, to uint64, fn func(canonical []byte) error) error {
	return a.replayReceipts(from+1, func(r journal.Record) error {
		if r.Seq > to {
			return errStopReplay
		}
		return fn(r.Data)
	})
}

// ReadBundle calls fn, in order, for every receipt in a Bundle.File. fn must not retain its argument.
func (a *Accountant) ReadBundle(file []byte, fn func(canonical []byte) error) error {
	packed, err := a.archive.aead.Open(nil, nil, file, nil)
	if err != nil {
		return fmt.Errorf("open archived receipts: %w", err)
	}
	dec, err := zstd.NewReader(bytes.NewReader(packed), zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
	if err != nil {
		return fmt.Errorf("decompress receipts: %w", err)
	}
	defer dec.Close()

	in := bufio.NewReaderSize(dec, 2*receipt.MaxReceipt)
	for {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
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
