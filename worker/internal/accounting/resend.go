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

// errMayHaveExecuted is the error for a request that the gateway resends although the provider may have
// received it the first time.
var errMayHaveExecuted = bulkhead.CodeUpstreamOutcomeUnknown.Err()

// ErrRunning is the error for a request that the gateway resends while the original is still running.
// IsSettled is true for it, because the original request writes the receipt.
var ErrRunning error = &alreadySettledError{errMayHaveExecuted}

// ErrNotExecuted is the error for a request whose connection between gateway and worker broke, and that the gateway
// cannot send again. The request never reached a provider.
var ErrNotExecuted = &bulkhead.Error{
	Kind: bulkhead.Unavailable, Code: bulkhead.CodeWorkerUnavailable, RetryAfter: time.Second,
	Message: "The tenant's worker was restarted. The request was not executed; send it again.",
}

// recentRequests indexes the requests that have recent journal records. It is needed only after a
// connection between the gateway and the worker has failed, so the first CheckResend builds it.
type recentRequests struct {
	mu                         sync.Mutex
	epochFirstSeq              uint64 // sequence number of the first record that this worker process wrote
	onlyServingNodeSinceMillis int64  // since when no other node has served the tenant, in Unix milliseconds
	cursor                     *journal.Cursor
	indexedSeq                 uint64                      // sequence number of the last record that mayHaveReachedProviderByID includes
	mayHaveReachedProviderByID map[bulkhead.RequestID]bool // true if the request may have been sent to a provider
}

// maxRecordsSearchedForResentRequest is the number of journal records that CheckResend searches for a request. They are
// counted back from this worker process's first record or, if it has written many, from the newest record. That
// covers every request that still awaits a response: it has a recent record, or Begin has recorded an unknown outcome
// for it.
const maxRecordsSearchedForResentRequest = 20_000

// maxClockSkew is the largest assumed difference between the clocks of two nodes.
const maxClockSkew = time.Minute

func (recent *recentRequests) begin(first uint64, since int64) {
	recent.epochFirstSeq, recent.onlyServingNodeSinceMillis = first, since
}

// CheckResend decides whether a request that the gateway has resent may run. It returns nil if the journal
// has no record of the request, which proves that it was never sent to a provider. Otherwise it returns
// the error for the client, for which IsSettled is true.
//
// If another node may have served the request, a missing record proves that only if intents had to be
// replicated. intentsReplicated must tell whether that has been so ever since the request arrived.
func (a *Accountant) CheckResend(id bulkhead.RequestID, intentsReplicated bool) error {
	recent := &a.recentRequests
	recent.mu.Lock()
	defer recent.mu.Unlock()

	maybeOnOtherNode := recent.onlyServingNodeSinceMillis > 0 &&
		id.Time().Before(time.UnixMilli(recent.onlyServingNodeSinceMillis).Add(maxClockSkew))
	if maybeOnOtherNode && !intentsReplicated {
		return &alreadySettledError{errMayHaveExecuted.WithCause(errors.New("the tenant has moved, and its intents were not replicated"))}
	}
	if err := recent.indexNewJournalRecords(a); err != nil {
		a.cfg.Log.Error("search the journal for a resent request", zap.String("request_id", string(id)), zap.Error(err))
		return &alreadySettledError{errMayHaveExecuted.WithCause(err)}
	}

	sent, found := recent.mayHaveReachedProviderByID[id]
	switch {
	case sent:
		return &alreadySettledError{errMayHaveExecuted}
	case found:
		return &alreadySettledError{ErrNotExecuted}
	}
	return nil
}

// ReplicatesIntents reports whether requests with the given scope are sent to a provider only after the journal
// record that announces them has been replicated to other nodes. That is the case for tenants in the dedicated
// tier, and if a request, token or cost limit applies.
func (a *Accountant) ReplicatesIntents(scope limits.Scope) bool {
	return a.isDedicatedTier.Load() || a.limiter.HasUsageLimit(scope)
}

// indexNewJournalRecords indexes the records since the last call. If there are too many, it starts over with the newest
// ones. The caller must hold recent.mu.
func (recent *recentRequests) indexNewJournalRecords(a *Accountant) error {
	head := a.LastSeq()
	if recent.cursor == nil || head > recent.indexedSeq+maxRecordsSearchedForResentRequest {
		if recent.cursor != nil {
			recent.cursor.Close()
		}
		from := recent.epochFirstSeq
		if head > recent.epochFirstSeq+maxRecordsSearchedForResentRequest {
			from = head
		}
		recent.cursor = a.journal.Cursor(max(from, maxRecordsSearchedForResentRequest+1) - maxRecordsSearchedForResentRequest)
		recent.mayHaveReachedProviderByID = map[bulkhead.RequestID]bool{}
	}

	recent.indexedSeq = head
	err := recent.cursor.Read(func(r journal.Record) error {
		if id, ok := requestIDOf(r); ok {
			recent.mayHaveReachedProviderByID[id] = recent.mayHaveReachedProviderByID[id] || r.Kind != journal.KindRefuse
		}
		return nil
	})
	if err != nil {
		recent.cursor.Close()
		recent.cursor = nil
	}
	return err
}

func (recent *recentRequests) close() {
	recent.mu.Lock()
	defer recent.mu.Unlock()
	if recent.cursor != nil {
		recent.cursor.Close()
		recent.cursor = nil
	}
}

var requestIDPrefix = []byte(`,"request_id":"`)

// requestIDOf extracts the request ID from the journal record of an upstream attempt or receipt without parsing it.
// That is safe because only numbers and the tenant's name precede the ID.
func requestIDOf(r journal.Record) (bulkhead.RequestID, bool) {
	if r.Kind != journal.KindIntent && !r.Kind.IsReceipt() {
		return "", false
	}
	_, rest, ok := bytes.Cut(r.Data, requestIDPrefix)
	id, _, whole := bytes.Cut(rest, []byte(`"`))
	return bulkhead.RequestID(id), ok && whole
}
