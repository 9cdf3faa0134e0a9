package accounting

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
)

// epochHistory ensures that journal records that were lost in a failover and delivered later are counted only
// once. For each epoch (one worker process's period of writing the journal), it holds the sequence number of the
// last record that has been counted. That is the last record before the next epoch began, or a later one that has
// been recovered since. One number per epoch is enough, because an epoch has a single writer.
//
// If the journal has replicas, each checkpoint saves the history in a KindEpochHistory record. It has two
// uvarints per epoch: the difference from the previous epoch, and epochSpan.lastAccountedSeq.
type epochHistory []epochHistoryEntry

// epochHistoryEntry is the entry of one epoch in an epochHistory.
type epochHistoryEntry struct {
	epoch            bulkhead.Epoch
	lastAccountedSeq uint64 // last counted journal record of the epoch (sequence number); 0 for the current epoch
}

// maxEpochHistoryEntries is the number of epochs that an epochHistory keeps. More might not fit into one record.
const maxEpochHistoryEntries = 4096

// begin adds the epoch e, which starts with the journal record first, unless h already has it or a later one.
func (h *epochHistory) begin(e bulkhead.Epoch, first uint64) {
	if n := len(*h); n > 0 {
		newest := &(*h)[n-1]
		if newest.epoch >= e {
			return
		}
		newest.lastAccountedSeq = max(newest.lastAccountedSeq, first-1)
	}
	*h = append((*h)[max(0, len(*h)-maxEpochHistoryEntries+1):], epochHistoryEntry{epoch: e})
}

// find returns the entry of the epoch e, or nil if the journal has no record of e or e is too old.
func (h epochHistory) find(e bulkhead.Epoch) *epochHistoryEntry {
	i, found := slices.BinarySearchFunc(h, e, func(s epochHistoryEntry, e bulkhead.Epoch) int { return cmp.Compare(s.epoch, e) })
	if !found {
		return nil
	}
	return &h[i]
}

// isAccounted reports whether the usage in the journal record seq of the epoch e has already been counted. It is
// true for all records of an unknown epoch.
func (h epochHistory) isAccounted(e bulkhead.Epoch, seq uint64) bool {
	s := h.find(e)
	return s == nil || s.lastAccountedSeq == 0 || seq <= s.lastAccountedSeq
}

// markAccounted notes that the record seq of the epoch e, which was lost in a failover and delivered later, has
// now been counted.
func (h epochHistory) markAccounted(e bulkhead.Epoch, seq uint64) {
	if s := h.find(e); s != nil && s.lastAccountedSeq > 0 {
		s.lastAccountedSeq = max(s.lastAccountedSeq, seq)
	}
}

// replay updates the history from r. Crash recovery calls it for each journal record in order.
func (h *epochHistory) replay(r journal.Record) {
	if r.Kind == journal.KindEpochHistory {
		*h = decodeEpochHistory(r.Data)
	}
	h.begin(r.Epoch, r.Seq)
}

// appendTo appends the data of a KindEpochHistory record to dst.
func (h epochHistory) appendTo(dst []byte) []byte {
	var before bulkhead.Epoch
	for _, s := range h {
		dst = binary.AppendUvarint(dst, uint64(s.epoch-before))
		dst = binary.AppendUvarint(dst, s.lastAccountedSeq)
		before = s.epoch
	}
	return dst
}

func decodeEpochHistory(b []byte) (h epochHistory) {
	var s epochHistoryEntry
	for len(b) > 0 {
		since, n := binary.Uvarint(b)
		last, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 {
			return h
		}
		s = epochHistoryEntry{s.epoch + bulkhead.Epoch(since), last}
		h, b = append(h, s), b[n+m:]
	}
	return h
}
