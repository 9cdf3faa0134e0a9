// Package replication is the worker's side of journal replication. A worker has no network, so it
// sends each journal write to its supervisor, which forwards it to the replicas on other nodes and
// reports back how far a quorum has stored the journal.
//
// Chunks are sent in order and without gaps. They wait in a bounded queue, so the journal's writer
// never blocks on the supervisor or on a replica. If the queue overflows, the connection is closed.
// The journal then continues locally, but no further records are acknowledged as replicated.
package replication

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
)

const (
	// maxQueuedBytes limits the total size of the chunks that wait to be sent. While the supervisor
	// is reading, the queue holds only a few milliseconds of writes.
	maxQueuedBytes = 16 << 20
	// closeTimeout is how long Close waits for queued chunks to be sent.
	closeTimeout = time.Second
)

// Shipper sends journal chunks over the replication socket. Ship and Close are safe for concurrent use.
type Shipper struct {
	conn io.ReadWriteCloser
	log  *zap.Logger

	mu          sync.Mutex
	senderWake  sync.Cond // signaled when queue grows or closed is set
	queue       []control.JournalChunk
	freeBuffers [][]byte // reusable chunk buffers
	queuedBytes int      // total size of the chunks that have not been written yet
	closed      bool     // no more chunks are accepted

	sender, reader sync.WaitGroup
	closeOnce      sync.Once
}

// ErrFull is the reason for closing the connection when the queue overflows.
var ErrFull = errors.New("the supervisor has stopped reading journal writes")

// New returns a Shipper that takes ownership of conn. Chunks are queued until Start is called.
func New(conn io.ReadWriteCloser, log *zap.Logger) *Shipper {
	s := &Shipper{conn: conn, log: log}
	s.senderWake.L = &s.mu
	return s
}

// Start starts sending. A single goroutine calls onAck whenever a quorum of replicas has stored all
// records up to seq.
func (s *Shipper) Start(onAck func(seq uint64)) {
	s.sender.Go(s.sendLoop)
	s.reader.Go(func() {
		for {
			seq, err := control.ReadAck(s.conn)
			if err != nil {
				s.abort(err)
				return
			}
			onAck(seq)
		}
	})
}

// Ship implements journal.Replicator. It queues a copy of chunk and does not block.
func (s *Shipper) Ship(chunk control.JournalChunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	if s.queuedBytes+len(chunk.Data) > maxQueuedBytes {
		s.abortLocked(ErrFull)
		return
	}
	var buf []byte
	if n := len(s.freeBuffers); n > 0 {
		buf, s.freeBuffers = s.freeBuffers[n-1], s.freeBuffers[:n-1]
	}
	chunk.Data = append(buf[:0], chunk.Data...)
	s.queuedBytes += len(chunk.Data)
	s.queue = append(s.queue, chunk)
	s.senderWake.Signal()
}

// sendLoop writes queued chunks to the connection until the Shipper is closed or a write fails.
func (s *Shipper) sendLoop() {
	var buf []byte
	for {
		chunk, ok := s.nextChunk()
		if !ok {
			return
		}
		var err error
		buf, err = control.WriteChunk(s.conn, chunk, buf)
		if err != nil {
			s.abort(err)
			return
		}
		s.recycleChunk(chunk)
	}
}

// nextChunk waits for a chunk and dequeues it. It returns false once the Shipper is closed and empty.
func (s *Shipper) nextChunk() (control.JournalChunk, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) == 0 {
		if s.closed {
			return control.JournalChunk{}, false
		}
		s.senderWake.Wait()
	}
	chunk := s.queue[0]
	s.queue[0] = control.JournalChunk{}
	s.queue = s.queue[1:]
	if len(s.queue) == 0 {
		s.queue = nil
	}
	return chunk, true
}

// recycleChunk releases the queue space of a chunk that was sent, and keeps its buffer for reuse.
func (s *Shipper) recycleChunk(chunk control.JournalChunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queuedBytes -= len(chunk.Data)
	const maxFreeBuffers, maxBufferSize = 4, 64 << 10
	if len(s.freeBuffers) < maxFreeBuffers && cap(chunk.Data) <= maxBufferSize {
		s.freeBuffers = append(s.freeBuffers, chunk.Data)
	}
}

// abort drops the queued chunks and closes the connection. The end of the stream tells the supervisor
// that later writes are missing.
func (s *Shipper) abort(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.abortLocked(reason)
}

func (s *Shipper) abortLocked(reason error) {
	if s.closed {
		return
	}
	s.closed, s.queue = true, nil
	s.senderWake.Signal()
	s.conn.Close()
	if !errors.Is(reason, io.EOF) { // EOF only means that the supervisor has exited
		s.log.Error("journal replication has stopped", zap.Error(reason))
	}
}

// Close sends the queued chunks for up to closeTimeout, closes the connection and waits for the
// goroutines to exit. It is idempotent.
func (s *Shipper) Close() error {
	s.closeOnce.Do(func() {
		s.mu.Lock()
		s.closed = true
		s.senderWake.Signal()
		s.mu.Unlock()
		timeout := time.AfterFunc(closeTimeout, func() { s.conn.Close() })
		s.sender.Wait()
		timeout.Stop()
		s.conn.Close() // may already be closed
		s.reader.Wait()
	})
	return nil
}
