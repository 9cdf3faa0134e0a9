package idempotency

import (
	"encoding/binary"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
)

// RecordSize is the size of an encoded Record in bytes.
var RecordSize = binary.Size(Record{})

// AppendRecords appends the data of a journal.KindIdempotency record to dst: the current state of
// the given records, leaving out any that no longer hold their key.
//
// A Record is written to the journal before its request is sent to a provider. Every checkpoint writes all
// of them again, because recovery does not read the journal before the checkpoint.
func (x *Index) AppendRecords(dst []byte, records []*Record) []byte {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range records {
		if x.byKey[r.Key.ID] == r {
			dst, _ = binary.Append(dst, binary.BigEndian, r) // cannot fail, because all sizes are fixed
		}
	}
	return dst
}

// Replay updates the index of idempotency keys from the next journal record during crash recovery. It ignores
// usage receipts, which the caller passes to Finish instead.
func (x *Index) Replay(entry journal.Record) {
	if chunk, ok := ParseChunk(entry); ok {
		x.AddChunk(entry.Seq, chunk)
		return
	}
	if entry.Kind != journal.KindIdempotency {
		return
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	for data := range slices.Chunk(entry.Data, RecordSize) {
		r := new(Record)
		if _, err := binary.Decode(data, binary.BigEndian, r); err == nil { // fails only if data is too short
			x.putLocked(r)
		}
	}
}

// Chunk is a part of an encoded Response. It is the data of a journal.KindStoredResponse record:
//
//	| key (16 bytes) | remaining (4 bytes, big endian) | data |
type Chunk struct {
	Key       Digest // the Key.ID of the request
	Remaining int    // number of bytes of the response that follow in later chunks
	Data      []byte
}

// chunkHeaderSize is the size of the fields that precede a chunk's data.
const chunkHeaderSize = len(Digest{}) + 4

// Append appends the encoded chunk to dst.
func (c Chunk) Append(dst []byte) []byte {
	dst = append(dst, c.Key[:]...)
	dst = binary.BigEndian.AppendUint32(dst, uint32(c.Remaining))
	return append(dst, c.Data...)
}

// ParseChunk returns the chunk in a journal record, if it holds one. Data aliases entry.Data.
func ParseChunk(entry journal.Record) (chunk Chunk, ok bool) {
	if entry.Kind != journal.KindStoredResponse || len(entry.Data) < chunkHeaderSize {
		return Chunk{}, false
	}
	return Chunk{
		Key:       Digest(entry.Data),
		Remaining: int(binary.BigEndian.Uint32(entry.Data[len(Digest{}):])),
		Data:      entry.Data[chunkHeaderSize:],
	}, true
}

// Encode returns the stored form of r:
//
//	| length of content type (1 byte) | content type | body |
func (r *Response) Encode() []byte {
	return slices.Concat([]byte{byte(len(r.ContentType))}, []byte(r.ContentType), r.Body)
}

// DecodeResponse decodes the stored response of the request that r describes. data must be a result of
// Response.Encode.
func (r *Record) DecodeResponse(data []byte) *Response {
	bodyStart := 1 + int(data[0])
	return &Response{Request: r.RequestID(), ContentType: string(data[1:bodyStart]), Body: data[bodyStart:]}
}
