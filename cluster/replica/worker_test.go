package replica

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// record identifies a test record by its epoch and a unique ID.
type record struct {
	epoch bulkhead.Epoch
	id    uint64
}

// journalWriter writes a journal in the worker's format, but without encryption. The ciphertext of a group (a
// batch of records) contains the IDs of its records.
type journalWriter struct {
	journal       *journal
	epoch         bulkhead.Epoch
	segmentSize   int64 // size of new segments in bytes
	salt          uint64
	oldestKeptSeq uint64 // first sequence number that retention keeps
	syncedSeq     uint64 // highest sequence number synced locally
	quorumSeq     uint64 // highest sequence number stored by a quorum, which limits retention
	onChunk       func(control.JournalChunk)
}

func openJournalWriter(dir Dir, epoch bulkhead.Epoch, size int64, onChunk func(control.JournalChunk)) (*journalWriter, error) {
	if err := dir.Lock(); err != nil {
		return nil, err
	}
	j, err := openJournal(dir, &preallocator{dir: dir, minFreeBytes: -1}, 0, false)
	if err != nil {
		return nil, err
	}
	if j.damageErr != nil {
		return nil, j.damageErr
	}
	return &journalWriter{journal: j, epoch: epoch, segmentSize: size, oldestKeptSeq: max(j.oldestKeptSeq, 1), syncedSeq: j.head.Seq, onChunk: onChunk}, nil
}

// write appends one group of records with the given number of padding bytes.
func (p *journalWriter) write(ids []uint64, padding int) error {
	text := binary.BigEndian.AppendUint64(nil, uint64(len(ids)))
	for _, id := range ids {
		text = binary.BigEndian.AppendUint64(text, id)
	}
	text = append(text, bytes.Repeat([]byte{7}, padding)...)
	j := p.journal
	g := segment.Group{
		First:       j.head.Seq + 1,
		Last:        j.head.Seq + uint64(len(ids)),
		Epoch:       p.epoch,
		Oldest:      p.oldestKeptSeq,
		Incarnation: uint64(p.epoch),
	}
	body := append(g.AppendHeader(nil, len(text), &j.head.Hash), text...)
	var h segment.Header
	fits := false
	if len(j.segments) > 0 {
		h = j.segments[len(j.segments)-1]
		fits = j.writeOffset+int64(segment.SectorsFor(len(text)))*segment.SectorSize <= h.Size
	}
	batch := chunk{prev: j.head, segmentFirstSeq: h.First, offset: j.writeOffset, committedSeq: p.quorumSeq}
	if fits {
		batch.data = segment.AppendSectors(nil, h.Seed(), g.First, p.syncedSeq, body)
		if batch.offset == segment.SectorSize { // an empty journal has only a header, which is rewritten
			fits = false
		}
	}
	if !fits {
		if err := p.sync(); err != nil {
			return err
		}
		next := segment.Header{Size: p.segmentSize, First: g.First, Chain: j.head.Hash}
		if len(j.segments) > 0 && g.First > 1 {
			next.PrevFirst, next.PrevEnd = h.First, j.writeOffset
		}
		p.salt++
		next.Salt = sha256.Sum256(fmt.Appendf(nil, "%d %d %d", p.epoch, p.salt, ids[0]))
		data := next.Append(nil, func(body []byte) []byte {
			sum := sha256.Sum256(body)
			return sum[:]
		})
		data = segment.AppendSectors(data, next.Seed(), g.First, g.First-1, body)
		batch = chunk{prev: j.head, segmentFirstSeq: next.First, committedSeq: p.quorumSeq, data: data}
	}
	if err := j.append(batch, p.epoch); err != nil {
		return err
	}
	if batch.offset == 0 {
		p.syncedSeq = j.syncedSeq
	}
	p.onChunk(control.JournalChunk{Segment: batch.segmentFirstSeq, Offset: batch.offset, Data: bytes.Clone(batch.data)})
	return nil
}

func (p *journalWriter) sync() error {
	if err := p.journal.sync(); err != nil {
		return err
	}
	p.syncedSeq = p.journal.syncedSeq
	return nil
}

// Close closes the files without syncing them.
func (p *journalWriter) Close() {
	p.journal.dirty = false
	p.journal.Close()
	p.journal.dir.Close()
}

// readRecords reads the records of a journal from its files.
func readRecords(dir Dir) (all map[uint64]record, base, head Point, err error) {
	firsts, err := listSegments(dir)
	all = map[uint64]record{}
	if err != nil || len(firsts) == 0 {
		return all, Point{}, Point{}, err
	}
	cur := cursor{dir: dir}
	defer cur.Close()
	if err := cur.openSegment(firsts[0]); err != nil {
		return nil, Point{}, Point{}, err
	}
	base = cur.position
	for {
		f, err := dir.Open(segment.SegmentName(cur.header.First), false)
		if err != nil {
			return nil, base, head, err
		}
		r := segment.NewReader(f, cur.header)
		for r.Next() {
			g, text := r.Group(), r.Ciphertext()
			for i := uint64(0); i <= g.Last-g.First; i++ {
				all[g.First+i] = record{g.Epoch, binary.BigEndian.Uint64(text[8+8*i:])}
			}
		}
		head = Point{r.Seq() - 1, r.Chain()}
		f.Close()
		if r.Err() != nil {
			return nil, base, head, r.Err()
		}
		if err := cur.openSegment(head.Seq + 1); err != nil || cur.position != head {
			return all, base, head, nil
		}
	}
}

// chunkSocket is the worker's end of the replication socket. It queues chunks so that writes do
// not block, as the kernel's socket buffer would for this little data.
type chunkSocket struct {
	conn  net.Conn
	queue chan control.JournalChunk
}

func newChunkSocket(conn net.Conn) *chunkSocket {
	s := &chunkSocket{conn: conn, queue: make(chan control.JournalChunk, 1<<16)}
	go func() {
		var buf []byte
		for p := range s.queue {
			var err error
			if buf, err = control.WriteChunk(conn, p, buf); err != nil {
				break
			}
		}
		for range s.queue {
		}
	}()
	return s
}

func (s *chunkSocket) Close() {
	close(s.queue)
	s.conn.Close()
}
