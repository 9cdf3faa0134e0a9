package proof

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	maxBundle = 1 << 15 // receipts in a file: some 5 MB
	heldEvery = time.Second
)

// Archive moves booked receipts from the journal of a tenant's worker, which the client reaches, into
// files that every node keeps, until the journal has room. The worker drops receipts when it learns
// that enough nodes have their file.
func (p *Prover) Archive(ctx context.Context, id bulkhead.TenantID, worker *http.Client) error {
	for {
		view := p.Cluster.State().View()
		t, ok := view.Tenant(id)
		if !ok {
			return bulkhead.NewError(bulkhead.CodeTenantNotFound, "The tenant does not exist.")
		}
		next, safe := command.ArchiveReceipts{Tenant: id}, uint64(0)
		held, all := p.ReplicationCheck(ctx), true
		for _, a := range view.ReceiptArchives(id) {
			next.First, next.Seq = a.First+a.Count, a.Seq
			if all = all && (a.File == "" || held(a.RegisteredAt, wire.ReceiptsItem(id, a.First))); all {
				safe = a.Seq
			}
		}
		if next.First < t.TreeSize {
			next.Count = state.LargestSubtree(next.First, min(t.TreeSize-next.First, maxBundle))
		}
		full := view.CheckArchive(id, next.Count)
		if full != nil {
			next.Count = 0 // the worker only learns what is safe
		}
		more, err := p.archiveNext(ctx, &t, next, safe, worker)
		if err == nil {
			err = full
		}
		if err != nil || !more && safe == next.Seq {
			return err
		}
		if more {
			continue
		}
		select { // until enough nodes have the last file
		case <-time.After(heldEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// archiveNext archives the next receipts behind the record next.Seq, and tells the worker up to which one
// its receipts are safe. It reports false if the journal has room enough.
func (p *Prover) archiveNext(ctx context.Context, t *state.Tenant, next command.ArchiveReceipts, safe uint64, worker *http.Client) (more bool, err error) {
	ask := fmt.Sprintf("http://worker/bundle?safe=%d&after=%d&count=%d", safe, next.Seq, next.Count)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, ask, nil)
	if err != nil {
		return false, fmt.Errorf("ask for receipts: %w", err)
	}
	resp, err := worker.Do(r)
	if err != nil {
		return false, fmt.Errorf("ask for receipts: %w", err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNoContent:
		return false, nil
	case http.StatusGone:
		return next.Count > 0, p.skip(ctx, t, next.First)
	default:
		return false, fmt.Errorf("ask for receipts: %s", resp.Status)
	}
	var root string
	if _, err = fmt.Sscan(resp.Header.Get(control.HeaderBundle), &next.Seq, &next.Until, &root); err == nil {
		next.Root, err = hex.DecodeString(root)
	}
	if err != nil {
		return false, fmt.Errorf("receipts of the worker: %w", err)
	}
	if next.File, next.Size, err = p.Files.Put(string(t.ID), int64(next.Count)*receipt.MaxReceipt, resp.Body); err != nil {
		return false, err
	}
	next.RegisteredAt = time.Now().UnixMilli()
	_, err = p.Cluster.Propose(ctx, &next)
	return err == nil, err
}

// skip notes that the journal has dropped receipts that are in no file: before there was an archive, or
// before an older state was restored. In the first case the state knows enough of their tree to prove
// later ones.
func (p *Prover) skip(ctx context.Context, t *state.Tenant, first uint64) error {
	for _, gone := range state.MissingReceiptRanges(t.ID, first, t.TreeSize, t.Frontier) {
		gone.Seq = t.AppliedSeq
		if _, err := p.Cluster.Propose(ctx, &gone); err != nil {
			return err
		}
	}
	return nil
}
