package journal

import (
	"encoding/binary"
	"errors"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// Kind is the type of a record. The zero value is invalid on purpose.
type Kind byte

// The record kinds. The values are stored on disk.
const (
	// KindEpoch marks the start of an epoch, which is the period in which one worker process writes the journal.
	// Only Journal.Begin writes it.
	KindEpoch Kind = 'E'
	// KindRetention announces the deletion of old segments. Only Journal.Retain writes it.
	KindRetention Kind = 'R'
	// kindDetails holds the diagnostic details that belong to the next record. Readers never see this kind; they
	// get its data as Record.Details.
	kindDetails Kind = 'D'

	// KindIntent announces an upstream attempt before it is sent. It also reserves disk space for the attempt's
	// receipt.
	KindIntent Kind = 'I'
	// KindExtend raises the tokens and cost reserved for a running upstream attempt. It reserves no disk space for
	// another receipt.
	KindExtend Kind = 'X'
	// KindSettle holds the receipt of an upstream attempt that a KindIntent record announced and whose outcome is
	// known.
	KindSettle Kind = 'S'
	// KindUnknown holds the receipt of an attempt whose outcome is unknown.
	KindUnknown Kind = 'U'
	// KindRefuse holds the receipt of a request that ended while no upstream attempt was running, for example
	// because it was refused.
	KindRefuse Kind = 'F'
	// KindSliceUsage holds a receipt for the time during which the tenant held a GPU or CPU slice.
	KindSliceUsage Kind = 'G'

	// KindCheckpoint identifies a checkpoint of the limit counters. Recovery reads it first.
	KindCheckpoint Kind = 'C'
	// KindCheckpointPart holds a part of a checkpoint file, so that replicas have the file too.
	KindCheckpointPart Kind = 'K'
	// KindEpochHistory lists, for each earlier worker process (epoch), the last of its records whose usage has
	// been counted.
	KindEpochHistory Kind = 'H'
	// KindSliceProgress holds the last charged interval in a sequence of GPU slice usage intervals, so that no
	// interval is charged twice.
	KindSliceProgress Kind = 'L'
	// KindIdempotency holds the state of one or more idempotency keys.
	KindIdempotency Kind = 'Y'
	// KindStoredResponse holds a part of a response that is stored for idempotent replay.
	KindStoredResponse Kind = 'A'
	// KindPrompt holds the logged text of a request.
	KindPrompt Kind = 'P'
	// KindResponse holds the logged text of a response.
	KindResponse Kind = 'O'
	// KindScore holds a feedback score for a finished request.
	KindScore Kind = 'V'
	// KindPadding fills up a segment so that it can be deleted. Its data has no meaning.
	KindPadding Kind = 'Z'
)

// IsReceipt reports whether records of kind k hold a canonical receipt.
func (k Kind) IsReceipt() bool {
	return k == KindSettle || k == KindRefuse || k == KindUnknown || k == KindSliceUsage
}

// isAttemptOrReceipt reports whether records of kind k announce an upstream attempt or hold a receipt. The data of
// such records is limited to MaxRequestData bytes.
func (k Kind) isAttemptOrReceipt() bool { return k == KindIntent || k == KindExtend || k.IsReceipt() }

// allowsLargeData reports whether records of kind k hold up to MaxData bytes of the caller's data.
func (k Kind) allowsLargeData() bool {
	switch k {
	case KindCheckpoint, KindCheckpointPart, KindEpochHistory, KindSliceProgress, KindIdempotency,
		KindStoredResponse, KindPrompt, KindResponse, KindScore, KindPadding:
		return true
	}
	return false
}

// isInternal reports whether only the journal itself may write records of kind k.
func (k Kind) isInternal() bool { return k == KindEpoch || k == KindRetention || k == kindDetails }

func (k Kind) valid() bool { return k.isAttemptOrReceipt() || k.allowsLargeData() || k.isInternal() }

// Size limits of a record, in bytes.
const (
	MaxRequestData = 5472     // data of a record for an upstream attempt or a receipt; any valid receipt fits
	MaxData        = 96 << 10 // data of any other kind of record
	MaxDetails     = 2048     // details passed to Journal.AppendWithDetails
)

// maxData returns the maximum size of the data of a record of kind k.
func (k Kind) maxData() int {
	if k.isAttemptOrReceipt() {
		return MaxRequestData
	}
	return MaxData
}

// Record is a journal record as passed to the callback of a read method.
type Record struct {
	Seq   uint64
	Kind  Kind
	Epoch bulkhead.Epoch
	Data  []byte // valid until the callback returns

	Details []byte // see Journal.AppendWithDetails; valid until the callback returns
}

// recordHeaderSize is the size of a record's kind and length fields, in bytes.
const recordHeaderSize = 1 + 4

// maxReceiptWriteBytes is the size in bytes of a disk write (a group) that holds only the longest possible receipt
// with its details.
const maxReceiptWriteBytes = segment.GroupHeaderSize + 2*recordHeaderSize + MaxDetails + MaxRequestData + sealOverhead

// reservedBytesPerReceipt is the disk space, in bytes, that every running upstream attempt reserves so that its
// receipt can always be written.
const reservedBytesPerReceipt = int64(maxReceiptWriteBytes+segment.SectorPayloadSize-1) / segment.SectorPayloadSize * segment.SectorSize

// diskBytesReservedForInternalRecords is the disk space reserved for records that no request causes, in bytes: the
// start of a new worker process, the deletion of old segments, and a few receipts for requests that a crash
// interrupted.
const diskBytesReservedForInternalRecords = 4 * reservedBytesPerReceipt

var errMalformedRecord = errors.New("malformed record")

// parseRecord decodes the first record of b, the decrypted content of a group, and returns the rest of
// b. It does not set Seq and Epoch. A record has this layout:
//
//	+------+------------+---------+
//	| kind | length (4) | data    |
//	+------+------------+---------+
func parseRecord(b []byte) (r Record, rest []byte, err error) {
	if len(b) < recordHeaderSize || !Kind(b[0]).valid() {
		return Record{}, nil, errMalformedRecord
	}
	size := uint64(binary.BigEndian.Uint32(b[1:]))
	data := b[recordHeaderSize:]
	if size > uint64(len(data)) || size > MaxData {
		return Record{}, nil, errMalformedRecord
	}
	return Record{Kind: Kind(b[0]), Data: data[:size:size]}, data[size:], nil
}

// appendDetails appends a kindDetails record to dst.
func appendDetails(dst, details []byte) []byte {
	dst = append(dst, byte(kindDetails))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(details)))
	return append(dst, details...)
}
