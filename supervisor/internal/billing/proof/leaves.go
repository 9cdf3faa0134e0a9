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

// leaves reads a tenant's tree of receipts: those in files of the archive, then those that only the
// journal has. It implements tlog.HashReader.
type leaves struct {
	ctx      context.Context
	ask      LeafFetcher
	files    archive.BlobStore
	archived []command.ArchiveReceipts
	size     uint64 // number of all leaves
	last     uint64 // journal record of the last one
}

// leafFunc takes the leaf at an index of the tree, with the receipt itself if it is of the request
// that was asked for.
type leafFunc func(index uint64, h receipt.Hash, canonical []byte) error

// errEnough ends reading without an error.
var errEnough = errors.New("enough")

// each calls fn for the leaves of the files for which wanted returns true, and then for those of the journal.
func (l *leaves) each(request bulkhead.RequestID, wanted func(a *command.ArchiveReceipts) bool, fn leafFunc) error {
	first, after := uint64(0), uint64(0)
	for i := range l.archived {
		a := &l.archived[i]
		if wanted(a) {
			if err := l.readFile(request, a, fn); err != nil {
				return err
			}
		}
		first, after = a.First+a.Count, a.Seq
	}
	q := url.Values{"request": {string(request)}, "after": {strconv.FormatUint(after, 10)}, "to": {strconv.FormatUint(l.last, 10)}}
	return l.read(q, nil, first, l.size, fn)
}

func (l *leaves) readFile(request bulkhead.RequestID, a *command.ArchiveReceipts, fn leafFunc) error {
	if a.File == "" {
		return errMissing
	}
	f, err := l.files.Open(string(a.Tenant) + "/" + a.File)
	if err != nil {
		return bulkhead.NewError(bulkhead.CodeReceiptsMissing, "This node is still fetching archived receipts. Try again, or ask another node.").WithCause(err)
	}
	defer f.Close()
	return l.read(url.Values{"request": {string(request)}}, f, a.First, a.First+a.Count, fn)
}

var errMissing = bulkhead.NewError(bulkhead.CodeReceiptsMissing, "The tenant's journal dropped these receipts before there was an archive.")

// read asks the worker for the leaves from index first up to end.
func (l *leaves) read(q url.Values, body io.Reader, first, end uint64, fn leafFunc) error {
	answer, err := l.ask(l.ctx, q, body)
	if err != nil {
		return err
	}
	defer answer.Close()
	in := bufio.NewReaderSize(answer, 64<<10)
	for i := first; i < end; i++ {
		h, canonical, err := receipt.ReadLeaf(in)
		if err == io.EOF {
			return errMissing
		} else if err != nil {
			return fmt.Errorf("read receipt %d of the worker: %w", i, err)
		}
		if err := fn(i, h, canonical); err != nil {
			return err
		}
	}
	return nil
}

// find returns the final receipt of a request, and its index.
func (l *leaves) find(request bulkhead.RequestID) (r *receipt.Receipt, at uint64, err error) {
	asked := request.Time().UnixMilli()
	err = l.each(request, func(a *command.ArchiveReceipts) bool { return a.Until >= asked }, func(i uint64, _ receipt.Hash, canonical []byte) error {
		if canonical == nil {
			return nil
		}
		found, err := receipt.Parse(canonical)
		if err == nil && found.Final && found.Request == request {
			r, at, err = &found, i, errEnough
		}
		return err
	})
	if r != nil {
		return r, at, nil
	}
	if err == nil {
		err = bulkhead.NewError(bulkhead.CodeReceiptNotFound, "No receipt of this request is booked, or it was dropped before there was an archive. A new one takes some seconds.")
	}
	return nil, 0, err
}

// ReadHashes implements tlog.HashReader.
func (l *leaves) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	type subtree struct {
		first, count uint64
		tree         receipt.Frontier
	}
	trees := make([]subtree, len(indexes))
	for i, at := range indexes {
		level, n := tlog.SplitStoredHashIndex(at)
		trees[i].first, trees[i].count = uint64(n)<<level, 1<<level
	}
	whole := func(a *command.ArchiveReceipts) (needed bool) { // a file's leaves are needed only if it is not within a subtree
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
	err := l.each("", whole, func(at uint64, h receipt.Hash, _ []byte) error {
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
