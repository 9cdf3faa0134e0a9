package accountingtest

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// Replica is an in-memory journal replica at the far end of a replication socket. Like a real replica, it
// verifies and stores chunks without the tenant's key, and acknowledges them. It is safe for concurrent use.
type Replica struct {
	t    testing.TB
	conn net.Conn
	done sync.WaitGroup

	mu                 sync.Mutex
	acksPaused         bool                    // acknowledgments are paused
	segmentsByFirstSeq map[uint64]*segmentCopy // keyed by the segment's first record
	lastStoredSeq      uint64                  // sequence number of the newest stored record
	// Sequence number of the newest record that was acknowledged as soon as it arrived, that is, while
	// acknowledgments were not paused.
	ackedSeq uint64
}

// segmentCopy holds the part of a segment that the replica has received.
type segmentCopy struct {
	header    segment.Header
	bytes     []byte
	nextSeq   uint64 // number of the next record
	chainHash [32]byte
}

// NewReplica starts a replica and returns it with the worker's end of its socket. The replica initially has
// the segments in the journal directory dir, if that exists. It stops when the socket is closed or the test
// ends.
func NewReplica(t testing.TB, dir string) (*Replica, io.ReadWriteCloser) {
	t.Helper()
	ours, theirs := net.Pipe()
	c := &Replica{t: t, conn: ours, segmentsByFirstSeq: map[uint64]*segmentCopy{}}
	c.loadSegments(dir)
	c.done.Go(c.run)
	t.Cleanup(func() {
		ours.Close()
		theirs.Close()
		c.done.Wait()
	})
	return c, theirs
}

// PauseAcks stops sending acknowledgments. The replica still stores the chunks that arrive.
func (c *Replica) PauseAcks() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acksPaused = true
}

// ResumeAcks acknowledges all stored records and resumes acknowledging new ones.
func (c *Replica) ResumeAcks() {
	c.mu.Lock()
	c.acksPaused = false
	last := c.lastStoredSeq
	c.mu.Unlock()
	_ = control.WriteAck(c.conn, last) // fails if the connection is already closed
}

// Close closes the connection and waits for the replica to stop.
func (c *Replica) Close() {
	c.conn.Close()
	c.done.Wait()
}

// Last returns the newest record that the replica has stored, and the newest one that it acknowledged on
// arrival.
func (c *Replica) Last() (last, acked uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastStoredSeq, c.ackedSeq
}

// WriteTo writes the replica's segments to dir, where they can be opened as a journal.
func (c *Replica) WriteTo(dir string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		c.t.Fatal(err)
	}
	for first, f := range c.segmentsByFirstSeq {
		whole := append(append([]byte(nil), f.bytes...), make([]byte, f.header.Size-int64(len(f.bytes)))...)
		if err := os.WriteFile(filepath.Join(dir, segment.SegmentName(first)), whole, 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
}

// loadSegments loads the segment files in dir.
func (c *Replica) loadSegments(dir string) {
	c.t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.seg"))
	if err != nil {
		c.t.Fatal(err)
	}
	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil {
			c.t.Fatal(err)
		}
		h, err := segment.ParseHeader(b)
		if err != nil {
			c.t.Fatal(err)
		}
		r := segment.NewReader(bytes.NewReader(b), h)
		for r.Next() {
		}
		if r.Seq() == h.First { // an empty segment's header is sent again with its first records
			continue
		}
		c.segmentsByFirstSeq[h.First] = &segmentCopy{header: h, bytes: b[:r.Offset()], nextSeq: r.Seq(), chainHash: r.Chain()}
		c.lastStoredSeq = max(c.lastStoredSeq, r.Seq()-1)
	}
}

// run stores and acknowledges chunks until the connection fails.
func (c *Replica) run() {
	var buf []byte
	for {
		chunk, reusable, err := control.ReadChunk(c.conn, buf)
		if err != nil {
			return
		}
		buf = reusable
		if ack, ok := c.storeChunk(chunk); ok {
			if control.WriteAck(c.conn, ack) != nil {
				return
			}
		}
	}
}

// storeChunk stores a chunk, which must directly follow the stored data. It returns the record to
// acknowledge, and whether to acknowledge it.
func (c *Replica) storeChunk(chunk control.JournalChunk) (ack uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f, data := c.segmentsByFirstSeq[chunk.Segment], chunk.Data
	if chunk.Offset == 0 {
		h, err := segment.ParseHeader(data)
		if err != nil || h.First != chunk.Segment || h.First != c.lastStoredSeq+1 {
			c.t.Errorf("segment %d after record %d: %+v, %v", chunk.Segment, c.lastStoredSeq, h, err)
			return 0, false
		}
		f = &segmentCopy{header: h, bytes: append([]byte(nil), data[:segment.SectorSize]...), nextSeq: h.First, chainHash: h.Chain}
		c.segmentsByFirstSeq[chunk.Segment] = f
		data = data[segment.SectorSize:]
	} else if f == nil || chunk.Offset != int64(len(f.bytes)) {
		c.t.Errorf("chunk of segment %d at offset %d does not follow the stored data", chunk.Segment, chunk.Offset)
		return 0, false
	}
	g, err := segment.ParseGroup(&f.header, f.chainHash, f.nextSeq, data)
	if err != nil || g.Bytes != int64(len(data)) {
		c.t.Errorf("chunk of segment %d at offset %d: %+v, %v", chunk.Segment, chunk.Offset, g, err)
		return 0, false
	}
	f.bytes = append(f.bytes, data...)
	f.nextSeq = g.Last + 1
	f.chainHash = g.Chain
	c.lastStoredSeq = g.Last
	if c.acksPaused {
		return 0, false
	}
	c.ackedSeq = c.lastStoredSeq
	return c.lastStoredSeq, true
}
