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

// Prover archives receipts, the billing records of requests, and builds Merkle inclusion proofs for them. Its
// fields are set before its first use and not changed afterwards. Its methods may be called concurrently.
type Prover struct {
	Cluster archive.Cluster
	Files   archive.BlobStore
	// ReplicationCheck queries the nodes for their missing files. The returned function reports
	// whether all named files are on enough nodes to be durable. The names are those used in
	// wire.NodeStatus; since is when the files were registered, in Unix milliseconds.
	ReplicationCheck func(ctx context.Context) func(since int64, names ...string) bool
	Statements       interface {
		Statement(tenant bulkhead.TenantID, month string) ([]byte, error)
	}
	Signer note.Signer // the cluster's signing key, named after the cluster
	Key    note.Verifier
}

// LeafFetcher requests leaves of the Merkle tree of receipts from the tenant's worker. If body is nil, the
// worker reads them from its journal; otherwise it decrypts the archive file in body.
type LeafFetcher func(ctx context.Context, q url.Values, body io.Reader) (io.ReadCloser, error)

// Prove returns a Merkle inclusion proof for the final billing record (receipt) of a request. The proof refers
// to the tree of the first monthly statement that covers the receipt. If there is no such statement yet, it
// refers to the tree of all committed receipts.
func (p *Prover) Prove(
	ctx context.Context, tenant bulkhead.TenantID, request bulkhead.RequestID, fetch LeafFetcher,
) (*wire.ReceiptProof, error) {
	view := p.Cluster.State().View()
	t, ok := view.Tenant(tenant)
	if !ok {
		return nil, bulkhead.NewError(bulkhead.CodeTenantNotFound, "There is no such tenant.")
	}
	reader := &merkleLeafReader{ctx: ctx, fetch: fetch, files: p.Files,
		archiveFiles: view.ReceiptArchives(tenant), leafCount: t.TreeSize, lastJournalSeq: t.AppliedSeq}
	r, index, err := reader.findReceipt(request)
	if err != nil {
		return nil, err
	}
	// The cluster has only the receipt's hash, so a compromised worker could invent its content.
	if err := r.Validate(); err != nil || r.Tenant != tenant {
		const message = "The tenant's worker returned a receipt that is invalid or belongs to another tenant."
		return nil, bulkhead.NewError(bulkhead.CodeWorkerFailed, message).WithCause(err)
	}
	size, root, err := p.merkleTreeOfCoveringStatement(r, index)
	if err != nil {
		return nil, err
	}
	if size == 0 {
		size, root = t.TreeSize, receipt.Hash(t.TreeRoot)
	}
	path, err := tlog.ProveRecord(int64(size), int64(index), reader)
	if err == nil {
		err = tlog.CheckRecord(path, int64(size), root, int64(index), receipt.LeafHash(r.AppendJSON(nil)))
	}
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeWorkerFailed, "The worker's receipts do not match the ledger.").WithCause(err)
	}
	signed, err := audit.SignCheckpoint(p.Signer, checkpointOrigin(p.Signer.Name(), r), size, root)
	if err != nil {
		return nil, err
	}
	return newProof(r, index, path, signed), nil
}

// merkleTreeOfCoveringStatement returns the tree size and root of the Merkle tree named by the first monthly bill
// (statement) that covers the receipt at index. The size is 0 if there is no such statement yet.
func (p *Prover) merkleTreeOfCoveringStatement(r *receipt.Receipt, index uint64) (size uint64, root receipt.Hash, err error) {
	month, err := time.Parse(time.DateOnly, r.Day[:len("2006-01")]+"-01")
	for ; err == nil && month.Before(time.Now()); month = month.AddDate(0, 1, 0) {
		signed, err := p.Statements.Statement(r.Tenant, month.Format("2006-01"))
		if e, ok := errors.AsType[*bulkhead.Error](err); ok && e.Code == bulkhead.CodeStatementNotFound {
			continue
		}
		if err != nil {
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
