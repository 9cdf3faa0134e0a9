package replica

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// simWorker is a fake worker that writes numbered records on a simulated node.
type simWorker struct {
	n                  *simNode
	epoch              bulkhead.Epoch
	writer             *journalWriter
	sock               *chunkSocket
	replicaSetUpdates  chan Replicas
	mu                 sync.Mutex
	quorumSeq          uint64            // highest sequence number that Replicate has acknowledged
	lastVerifiedAckSeq uint64            // highest sequence number that sim.checkAckedRecords has verified
	writtenBySeq       map[uint64]record // records that this worker wrote, by sequence number
	killed             bool
	syncedSeq          uint64 // highest sequence number that has been added to sim.syncedByNode
	// for each file of records that were cut from a replica: the sequence number that must be acknowledged
	// before the file is removed
	ackSeqRequiredToDeleteFile map[string]uint64
}

func (w *simWorker) kill() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.killed {
		return
	}
	w.killed = true
	w.sock.Close()
	w.writer.Close()
}

// write appends a group of n records.
func (s *sim) write(w *simWorker, n int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.killed {
		return nil
	}
	var ids []uint64
	first := w.writer.journal.head.Seq + 1
	for i := range n {
		s.lastRecordID++
		ids = append(ids, s.lastRecordID)
		w.writtenBySeq[first+uint64(i)] = record{w.epoch, s.lastRecordID}
	}
	if s.rng.IntN(16) == 0 && s.maxAckedSeq > 0 { // simulate retention, which deletes only whole segments of acknowledged records
		for _, h := range w.writer.journal.segments[1:] {
			if h.First > w.writer.oldestKeptSeq && h.First <= s.maxAckedSeq && s.rng.IntN(2) == 0 {
				w.writer.oldestKeptSeq = h.First
			}
		}
	}
	w.writer.quorumSeq = w.quorumSeq
	if err := w.writer.write(ids, s.rng.IntN(1500)); err != nil {
		return fmt.Errorf("worker of epoch %d: %w", w.epoch, err)
	}
	return nil
}

// checkAckedRecords records the newly acknowledged records and verifies that no failover has dropped or
// replaced them.
func (s *sim) checkAckedRecords() error {
	for _, w := range s.workers {
		w.mu.Lock()
		upTo := min(w.writer.syncedSeq, w.quorumSeq)
		if s.mutant == acksWithoutQuorum {
			upTo = w.writer.syncedSeq
		}
		if w.killed {
			upTo = 0
		}
		for ; !w.killed && w.syncedSeq < w.writer.syncedSeq; w.syncedSeq++ {
			if r, ok := w.writtenBySeq[w.syncedSeq+1]; ok {
				s.syncedByNode[w.n.index][r] = true
			}
		}
		w.mu.Unlock()
		s.recoverTruncatedRecords(w)
		for ; w.lastVerifiedAckSeq < upTo; w.lastVerifiedAckSeq++ {
			seq := w.lastVerifiedAckSeq + 1
			r, ok := w.writtenBySeq[seq]
			if !ok {
				continue // written in an older epoch
			}
			if old, ok := s.ackedBySeq[seq]; ok && old != r {
				return violationf("two acknowledged records %d: of epochs %d and %d", seq, old.epoch, r.epoch)
			}
			for _, t := range s.failoverHistory {
				if t.epoch > r.epoch && seq > t.base.Seq && t.records[seq] != r {
					return violationf("record %d of epoch %d was acknowledged after epoch %d had begun on %s without it", seq, r.epoch, t.epoch, t.node.id)
				}
			}
			s.ackedBySeq[seq] = r
			s.recordCount++
			s.maxAckedSeq = max(s.maxAckedSeq, seq)
		}
	}
	return nil
}

// recoverTruncatedRecords processes the files that hold records cut from the end of a replica, as a real
// worker does: it writes a journal record that accounts for such a file, and removes the file once that record
// has been acknowledged.
func (s *sim) recoverTruncatedRecords(w *simWorker) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.killed || w.lastVerifiedAckSeq == 0 {
		return
	}
	names, err := listTruncatedRecordFiles(w.writer.journal.dir)
	if err != nil {
		return // the node has crashed
	}
	for _, name := range names {
		if at, read := w.ackSeqRequiredToDeleteFile[name]; !read {
			w.ackSeqRequiredToDeleteFile[name] = w.writer.journal.head.Seq + 1
		} else if w.lastVerifiedAckSeq >= at {
			maps.Copy(s.recoveredRecords, readTruncatedRecords(w.writer.journal.dir, name))
			w.writer.journal.dir.Remove(name)
			delete(w.ackSeqRequiredToDeleteFile, name)
		}
	}
}

// listTruncatedRecordFiles returns the names of the files in dir that hold records truncated from the end of
// a replica.
func listTruncatedRecordFiles(dir Dir) ([]string, error) {
	names, err := dir.List()
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, segment.TruncatedExt) }), err
}

// readTruncatedRecords returns the records in a file that was saved when the end of a replica was truncated.
func readTruncatedRecords(dir Dir, name string) map[record]bool {
	all := map[record]bool{}
	f, err := dir.Open(name, false)
	if err != nil {
		return all
	}
	size, _ := f.Size()
	for at := int64(0); at < size; {
		part := io.NewSectionReader(f, at, size-at)
		head := make([]byte, segment.SectorSize)
		part.ReadAt(head, 0)
		h, err := segment.ParseHeader(head)
		if err != nil {
			return all
		}
		r := segment.NewReader(part, h)
		for r.Next() {
			for i := uint64(0); i <= r.Group().Last-r.Group().First; i++ {
				all[record{r.Group().Epoch, binary.BigEndian.Uint64(r.Ciphertext()[8+8*i:])}] = true
			}
		}
		at += r.Offset()
	}
	return all
}

// checkNoSyncedRecordLost verifies that every record synced on a surviving disk was acknowledged, is in a
// journal, or is or was in a file that saves the records cut from the end of a replica.
func (s *sim) checkNoSyncedRecordLost() error {
	have := maps.Clone(s.recoveredRecords)
	// epochs with an acknowledged record; that record also commits the records inherited from earlier epochs
	committedEpochs := map[bulkhead.Epoch]bool{}
	for _, r := range s.ackedBySeq {
		have[r], committedEpochs[r.epoch] = true, true
	}
	for _, t := range s.failoverHistory {
		for _, r := range t.records {
			have[r] = have[r] || committedEpochs[t.epoch]
		}
	}
	for _, n := range s.nodes {
		dir, err := n.view.OpenDir("journal", false)
		if err != nil {
			continue
		}
		records, _, _, _ := readRecords(dir)
		for _, r := range records {
			have[r] = true
		}
		names, _ := listTruncatedRecordFiles(dir)
		for _, name := range names {
			maps.Copy(have, readTruncatedRecords(dir, name))
		}
	}
	for i, records := range s.syncedByNode {
		for r := range records {
			if !have[r] {
				return violationf("record %d of epoch %d was synced on n%d and is nowhere", r.id, r.epoch, i)
			}
		}
	}
	return nil
}
