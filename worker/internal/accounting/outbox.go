package accounting

import (
	"fmt"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	// batchDue is the number of waiting receipts that are sent at once, without waiting
	// for the interval.
	batchDue = 512
	// batchRoom bounds the receipts of a batch in bytes. It leaves space for the
	// headers of the batch and of the command that carries it, below receipt.MaxBatch.
	batchRoom = receipt.MaxBatch - receipt.BatchOverhead - 16<<10
)

// outbox queues receipts for the ledger in the order of the journal, and packs them
// into batches. A batch covers only records that the journal cannot lose any more: the
// ledger must never know more than the journal.
type outbox struct {
	tenant bulkhead.TenantID
	due    chan struct{} // receives a value when a batch should be sent at once

	mu       sync.Mutex
	epoch    bulkhead.Epoch
	pending  []line           // receipts that are in no batch yet, ascending
	sent     uint64           // last journal record that a batch covers
	booked   uint64           // last journal record that the ledger has booked
	urgent   uint64           // last journal record that must not wait for the interval
	frontier receipt.Frontier // of the receipt tree after the newest batch
}

type line struct {
	seq uint64
	raw []byte
}

func newOutbox(tenant bulkhead.TenantID) *outbox {
	return &outbox{tenant: tenant, due: make(chan struct{}, 1)}
}

// begin sets the epoch and what the ledger has booked: all records up to applied, and
// the receipt tree whose frontier is given.
func (o *outbox) begin(epoch bulkhead.Epoch, applied uint64, frontier []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.frontier.UnmarshalBinary(frontier); err != nil {
		return fmt.Errorf("read receipt tree: %w", err)
	}
	o.epoch, o.sent, o.booked = epoch, applied, applied
	return nil
}

// add queues the receipt of the journal record seq, unless a batch covers seq already.
// Calls must come in ascending order. raw is copied.
func (o *outbox) add(seq uint64, raw []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if seq <= o.sent {
		return
	}
	o.pending = append(o.pending, line{seq, append([]byte(nil), raw...)})
	o.signal()
}

// flush makes all queued receipts due, and returns the last journal record that is queued or sent.
func (o *outbox) flush() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if n := len(o.pending); n > 0 {
		o.urgent = o.pending[n-1].seq
	}
	o.signal()
	return max(o.urgent, o.sent)
}

// signal sends to due if a batch should and can be sent. The caller holds mu.
func (o *outbox) signal() {
	if (len(o.pending) >= batchDue || o.urgent > o.sent) && o.sent == o.booked {
		select {
		case o.due <- struct{}{}:
		default:
		}
	}
}

// waiting returns the newest journal record whose receipt is queued. ok is false if the
// queue is empty.
func (o *outbox) waiting() (newest uint64, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.pending) == 0 {
		return 0, false
	}
	return o.pending[len(o.pending)-1].seq, true
}

// next returns a batch of queued receipts up to the record synced, encoded by seal. It
// returns nil if there are none. Unless pipelined is set, it also returns nil until the
// ledger has booked the batch before.
func (o *outbox) next(seal func(*receipt.Batch) ([]byte, error), synced uint64, pipelined bool) ([]byte, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sent != o.booked && !pipelined {
		return nil, nil
	}
	b := receipt.Batch{Tenant: o.tenant, Epoch: o.epoch, From: o.sent + 1}
	size, n := 0, 0
	tree := o.frontier.Clone()
	for n < len(o.pending) && n < receipt.MaxReceipts && o.pending[n].seq <= synced {
		l := o.pending[n]
		if size += 4 + len(l.raw); size > batchRoom {
			break
		}
		b.Leaves = append(b.Leaves, l.raw)
		tree.Append(receipt.LeafHash(l.raw))
		n++
	}
	if n == 0 {
		return nil, nil
	}
	b.To = o.pending[n-1].seq
	b.TreeSize, b.Root = tree.Size(), tree.Root()
	raw, err := seal(&b)
	if err != nil {
		return nil, fmt.Errorf("seal records %d..%d: %w", b.From, b.To, err)
	}
	o.pending, o.sent, o.frontier = append([]line(nil), o.pending[n:]...), b.To, tree
	return raw, nil
}

// acknowledge notes that the ledger has booked all records up to seq. It fails if no
// batch covers seq.
func (o *outbox) acknowledge(seq uint64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if seq < o.booked || seq > o.sent {
		return fmt.Errorf("acknowledged record %d, but %d..%d were sent", seq, o.booked+1, o.sent)
	}
	o.booked = seq
	o.signal()
	return nil
}
