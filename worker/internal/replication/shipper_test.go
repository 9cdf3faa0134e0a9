package replication

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
)

func testChunk(n uint64) control.JournalChunk {
	return control.JournalChunk{Segment: n, Offset: int64(n) * 512, Data: []byte{byte(n), 1, 2, 3}}
}

func TestChunksAreSentInOrderAndAcksAreDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		s := New(ours, zap.NewNop())
		s.Ship(testChunk(1)) // chunks are queued before Start
		var acked atomic.Uint64
		s.Start(acked.Store)
		shared := []byte{2, 1, 2, 3}
		s.Ship(control.JournalChunk{Segment: 2, Offset: 1024, Data: shared})
		clear(shared) // the journal reuses its buffer
		const n = 100
		for i := uint64(3); i <= n; i++ {
			s.Ship(testChunk(i))
		}
		var buf []byte
		for i := uint64(1); i <= n; i++ {
			var chunk control.JournalChunk
			var err error
			if chunk, buf, err = control.ReadChunk(theirs, buf); err != nil || chunk.Segment != i || chunk.Data[0] != byte(i) {
				t.Fatalf("chunk %d: %+v, %v", i, chunk, err)
			}
		}
		if err := control.WriteAck(theirs, 77); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if acked.Load() != 77 {
			t.Errorf("acknowledged %d", acked.Load())
		}
		if err := s.Close(); err != nil || s.Close() != nil {
			t.Error(err)
		}
		if _, _, err := control.ReadChunk(theirs, buf); !errors.Is(err, io.EOF) {
			t.Errorf("after the end: %v", err)
		}
		s.Ship(testChunk(1)) // ignored after Close
	})
}

func TestCloseFlushesQueueWithTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		s := New(ours, zap.NewNop())
		s.Start(func(uint64) {})
		for i := range uint64(5) {
			s.Ship(testChunk(i + 1))
		}
		closed := make(chan struct{})
		go func() { s.Close(); close(closed) }()
		var buf []byte
		for i := range 5 {
			var err error
			if _, buf, err = control.ReadChunk(theirs, buf); err != nil {
				t.Fatalf("chunk %d: %v", i, err)
			}
		}
		<-closed

		ours, _ = net.Pipe()
		s = New(ours, zap.NewNop())
		s.Start(func(uint64) {})
		s.Ship(testChunk(1))
		start := time.Now()
		s.Close()
		if took := time.Since(start); took != closeTimeout {
			t.Errorf("closed after %v", took)
		}
	})
}

// If the supervisor does not read, Ship must not block, memory must stay bounded, and the stream must end.
func TestQueueOverflowClosesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		s := New(ours, zap.NewNop())
		s.Start(func(uint64) {})
		start := time.Now()
		big := control.JournalChunk{Segment: 1, Data: make([]byte, control.MaxChunkSize)}
		for range 3 * maxQueuedBytes / control.MaxChunkSize {
			s.Ship(big)
		}
		if time.Since(start) != 0 {
			t.Error("Ship blocked")
		}
		s.mu.Lock()
		if s.queuedBytes > maxQueuedBytes || len(s.queue) != 0 {
			t.Errorf("%d bytes in %d chunks are held", s.queuedBytes, len(s.queue))
		}
		s.mu.Unlock()
		if n, err := io.Copy(io.Discard, theirs); n > control.MaxChunkSize+20 || err != nil {
			t.Errorf("%d bytes came, %v", n, err)
		}
		s.Close()
	})
}

func TestShipperStopsWhenSupervisorDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		s := New(ours, zap.NewNop())
		s.Start(func(uint64) {})
		theirs.Close()
		synctest.Wait()
		s.Ship(testChunk(1))
		s.mu.Lock()
		if !s.closed || s.queuedBytes != 0 {
			t.Error("the shipper still accepts chunks")
		}
		s.mu.Unlock()
		s.Close()
	})
}
