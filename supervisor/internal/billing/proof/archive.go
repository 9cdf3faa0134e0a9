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
	maxReceiptsPerArchiveFile = 1 << 15 // maximum number of receipts per archive file, about 5 MB
	replicationPollInterval   = time.Second
)

// Archive moves committed receipts from a tenant's journal into files that are replicated to every
// node, until the journal has enough free space. worker is an HTTP client connected to the tenant's
// worker. The worker deletes receipts only after Archive has told it that their file is replicated.
func (p *Prover) Archive(ctx context.Context, id bulkhead.TenantID, worker *http.Client) error {
	for {
		view := p.Cluster.State().View()
		t, ok := view.Tenant(id)
		if !ok {
			return bulkhead.NewError(bulkhead.CodeTenantNotFound, "The tenant does not exist.")
		}
		// safeSeq is the sequence number of the journal record up to which all receipts are in replicated archive
		// files and may be deleted.
		var safeSeq uint64
		next := command.ArchiveReceipts{Tenant: id}
		isReplicated := p.ReplicationCheck(ctx)
		allReplicated := true
		for _, a := range view.ReceiptArchives(id) {
			next.First, next.Seq = a.First+a.Count, a.Seq
			if allReplicated && a.File != "" {
				allReplicated = isReplicated(a.RegisteredAt, wire.ReceiptsItem(id, a.First))
			}
			if allReplicated {
				safeSeq = a.Seq
			}
		}

		if next.First < t.TreeSize {
			next.Count = state.LargestSubtree(next.First, min(t.TreeSize-next.First, maxReceiptsPerArchiveFile))
		}
		quotaErr := view.CheckArchive(id, next.Count)
		if quotaErr != nil {
			next.Count = 0 // Fetch nothing, but still tell the worker which receipts it may delete.
		}
		more, err := p.archiveNextReceipts(ctx, &t, next, safeSeq, worker)
		switch {
		case err != nil:
			return err
		case quotaErr != nil:
			return quotaErr
		case more:
			continue
		case safeSeq == next.Seq:
			return nil
		}

		// Wait for the last file to be replicated.
		select {
		case <-time.After(replicationPollInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// archiveNextReceipts archives the receipts that follow journal record next.Seq, and tells the worker that it
// may delete receipts up to record safeSeq. more is false if the journal has enough free space.
func (p *Prover) archiveNextReceipts(
	ctx context.Context, t *state.Tenant, next command.ArchiveReceipts, safeSeq uint64, worker *http.Client,
) (more bool, err error) {
	target := fmt.Sprintf("http://worker/bundle?safe=%d&after=%d&count=%d", safeSeq, next.Seq, next.Count)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return false, fmt.Errorf("fetch receipts: %w", err)
	}
	resp, err := worker.Do(r)
	if err != nil {
		return false, fmt.Errorf("fetch receipts: %w", err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNoContent:
		return false, nil
	case http.StatusGone:
		return next.Count > 0, p.recordMissingReceipts(ctx, t, next.First)
	default:
		return false, fmt.Errorf("fetch receipts: %s", resp.Status)
	}
	var root string
	if _, err = fmt.Sscan(resp.Header.Get(control.HeaderBundle), &next.Seq, &next.Until, &root); err == nil {
		next.Root, err = hex.DecodeString(root)
	}
	if err != nil {
		return false, fmt.Errorf("parse the worker's bundle header: %w", err)
	}
	if next.File, next.Size, err = p.Files.Put(string(t.ID), int64(next.Count)*receipt.MaxReceipt, resp.Body); err != nil {
		return false, err
	}
	next.RegisteredAt = time.Now().UnixMilli()
	_, err = p.Cluster.Propose(ctx, &next)
	return err == nil, err
}

// recordMissingReceipts records in the cluster state that the tenant's receipts from index first on are lost:
// they are neither in its journal nor in an archive file, for example after an older state was restored. It
// stores the roots of the complete subtrees of the tenant's Merkle tree, which are enough to prove later
// receipts.
func (p *Prover) recordMissingReceipts(ctx context.Context, t *state.Tenant, first uint64) error {
	for _, missing := range state.MissingReceiptRanges(t.ID, first, t.TreeSize, t.Frontier) {
		missing.Seq = t.AppliedSeq
		if _, err := p.Cluster.Propose(ctx, &missing); err != nil {
			return err
		}
	}
	return nil
}
