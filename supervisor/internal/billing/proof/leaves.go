package proof

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"golang.org/x/mod/sumdb/tlog"
)

// merkleLeafReader reads the leaves of a tenant's Merkle tree of receipts, first from the archive files and
// then from the journal. It implements tlog.HashReader.
type merkleLeafReader struct {
	ctx            context.Context
	fetch          LeafFetcher
	files          archive.BlobStore
	archiveFiles   []command.ArchiveReceipts
	leafCount      uint64 // total number of leaves in the tree
	lastJournalSeq uint64 // sequence number of the journal record that holds the tree's last receipt
}

// leafFunc receives the hash of the receipt at index in the tenant's Merkle tree. canonical is the encoded
// receipt if it belongs to the request that the caller is looking for, and nil otherwise.
type leafFunc func(index uint64, h receipt.Hash, canonical []byte) error

// errStopIteration is returned by a leafFunc to end the iteration early.
var errStopIteration = errors.New("stop iteration")

// forEach calls fn for the Merkle tree leaves in each archive file for which wanted returns true, and then for
// the leaves that are still in the tenant's journal.
func (l *merkleLeafReader) forEach(request bulkhead.RequestID, wanted func(a *command.ArchiveReceipts) bool, fn leafFunc) error {
	first, after := uint64(0), uint64(0)
	for i := range l.archiveFiles {
		a := &l.archiveFiles[i]
		if wanted(a) {
			if err := l.readFile(request, a, fn); err != nil {
				return err
			}
		}
		first, after = a.First+a.Count, a.Seq
	}
	q := url.Values{
		"request": {string(request)},
		"after":   {strconv.FormatUint(after, 10)},
		"to":      {strconv.FormatUint(l.lastJournalSeq, 10)},
	}
	return l.readFromWorker(q, nil, first, l.leafCount, fn)
}

func (l *merkleLeafReader) readFile(request bulkhead.RequestID, a *command.ArchiveReceipts, fn leafFunc) error {
	if a.File == "" {
		return errReceiptsMissing
	}
	f, err := l.files.Open(string(a.Tenant) + "/" + a.File)
	if err != nil {
		const message = "This node is still fetching archived receipts. Try again, or use another node."
		return bulkhead.NewError(bulkhead.CodeReceiptsMissing, message).WithCause(err)
	}
	defer f.Close()
	return l.readFromWorker(url.Values{"request": {string(request)}}, f, a.First, a.First+a.Count, fn)
}

var errReceiptsMissing = bulkhead.NewError(bulkhead.CodeReceiptsMissing,
	"These receipts were deleted from the journal before they were archived.")

// readFromWorker fetches the leaves in the index range [first, end) from the worker and passes them to fn.
func (l *merkleLeafReader) readFromWorker(q url.Values, body io.Reader, first, end uint64, fn leafFunc) error {
	resp, err := l.fetch(l.ctx, q, body)
	if err != nil {
		return err
	}
	defer resp.Close()
	in := bufio.NewReaderSize(resp, 64<<10)
	for i := first; i < end; i++ {
		h, canonical, err := receipt.ReadLeaf(in)
		if errors.Is(err, io.EOF) {
			return errReceiptsMissing
		}
		if err != nil {
			return fmt.Errorf("read receipt %d from the worker: %w", i, err)
		}
		if err := fn(i, h, canonical); err != nil {
			return err
		}
	}
	return nil
}

// findReceipt returns the final billing record (receipt) of a request, and its index in the tenant's Merkle
// tree.
func (l *merkleLeafReader) findReceipt(request bulkhead.RequestID) (r *receipt.Receipt, index uint64, err error) {
	startedAt := request.Time().UnixMilli()
	mayContain := func(a *command.ArchiveReceipts) bool { return a.Until >= startedAt }
	err = l.forEach(request, mayContain, func(i uint64, _ receipt.Hash, canonical []byte) error {
		if canonical == nil {
			return nil
		}
		found, err := receipt.Parse(canonical)
		if err == nil && found.Final && found.Request == request {
			r, index = &found, i
			return errStopIteration
		}
		return err
	})
	if r != nil {
		return r, index, nil
	}
	if err == nil {
		err = bulkhead.NewError(bulkhead.CodeReceiptNotFound,
			"The ledger has no receipt for this request, or it was deleted before it was archived. "+
				"New receipts take a few seconds to arrive.")
	}
	return nil, 0, err
}

// ReadHashes implements tlog.HashReader.
func (l *merkleLeafReader) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	type subtree struct {
		first, count uint64
		tree         receipt.Frontier
	}
	trees := make([]subtree, len(indexes))
	for i, at := range indexes {
		level, n := tlog.SplitStoredHashIndex(at)
		trees[i].first, trees[i].count = uint64(n)<<level, 1<<level
	}
	// A file that lies entirely within a requested subtree contributes only its root. Its leaves are
	// needed only if a requested subtree starts inside it.
	needsLeaves := func(a *command.ArchiveReceipts) (needed bool) {
		for i := range trees {
			t := &trees[i]
			switch {
			case a.First >= t.first && a.First+a.Count <= t.first+t.count:
				t.tree.AppendSubtree(receipt.Hash(a.Root), a.Count)
				return false
			case t.first >= a.First && t.first < a.First+a.Count:
				needed = true
			}
		}
		return needed
	}
	err := l.forEach("", needsLeaves, func(at uint64, h receipt.Hash, _ []byte) error {
		for i := range trees {
			if t := &trees[i]; at >= t.first && at-t.first < t.count {
				t.tree.Append(h)
			}
		}
		return nil
	})
	out := make([]tlog.Hash, len(indexes))
	for i := range trees {
		out[i] = trees[i].tree.Root()
	}
	return out, err
}
