package journal

import (
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// shipToReplicas passes data, which was just written at the file offset off, to the replicator. The first records of
// a segment are sent in one chunk with the segment's header.
func (j *Journal) shipToReplicas(off int64, data []byte) {
	if j.cfg.Replicator == nil {
		return
	}
	w := &j.writer
	if off == segment.SectorSize {
		off, data = 0, append(w.header.Append(nil, j.keys.signHeader), data...)
	}
	j.cfg.Replicator.Ship(control.JournalChunk{Segment: w.header.First, Offset: off, Data: data})
}

// Ack tells the journal that a quorum of replicas holds every record up to seq, in the current epoch.
// Acknowledgments are not persisted, so the replicas must repeat them after the next Open.
func (j *Journal) Ack(seq uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.replicaAckedSeq = max(j.replicaAckedSeq, min(seq, j.lastSeq))
	n := 0
	for n < len(j.unackedBatches) && j.unackedBatches[n].lastSeq <= j.replicaAckedSeq {
		j.unackedBatches[n].finish(Replicated, nil)
		n++
	}
	j.unackedBatches = append(j.unackedBatches[:0], j.unackedBatches[n:]...)
	clear(j.unackedBatches[len(j.unackedBatches):cap(j.unackedBatches)])
}

// awaitReplication marks the synced batch b as Replicated as soon as a quorum of replicas holds it.
func (j *Journal) awaitReplication(b *batch) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if b.lastSeq <= j.replicaAckedSeq {
		b.finish(Replicated, nil)
		return
	}
	j.unackedBatches = append(j.unackedBatches, b)
}

// failReplicationWaitersLocked makes all callers that wait for Replicated fail with reason.
func (j *Journal) failReplicationWaitersLocked(reason error) {
	for _, b := range j.unackedBatches {
		b.finish(Replicated, reason)
	}
	j.unackedBatches = nil
}

// lastReplicatedLocked returns the sequence number of the newest Replicated record.
func (j *Journal) lastReplicatedLocked() uint64 {
	if j.cfg.Replicator == nil {
		return j.lastSyncedPosition.seq
	}
	return min(j.lastSyncedPosition.seq, j.replicaAckedSeq)
}

// ReplicatedView exposes only the Replicated records of a journal, which a failover cannot truncate. If
// the journal has no replicas, these are the synced records. It is safe for concurrent use.
type ReplicatedView struct{ j *Journal }

// ReplicatedView returns a view of the replicated records. It grows with the journal.
func (j *Journal) ReplicatedView() ReplicatedView { return ReplicatedView{j} }

// Cursor is like Journal.Cursor, but the cursor reads only replicated records.
func (v ReplicatedView) Cursor(from uint64) *Cursor {
	return &Cursor{j: v.j, nextSeq: from, replicatedOnly: true}
}

// Head returns the newest replicated record. If that is also the newest synced record, hash is the
// chain hash after it. Otherwise hash is zero.
func (v ReplicatedView) Head() (seq uint64, hash [32]byte) {
	v.j.mu.Lock()
	defer v.j.mu.Unlock()
	seq = v.j.lastReplicatedLocked()
	if seq == v.j.lastSyncedPosition.seq {
		hash = v.j.lastSyncedPosition.hash
	}
	return seq, hash
}

// Oldest returns the number of the first record that the journal still holds.
func (v ReplicatedView) Oldest() uint64 { return v.j.Oldest() }
