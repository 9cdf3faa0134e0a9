package accounting

import (
	"fmt"
	"slices"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	// queuedReceiptsToTriggerSend is the number of queued receipts at which a batch is sent without waiting for the
	// next interval.
	queuedReceiptsToTriggerSend = 512
	// maxBatchPayload limits the size of a batch's receipts, in bytes. It leaves space within
	// receipt.MaxBatch for the headers of the batch and of the Raft command that carries it.
	maxBatchPayload = receipt.MaxBatch - receipt.BatchOverhead - 16<<10
)

// outbox queues receipts for the cluster's usage ledger in journal order and packs them into batches. A batch covers
// only replicated records, because the ledger must never count a record that a failover could still lose.
type outbox struct {
	tenant   bulkhead.TenantID
	batchDue chan struct{} // receives a value when a batch should be sent immediately

	mu           sync.Mutex
	epoch        bulkhead.Epoch
	pending      []queuedReceipt // receipts that are not in a batch yet, in journal order
	sentSeq      uint64          // sequence number of the last journal record covered by a batch
	committedSeq uint64          // sequence number of the last journal record that the ledger has committed
	// Receipts up to this sequence number are sent at once, not with the next periodic batch.
	sendImmediatelyUpToSeq uint64
	receiptTree            receipt.Frontier // state of the Merkle tree over all receipts, including the newest batch
}

// queuedReceipt is a canonical receipt and the number of its journal record.
type queuedReceipt struct {
	seq uint64
	raw []byte
}

func newOutbox(tenant bulkhead.TenantID) *outbox {
	return &outbox{tenant: tenant, batchDue: make(chan struct{}, 1)}
}

// begin initializes the outbox for a new epoch with what the usage ledger already has: applied is the sequence
// number of the last committed journal record, and frontier is the encoded Merkle tree of the receipts up to it.
func (o *outbox) begin(epoch bulkhead.Epoch, applied uint64, frontier []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.receiptTree.UnmarshalBinary(frontier); err != nil {
		return fmt.Errorf("read receipt tree: %w", err)
	}
	o.epoch = epoch
	o.sentSeq, o.committedSeq = applied, applied
	return nil
}

// add queues a copy of the encoded receipt raw, whose journal sequence number is seq, unless it has already been sent
// in a batch. Calls must be in journal order.
func (o *outbox) add(seq uint64, raw []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if seq <= o.sentSeq {
		return
	}
	o.pending = append(o.pending, queuedReceipt{seq, slices.Clone(raw)})
	o.signalIfDue()
}

// flush makes all queued receipts due immediately, instead of at the next periodic batch. It returns the sequence
// number of the last receipt that is queued or sent.
func (o *outbox) flush() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if n := len(o.pending); n > 0 {
		o.sendImmediatelyUpToSeq = o.pending[n-1].seq
	}
	o.signalIfDue()
	return max(o.sendImmediatelyUpToSeq, o.sentSeq)
}

// signalIfDue notifies o.batchDue if a batch is due and none is in flight. The caller must hold o.mu.
func (o *outbox) signalIfDue() {
	if (len(o.pending) >= queuedReceiptsToTriggerSend || o.sendImmediatelyUpToSeq > o.sentSeq) && o.sentSeq == o.committedSeq {
		select {
		case o.batchDue <- struct{}{}:
		default:
		}
	}
}

// newestQueuedSeq returns the journal sequence number of the newest queued receipt. ok is false if there is none.
func (o *outbox) newestQueuedSeq() (newest uint64, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.pending) == 0 {
		return 0, false
	}
	return o.pending[len(o.pending)-1].seq, true
}

// nextBatch removes queued receipts up to the journal record upTo and returns them as a batch encoded by
// sign. It returns nil if there are none or, unless pipelined is set, if a batch is still in flight.
func (o *outbox) nextBatch(sign func(*receipt.Batch) ([]byte, error), upTo uint64, pipelined bool) ([]byte, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sentSeq != o.committedSeq && !pipelined {
		return nil, nil
	}

	batch := receipt.Batch{Tenant: o.tenant, Epoch: o.epoch, From: o.sentSeq + 1}
	tree := o.receiptTree.Clone()
	size := 0
	for _, queued := range o.pending {
		size += 4 + len(queued.raw)
		if queued.seq > upTo || size > maxBatchPayload || len(batch.Leaves) == receipt.MaxReceipts {
			break
		}
		batch.Leaves = append(batch.Leaves, queued.raw)
		batch.To = queued.seq
		tree.Append(receipt.LeafHash(queued.raw))
	}
	if len(batch.Leaves) == 0 {
		return nil, nil
	}

	batch.TreeSize, batch.Root = tree.Size(), tree.Root()
	raw, err := sign(&batch)
	if err != nil {
		return nil, fmt.Errorf("sign records %d..%d: %w", batch.From, batch.To, err)
	}
	o.pending = append([]queuedReceipt(nil), o.pending[len(batch.Leaves):]...) // release the sent receipts
	o.sentSeq = batch.To
	o.receiptTree = tree
	return raw, nil
}

// acknowledge records that the ledger has committed all records up to seq. It fails if seq is below an
// earlier acknowledgment or beyond the last batch.
func (o *outbox) acknowledge(seq uint64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if seq < o.committedSeq || seq > o.sentSeq {
		return fmt.Errorf("acknowledged record %d, but %d..%d were sent", seq, o.committedSeq+1, o.sentSeq)
	}
	o.committedSeq = seq
	o.signalIfDue()
	return nil
}
