package journal

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// Kind is the type of a record. The zero value is invalid on purpose.
type Kind byte

// The kinds of records.
const (
	KindEpoch      Kind = 'E' // a worker began an epoch; see Journal.Begin
	KindIntent     Kind = 'I' // an attempt is about to be made; reserves disk space for its settlement
	KindExtend     Kind = 'X' // the reservation of an open intent has grown; needs no settlement of its own
	KindSettle     Kind = 'S' // the receipt of an attempt that had an intent, however it ended
	KindRefuse     Kind = 'F' // the receipt of a request that ended without an open intent, e.g. because it was refused
	KindUnknown    Kind = 'U' // the receipt of an attempt whose outcome is unknown
	KindCheckpoint Kind = 'C' // the position of a checkpoint of the caller's state; recovery reads it first
	KindSnapshot   Kind = 'K' // state of the caller that no other record holds; its data says which, and older builds skip what they do not know
	KindRetention  Kind = 'R' // older segments are about to be deleted; written by the journal itself
)

func (k Kind) valid() bool {
	switch k {
	case KindEpoch, KindIntent, KindExtend, KindSettle, KindRefuse, KindUnknown, KindCheckpoint, KindSnapshot, KindRetention:
		return true
	}
	return false
}

// IsReceipt reports whether records of this kind hold a canonical receipt.
func (k Kind) IsReceipt() bool { return k == KindSettle || k == KindRefuse || k == KindUnknown }

// The longest data of a record in bytes.
const (
	MaxData        = 96 << 10 // KindEpoch, KindCheckpoint, KindSnapshot and KindRetention
	MaxRequestData = 5472     // all other kinds; the longest receipt fits
	MaxDetails     = 2048     // details of a record, see Journal.AppendWithDetails
)

func (k Kind) maxData() int {
	if k == KindIntent || k == KindExtend || k.IsReceipt() {
		return MaxRequestData
	}
	return MaxData
}

// Record is a record of the journal, as callbacks get it.
type Record struct {
	Seq   uint64
	Kind  Kind
	Epoch bulkhead.Epoch
	Data  []byte // valid until the callback returns

	Details []byte // see Journal.AppendWithDetails; nil = none; valid until the callback returns
}

// frameHead is the length of a record's kind and length fields, in bytes.
const frameHead = 1 + 4

// settleRoom is the disk space that every open intent reserves for its settlement, in
// bytes.
const settleRoom = int64(segment.GroupHeaderSize+2*frameHead+len(detailsMark)+MaxDetails+MaxRequestData+sealOverhead+segment.SectorPayloadSize-1) / segment.SectorPayloadSize * segment.SectorSize

// stewardRoom is the disk space reserved for records that no request causes, in bytes:
// epochs, retention, and a few unknown outcomes after a restart.
const stewardRoom = 4 * settleRoom

var errFrame = errors.New("malformed record")

// splitFrame decodes the first record of b, which is the plain text of a group, and
// returns the rest of b. It does not set Seq and Epoch.
//
//	+------+------------+---------+
//	| kind | length (4) | data    |
//	+------+------------+---------+
func splitFrame(b []byte) (r Record, rest []byte, err error) {
	if len(b) < frameHead || !Kind(b[0]).valid() {
		return Record{}, nil, errFrame
	}
	size := uint64(binary.BigEndian.Uint32(b[1:]))
	data := b[frameHead:]
	if size > uint64(len(data)) || size > MaxData {
		return Record{}, nil, errFrame
	}
	return Record{Kind: Kind(b[0]), Data: data[:size:size]}, data[size:], nil
}

// detailsMark begins the data of a record that holds the details of the next one in its
// group. It is a KindSnapshot record, because builds that do not know details skip it:
// where theirs have the position of a checkpoint, it has one that no checkpoint has.
//
//	+-----+------------+-------------+---------+
//	| 'K' | length (4) | detailsMark | details |
//	+-----+------------+-------------+---------+
const detailsMark = "\xff\xff\xff\xff\xff\xff\xff\xff"

func appendDetails(dst, details []byte) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, byte(KindSnapshot)), uint32(len(detailsMark)+len(details)))
	return append(append(dst, detailsMark...), details...)
}

// details returns the details that r holds of the next record. ok is false if r is a
// record of its own.
func (r *Record) details() (details []byte, ok bool) {
	if r.Kind != KindSnapshot {
		return nil, false
	}
	return bytes.CutPrefix(r.Data, []byte(detailsMark))
}
