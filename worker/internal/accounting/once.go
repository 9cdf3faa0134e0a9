package accounting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// MaxStoredResponse is the size in bytes of the largest answer that is kept for a client's retry.
const MaxStoredResponse = 1 << 20

// StoredResponse is a response as the client got it.
type StoredResponse struct {
	Request bulkhead.RequestID // that was charged for it; set by Claim
	Type    string             // Content-Type, at most 255 bytes
	Body    []byte
}

// The answers to a request whose idempotency key has been used.
var (
	errKeyReused = bulkhead.NewError(bulkhead.CodeIdempotencyKeyReused,
		"The Idempotency-Key was used for another request. Use a new key for each.")
	errKeySpent = bulkhead.NewError(bulkhead.CodeIdempotencyKeyConsumed,
		"The request with this Idempotency-Key was sent to a provider, which may have charged for it, and there is no whole answer to repeat. To send it once more, use a new key.")
)

// ClaimIdempotencyKey makes a request the one that is carried out for its idempotency key. The claim
// goes into Line.Idempotency. If the key has been used, Claim returns the answer to repeat, or a
// *bulkhead.Error: of kind Conflict if there is none.
//
// A key is free again when its request has ended without a charge, and 24 hours after
// any other end. Of more than maxClaims ended requests the oldest lose their keys before.
//
// # Crashes
//
// The journal holds, in this order: the claim, the intent, the answer, the receipt. Each
// is durable only if all before it are. Nothing is sent to a provider before the intent
// is in a quorum of copies, and the client gets nothing that completes its answer before
// the receipt is. So a retry finds, on this node or another, after a crash
//
//   - before the intent: no key in use. Nothing was sent, and the retry is carried out;
//   - between intent and receipt, wherever the answer ends: CodeIdempotencyKeySpent. The
//     provider may have charged, and the client has no complete answer;
//   - after the receipt, whether or not the client got the answer: the answer.
func (b *Accountant) ClaimIdempotencyKey(ctx context.Context, id IdempotencyKey, request bulkhead.RequestID) (*IdempotencyRecord, *StoredResponse, error) {
	mine, c := b.claims.take(id, request, time.Now())
	switch {
	case mine != nil:
		return mine, nil, nil
	case c.Body != id.Body:
		return nil, nil, errKeyReused
	case !c.Ended:
		busy := bulkhead.NewError(bulkhead.CodeIdempotencyKeyInUse, "The first request with this Idempotency-Key is still running. Ask again for its answer.")
		busy.RetryAfter = min(max(time.Since(time.UnixMilli(c.At)), time.Second), time.Minute) // as long as it has been running
		return nil, nil, busy
	}
	a, err := b.answer(ctx, &c)
	if err != nil {
		return nil, nil, ErrJournalUnavailable.WithCause(b.check(err))
	}
	if a == nil {
		return nil, nil, errKeySpent
	}
	return nil, a, nil
}

// answer reads the answer to a request that has ended. It returns nil if the journal does
// not have it.
func (b *Accountant) answer(ctx context.Context, c *IdempotencyRecord) (*StoredResponse, error) {
	if c.First == 0 || c.First < b.journal.Oldest() {
		return nil, nil
	}
	if err := b.journal.Sync(ctx); err != nil { // only durable records can be read
		return nil, fmt.Errorf("sync journal: %w", err)
	}
	var data []byte
	err := b.journal.Replay(c.First, func(r journal.Record) error {
		if key, missing, part, ok := parsePart(r); ok && key == c.Key {
			if data = append(data, part...); missing == 0 {
				return errEnough
			}
		}
		return nil
	})
	if !errors.Is(err, errEnough) {
		return nil, err
	}
	head := 1 + int(data[0])
	return &StoredResponse{Request: c.request(), Type: string(data[1:head]), Body: data[head:]}, nil
}

// keep writes the answer to a request before its receipt. Without space for it, the
// request is charged all the same, and its retry gets errKeySpent.
func (b *Accountant) keep(c *IdempotencyRecord, a *StoredResponse) {
	data := slices.Concat([]byte{byte(len(a.Type))}, []byte(a.Type), a.Body)
	if len(a.Body) > MaxStoredResponse || !b.claims.hasRoom(len(data), b.journal.Quota()/4) {
		return
	}
	missing, err := b.store(c.Key, data, func(seq uint64, size, missing int) { b.claims.part(c.Key, seq, size, missing) })
	if err != nil {
		b.claims.part(c.Key, 0, 0, missing)
		b.cfg.Log.Warn("answer not kept for a retry", zap.String("request_id", string(c.request())), zap.Error(b.check(err)))
	}
}

// store writes data to the journal in parts under a key, and calls wrote for each with its record, its
// size and how many bytes follow. missing bytes were not written.
func (b *Accountant) store(key [16]byte, data []byte, wrote func(seq uint64, size, missing int)) (missing int, err error) {
	missing = len(data)
	for part := range slices.Chunk(data, partSize) {
		after := missing - len(part)
		_, err := b.journal.Append(journal.KindStoredResponse, journal.Written, func(dst []byte, seq uint64) []byte {
			wrote(seq, len(part), after)
			return appendPart(dst, key, after, part)
		})
		if err != nil {
			return missing, err
		}
		missing = after
	}
	return 0, nil
}

// noteClaims writes claims to the journal, as they are now.
func (b *Accountant) noteClaims(list ...*IdempotencyRecord) error {
	for some := range slices.Chunk(list, partSize/claimSize) {
		_, err := b.journal.Append(journal.KindIdempotency, journal.Written, func(dst []byte, _ uint64) []byte { return b.claims.append(dst, some) })
		if err != nil {
			return fmt.Errorf("note idempotency keys: %w", b.check(err))
		}
	}
	return nil
}

// RecordReplay books a request that gets the answer to an earlier one, with details d. When it
// returns, both receipts are as durable as those of Settle. The error wraps ErrJournalUnavailable
// or ErrReplicationTimeout; IsSettled tells whether the request has its receipt.
func (b *Accountant) RecordReplay(ctx context.Context, line receipt.Receipt, d receipt.Details) error {
	line.Final, line.Outcome = true, bulkhead.Served
	p, err := b.append(journal.KindRefuse, journal.Replicated, &line, d.Encode())
	if err != nil {
		return ErrJournalUnavailable.WithCause(err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	if err := b.wait(ctx, p); err != nil {
		return &settledError{ClientError(err)}
	}
	return nil
}
