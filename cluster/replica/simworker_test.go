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

// simWorker writes numbers on a node of the simulator.
type simWorker struct {
	n       *simNode
	epoch   bulkhead.Epoch
	pen     *penman
	sock    *pieceSocket
	updates chan Replicas
	mu      sync.Mutex
	held    uint64 // told by Own
	counted uint64 // checked up to here
	mine    map[uint64]record
	gone    bool
	noted   uint64            // of mine, those up to here are in sim.synced
	tails   map[string]uint64 // tails that it has read, by the record that says so
}

func (w *simWorker) kill() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gone {
		return
	}
	w.gone = true
	w.sock.Close()
	w.pen.Close()
}

// write appends a group of n records.
func (s *sim) write(w *simWorker, n int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gone {
		return nil
	}
	var ids []uint64
	first := w.pen.j.head.Seq + 1
	for i := range n {
		s.id++
		ids = append(ids, s.id)
		w.mine[first+uint64(i)] = record{w.epoch, s.id}
	}
	if s.rng.IntN(16) == 0 && s.ackedMax > 0 { // retention: only what was acknowledged, whole segments
		for _, h := range w.pen.j.segments[1:] {
			if h.First > w.pen.oldest && h.First <= s.ackedMax && s.rng.IntN(2) == 0 {
				w.pen.oldest = h.First
			}
		}
	}
	w.pen.held = w.held
	if err := w.pen.write(ids, s.rng.IntN(1500)); err != nil {
		return fmt.Errorf("worker of epoch %d: %w", w.epoch, err)
	}
	return nil
}

// check counts what the workers may acknowledge now.
func (s *sim) check() error {
	for _, w := range s.workers {
		w.mu.Lock()
		upTo := min(w.pen.synced, w.held)
		if s.mutant == acksByOne {
			upTo = w.pen.synced
		}
		if w.gone {
			upTo = 0
		}
		for ; !w.gone && w.noted < w.pen.synced; w.noted++ {
			if r, ok := w.mine[w.noted+1]; ok {
				s.synced[w.n.index][r] = true
			}
		}
		w.mu.Unlock()
		s.book(w)
		for ; w.counted < upTo; w.counted++ {
			seq := w.counted + 1
			r, ok := w.mine[seq]
			if !ok {
				continue // of an older epoch: acknowledged then or never
			}
			if old, ok := s.acked[seq]; ok && old != r {
				return lossf("two acknowledged records %d: of epochs %d and %d", seq, old.epoch, r.epoch)
			}
			for _, t := range s.logs {
				if t.epoch > r.epoch && seq > t.base.Seq && t.records[seq] != r {
					return lossf("record %d of epoch %d was acknowledged after epoch %d had begun on %s without it", seq, r.epoch, t.epoch, t.node.id)
				}
			}
			s.acked[seq] = r
			s.records++
			s.ackedMax = max(s.ackedMax, seq)
		}
	}
	return nil
}

// book does with tails what a worker does: it removes one when what it wrote about it
// is acknowledged.
func (s *sim) book(w *simWorker) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.gone || w.counted == 0 {
		return
	}
	names, err := tails(w.pen.j.dir)
	if err != nil {
		return // its disk is gone
	}
	for _, name := range names {
		if at, read := w.tails[name]; !read {
			w.tails[name] = w.pen.j.head.Seq + 1
		} else if w.counted >= at {
			maps.Copy(s.late, readTail(w.pen.j.dir, name))
			w.pen.j.dir.Remove(name)
			delete(w.tails, name)
		}
	}
}

// tails lists the tails in a folder.
func tails(dir Dir) ([]string, error) {
	names, err := dir.List()
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, segment.TruncatedExt) }), err
}

// readTail reads the records of a tail.
func readTail(dir Dir, name string) map[record]bool {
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

// complete wants every record that was ever synced on a disk that is still there:
// acknowledged, in the journal, or in a tail, read or not.
func (s *sim) complete() error {
	have := maps.Clone(s.late)
	lasting := map[bulkhead.Epoch]bool{} // what these began with is acknowledged, too
	for _, r := range s.acked {
		have[r], lasting[r.epoch] = true, true
	}
	for _, t := range s.logs {
		for _, r := range t.records {
			have[r] = have[r] || lasting[t.epoch]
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
		names, _ := tails(dir)
		for _, name := range names {
			maps.Copy(have, readTail(dir, name))
		}
	}
	for i, records := range s.synced {
		for r := range records {
			if !have[r] {
				return lossf("record %d of epoch %d was synced on n%d and is nowhere", r.id, r.epoch, i)
			}
		}
	}
	return nil
}
