package proof

import (
	"context"
	"errors"
	"io"
	"net/url"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

// Prover archives and proves receipts. Its fields are set before its first use and not changed
// afterwards. Its methods may be called concurrently.
type Prover struct {
	Cluster archive.Cluster
	Files   archive.BlobStore
	// ReplicationCheck asks the nodes which files they lack. What it returns reports whether enough nodes have all
	// files with these names, which are those of wire.NodeStatus, so that none can get lost. since is
	// when the state began to name the files, in Unix milliseconds.
	ReplicationCheck func(ctx context.Context) func(since int64, names ...string) bool
	Statements       interface {
		Statement(tenant bulkhead.TenantID, month string) ([]byte, error)
	}
	Signer note.Signer // of the cluster; its name is the cluster's
	Key    note.Verifier
}

// LeafFetcher asks the tenant's worker for the leaves of receipts in its journal or, with a body, in a file of
// the archive; see package daemon of the worker.
type LeafFetcher func(ctx context.Context, q url.Values, body io.Reader) (io.ReadCloser, error)

// Prove proves the final receipt of a request. The checkpoint is that of the first statement that has
// the receipt or, before there is one, of all receipts that are booked.
func (p *Prover) Prove(ctx context.Context, tenant bulkhead.TenantID, request bulkhead.RequestID, ask LeafFetcher) (*wire.ReceiptProof, error) {
	view := p.Cluster.State().View()
	t, ok := view.Tenant(tenant)
	if !ok {
		return nil, bulkhead.NewError(bulkhead.CodeTenantNotFound, "There is no such tenant.")
	}
	log := &leaves{ctx: ctx, ask: ask, files: p.Files, archived: view.ReceiptArchives(tenant), size: t.TreeSize, last: t.AppliedSeq}
	r, index, err := log.find(request)
	if err != nil {
		return nil, err
	}
	if err := r.Validate(); err != nil || r.Tenant != tenant { // only its hash was booked: a worker in foreign hands invents the rest
		return nil, bulkhead.NewError(bulkhead.CodeWorkerFailed, "The tenant's worker has a receipt that is none of the tenant's.").WithCause(err)
	}
	size, root, err := p.statement(r, index)
	if err != nil {
		return nil, err
	}
	if size == 0 {
		size, root = t.TreeSize, receipt.Hash(t.TreeRoot)
	}
	path, err := tlog.ProveRecord(int64(size), int64(index), log)
	if err == nil {
		err = tlog.CheckRecord(path, int64(size), root, int64(index), receipt.LeafHash(r.AppendJSON(nil)))
	}
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeWorkerFailed, "The receipts that the tenant's worker has are not those that were booked.").WithCause(err)
	}
	signed, err := audit.SignCheckpoint(p.Signer, origin(p.Signer.Name(), r), size, root)
	if err != nil {
		return nil, err
	}
	return format(r, index, path, signed), nil
}

// statement returns the size and the root of the tree in the first statement that has the receipt, or
// 0 if there is none yet.
func (p *Prover) statement(r *receipt.Receipt, index uint64) (size uint64, root receipt.Hash, err error) {
	month, err := time.Parse(time.DateOnly, r.Day[:len("2006-01")]+"-01")
	for ; err == nil && month.Before(time.Now()); month = month.AddDate(0, 1, 0) {
		signed, err := p.Statements.Statement(r.Tenant, month.Format("2006-01"))
		if e := (*bulkhead.Error)(nil); errors.As(err, &e) && e.Code == bulkhead.CodeStatementNotFound {
			continue
		} else if err != nil {
			return 0, root, err
		}
		s, err := archive.VerifyStatement(signed, p.Key)
		if err != nil {
			return 0, root, err
		}
		if s.Receipts > index {
			root, err = tlog.ParseHash(s.Root)
			return s.Receipts, root, err
		}
	}
	return 0, root, err
}
