package journal

import (
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// ship gives the replicator data that was just written at the file offset off. The
// first group of a segment goes out together with the segment's header, as one piece.
func (j *Journal) ship(off int64, data []byte) {
	if j.cfg.Replicator == nil {
		return
	}
	w := &j.writer
	if off == segment.SectorSize {
		off, data = 0, append(w.header.Append(nil, j.keys.sign), data...)
	}
	j.cfg.Replicator.Ship(control.JournalChunk{Segment: w.header.First, Offset: off, Data: data})
}

// Ack tells the journal that a quorum of copies holds every record up to seq, under
// the present epoch. This counts until Close: after the next Open the copies must
// acknowledge the records again.
func (j *Journal) Ack(seq uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.acked = max(j.acked, min(seq, j.seq))
	n := 0
	for n < len(j.unacked) && j.unacked[n].last <= j.acked {
		j.unacked[n].finish(Replicated, nil)
		n++
	}
	j.unacked = append(j.unacked[:0], j.unacked[n:]...)
	clear(j.unacked[len(j.unacked):cap(j.unacked)])
}

// confirm marks b, which is synced, as Replicated once a quorum of copies holds it.
func (j *Journal) confirm(b *batch) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if b.last <= j.acked {
		b.finish(Replicated, nil)
		return
	}
	j.unacked = append(j.unacked, b)
}

// giveUpLocked fails all waits for Replicated with reason.
func (j *Journal) giveUpLocked(reason error) {
	for _, b := range j.unacked {
		b.finish(Replicated, reason)
	}
	j.unacked = nil
}

// confirmedLocked returns the number of the newest record that is Replicated.
func (j *Journal) confirmedLocked() uint64 {
	if j.cfg.Replicator == nil {
		return j.durable.seq
	}
	return min(j.durable.seq, j.acked)
}

// ReplicatedView is a view of the records of a journal that are Replicated. A take-over by
// another node cannot remove them. Where no copies are kept, it shows the durable
// records. Its methods are safe for concurrent use.
type ReplicatedView struct{ j *Journal }

// ReplicatedView returns a view of the replicated records. It grows with the journal.
func (j *Journal) ReplicatedView() ReplicatedView { return ReplicatedView{j} }

// Cursor returns a cursor as Journal.Cursor does, but one that reads only replicated
// records.
func (c ReplicatedView) Cursor(from uint64) *Cursor { return &Cursor{j: c.j, seq: from, safe: true} }

// Head returns the newest replicated record. hash is the chain hash after that record
// if it is also the journal's newest durable one, else zero.
func (c ReplicatedView) Head() (seq uint64, hash [32]byte) {
	c.j.mu.Lock()
	defer c.j.mu.Unlock()
	seq = c.j.confirmedLocked()
	if seq == c.j.durable.seq {
		hash = c.j.durable.hash
	}
	return seq, hash
}

// Oldest returns the number of the first record that the journal still holds.
func (c ReplicatedView) Oldest() uint64 { return c.j.Oldest() }
