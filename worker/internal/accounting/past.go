package accounting

import (
	"encoding/binary"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
)

// past holds the last booked record of each epoch, so that a record that a take-over
// cut off is booked only once. That is the last record before the next epoch began, or
// a later one that was cut off and has been booked since. One number per epoch is
// enough, because an epoch has one writer.
//
// Where copies are kept, each checkpoint saves past in the journal, as a snapshot
// record of position 0. No checkpoint has that position:
//
//	| 0 (8) | then for each epoch: epochs since the one before | last record, 0 = present epoch |  (uvarints)
type past []span

type span struct {
	epoch bulkhead.Epoch
	last  uint64 // 0 = the present epoch
}

// maxSpans is the largest number of epochs in past. More might not fit into a record.
const maxSpans = 4096

// begin adds the epoch e, whose first record in the journal is first. It does nothing
// if e is not newer than the epochs in p.
func (p *past) begin(e bulkhead.Epoch, first uint64) {
	if n := len(*p); n > 0 {
		newest := &(*p)[n-1]
		if newest.epoch >= e {
			return
		}
		newest.last = max(newest.last, first-1)
	}
	*p = append((*p)[max(0, len(*p)-maxSpans+1):], span{epoch: e})
}

// find returns the span of the epoch e. It returns nil if the journal has no record of
// e, or if e is too long ago.
func (p past) find(e bulkhead.Epoch) *span {
	i, found := slices.BinarySearchFunc(p, e, func(s span, e bulkhead.Epoch) int { return int(int64(s.epoch) - int64(e)) })
	if !found {
		return nil
	}
	return &p[i]
}

// has reports whether the record seq of the epoch e is booked. It is true for every
// record of an epoch that p does not contain.
func (p past) has(e bulkhead.Epoch, seq uint64) bool {
	s := p.find(e)
	return s == nil || s.last == 0 || seq <= s.last
}

// add notes that the record seq, which was cut off the epoch e, has been booked.
func (p past) add(e bulkhead.Epoch, seq uint64) {
	if s := p.find(e); s != nil && s.last > 0 {
		s.last = max(s.last, seq)
	}
}

// follow updates p from the next record of a replay.
func (p *past) follow(r journal.Record) {
	if r.Kind == journal.KindEpochHistory {
		*p = decodePast(r.Data)
	}
	p.begin(r.Epoch, r.Seq)
}

func (p past) append(dst []byte) []byte {
	var before bulkhead.Epoch
	for _, s := range p {
		dst = binary.AppendUvarint(dst, uint64(s.epoch-before))
		dst = binary.AppendUvarint(dst, s.last)
		before = s.epoch
	}
	return dst
}

func decodePast(b []byte) (p past) {
	var s span
	for len(b) > 0 {
		since, n := binary.Uvarint(b)
		last, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 {
			return p
		}
		s = span{s.epoch + bulkhead.Epoch(since), last}
		p, b = append(p, s), b[n+m:]
	}
	return p
}
