package accounting

import (
	"bytes"
	"errors"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"

	"go.uber.org/zap"
)

// errCarriedOut is the answer to a request that the gateway sends again although the
// provider may have got it the first time.
var errCarriedOut = bulkhead.NewError(bulkhead.CodeUpstreamOutcomeUnknown, "The connection was lost while the request was running; it may have been carried out.")

// ErrRunning is the answer to a request that the gateway sends again while it still runs.
// IsSettled is true for it, because the running one gets the receipt.
var ErrRunning error = &settledError{errCarriedOut}

// ErrNotExecuted is the answer to a request that the gateway has lost, and cannot send
// again, although nothing of it was sent to a provider.
var ErrNotExecuted = &bulkhead.Error{
	Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerUnavailable, RetryAfter: time.Second,
	Message: "The tenant's worker was restarted. The request was not carried out; send it again.",
}

// known holds the requests that have recent records in the journal. It is read only
// after a connection between gateway and worker broke, so it stays empty until the first
// call of Retry. Its methods may be called concurrently.
type known struct {
	mu     sync.Mutex
	first  uint64 // record that began the present epoch
	since  int64  // see Epoch.ExclusiveSince
	cursor *journal.Cursor
	read   uint64                      // last record in requests
	ids    map[bulkhead.RequestID]bool // true = something may have been sent to a provider
}

// lookBack is how many records before the present epoch, or before the newest record if
// the epoch is long, are searched for a request. A request without an answer has a
// record among them: its intent or receipt is recent, or Begin has booked it as unknown.
const lookBack = 20_000

// clockSkew is the largest accepted difference between the clocks of two nodes.
const clockSkew = time.Minute

func (k *known) begin(first uint64, since int64) { k.first, k.since = first, since }

// CheckResend returns nil if the request id, which the gateway sends again, has no record: then
// nothing of it was sent to a provider, and it may run. Otherwise it returns the answer to
// the client, for which IsSettled is true.
//
// After another node has served the tenant, a missing record proves nothing unless
// intents wait for the copies. So copied must say whether they did so, for this request,
// from its arrival on.
func (b *Accountant) CheckResend(id bulkhead.RequestID, copied bool) error {
	k := &b.known
	k.mu.Lock()
	defer k.mu.Unlock()
	if moved := k.since > 0 && id.Time().Before(time.UnixMilli(k.since).Add(clockSkew)); moved && !copied {
		return &settledError{errCarriedOut.WithCause(errors.New("the tenant has moved, and intents had no copies"))}
	}
	if err := k.follow(b); err != nil {
		b.cfg.Log.Error("look for the records of a request", zap.String("request_id", string(id)), zap.Error(err))
		return &settledError{errCarriedOut.WithCause(err)}
	}
	sent, found := k.ids[id]
	switch {
	case sent:
		return &settledError{errCarriedOut}
	case found:
		return &settledError{ErrNotExecuted}
	}
	return nil
}

// ReplicatesIntents reports whether the intents of a request of the project, environment, service
// account and key wait for the copies of the journal.
func (b *Accountant) ReplicatesIntents(rs limits.Scope) bool {
	return b.dedicated.Load() || b.limits.HasUsageLimit(rs)
}

// follow adds the records since the last call to ids. If there are too many, it starts
// again with the latest ones.
func (k *known) follow(b *Accountant) error {
	head := b.LastSeq()
	if k.cursor == nil || head > k.read+lookBack {
		if k.cursor != nil {
			k.cursor.Close()
		}
		from := k.first
		if head > k.first+lookBack {
			from = head
		}
		k.cursor, k.ids = b.journal.Cursor(max(from, lookBack+1)-lookBack), map[bulkhead.RequestID]bool{}
	}
	k.read = head
	err := k.cursor.Read(func(r journal.Record) error {
		if id, ok := requestOf(r); ok {
			k.ids[id] = k.ids[id] || r.Kind != journal.KindRefuse
		}
		return nil
	})
	if err != nil {
		k.cursor.Close()
		k.cursor = nil
	}
	return err
}

func (k *known) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cursor != nil {
		k.cursor.Close()
		k.cursor = nil
	}
}

var requestMember = []byte(`,"request_id":"`)

// requestOf returns the request that a record is about. In a receipt, only numbers and
// the tenant's name come before the request's id.
func requestOf(r journal.Record) (bulkhead.RequestID, bool) {
	if r.Kind != journal.KindIntent && !r.Kind.IsReceipt() {
		return "", false
	}
	_, rest, ok := bytes.Cut(r.Data, requestMember)
	id, _, whole := bytes.Cut(rest, []byte(`"`))
	return bulkhead.RequestID(id), ok && whole
}
