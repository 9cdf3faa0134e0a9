package accounting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// ClaimIdempotencyKey claims key for a request and returns the record for Attempt.Idempotency. If
// an earlier request holds the key, it returns that request's response instead, or a
// *bulkhead.Error if there is no response to replay.
//
// # Crashes
//
// The journal holds the idempotency record, the intent, the response and the receipt in this
// order, and each is durable only if all before it are. Nothing is sent to a provider before a
// quorum of replicas has the intent, and the client's response is not completed before a quorum
// has the receipt. After a crash, a retry on any node therefore has one of these results:
//
//   - Crash before the intent: the key is free. Nothing was sent, and the retry is executed.
//   - Crash between intent and receipt: idempotency.ErrKeyConsumed. The provider may have charged,
//     and the client has no complete response.
//   - Crash after the receipt: the response is replayed, whether or not the client received it.
func (a *Accountant) ClaimIdempotencyKey(
	ctx context.Context, key idempotency.Key, request bulkhead.RequestID,
) (*idempotency.Record, *idempotency.Response, error) {
	record, claimed, err := a.idempotencyKeys.Claim(key, request, time.Now())
	if claimed || err != nil {
		return record, nil, err
	}

	response, err := a.readStoredResponse(ctx, record)
	if err != nil {
		return nil, nil, ErrJournalUnavailable.WithCause(a.signalIfJournalFailed(err))
	}
	if response == nil {
		return nil, nil, idempotency.ErrKeyConsumed
	}
	return nil, response, nil
}

// readStoredResponse reads the response of an ended request from the journal. It returns nil if
// the response was not stored or has been dropped.
func (a *Accountant) readStoredResponse(ctx context.Context, record *idempotency.Record) (*idempotency.Response, error) {
	if record.FirstSeq == 0 || record.FirstSeq < a.journal.Oldest() {
		return nil, nil
	}
	if err := a.journal.Sync(ctx); err != nil { // only durable records can be read
		return nil, fmt.Errorf("sync journal: %w", err)
	}

	var data []byte
	err := a.journal.Replay(record.FirstSeq, func(r journal.Record) error {
		chunk, ok := idempotency.ParseChunk(r)
		if !ok || chunk.Key != record.Key.ID {
			return nil
		}
		data = append(data, chunk.Data...)
		if chunk.Remaining == 0 {
			return errStopReplay
		}
		return nil
	})
	if !errors.Is(err, errStopReplay) {
		return nil, err
	}
	return record.DecodeResponse(data), nil
}

// storeResponse writes a response to the journal, ahead of its receipt. If there is no room, the
// request is charged anyway, and a retry gets idempotency.ErrKeyConsumed.
func (a *Accountant) storeResponse(record *idempotency.Record, response *idempotency.Response) {
	data := response.Encode()
	if len(response.Body) > idempotency.MaxResponseBytes || !a.idempotencyKeys.HasRoom(len(data), a.journal.Quota()/4) {
		return
	}

	unwritten := len(data)
	for part := range slices.Chunk(data, maxJournalDataChunkBytes) {
		chunk := idempotency.Chunk{Key: record.Key.ID, Remaining: unwritten - len(part), Data: part}
		_, err := a.journal.Append(journal.KindStoredResponse, journal.Written, func(dst []byte, seq uint64) []byte {
			a.idempotencyKeys.AddChunk(seq, chunk)
			return chunk.Append(dst)
		})
		if err != nil {
			// The index of idempotency keys may already count the part of the response that could not be written, so
			// mark its bytes as missing again.
			a.idempotencyKeys.AddChunk(0, idempotency.Chunk{Key: record.Key.ID, Remaining: unwritten})
			a.cfg.Log.Warn("failed to store a response for idempotent replay",
				zap.String("request_id", string(record.RequestID())), zap.Error(a.signalIfJournalFailed(err)))
			return
		}
		unwritten = chunk.Remaining
	}
}

// writeIdempotencyRecords appends the current state of the given idempotency keys to the journal.
func (a *Accountant) writeIdempotencyRecords(records ...*idempotency.Record) error {
	for batch := range slices.Chunk(records, maxJournalDataChunkBytes/idempotency.RecordSize) {
		_, err := a.journal.Append(journal.KindIdempotency, journal.Written, func(dst []byte, _ uint64) []byte {
			return a.idempotencyKeys.AppendRecords(dst, batch)
		})
		if err != nil {
			return fmt.Errorf("write idempotency records: %w", a.signalIfJournalFailed(err))
		}
	}
	return nil
}

// RecordReplay writes the receipt of a retried request that is answered with the stored response of an earlier
// request with the same idempotency key. When it returns, the receipts of both requests are as durable as after
// Settle. The error wraps ErrJournalUnavailable or ErrReplicationTimeout; IsSettled tells whether the receipt exists.
func (a *Accountant) RecordReplay(ctx context.Context, final receipt.Receipt, details receipt.Details) error {
	final.Final, final.Outcome = true, bulkhead.Served
	pending, err := a.appendReceipt(journal.KindRefuse, journal.Replicated, &final, details.Encode())
	if err != nil {
		return ErrJournalUnavailable.WithCause(err)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), durabilityTimeout)
	defer cancel()
	if err := a.waitDurable(ctx, pending); err != nil {
		return &alreadySettledError{ClientError(err)}
	}
	return nil
}
