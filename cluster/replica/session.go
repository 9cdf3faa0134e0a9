package replica

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"
)

const (
	streamBufferBytes = 64 << 10
	responseTimeout   = 20 * time.Second // time limit for sending a response, in case the peer stops reading
	helloTimeout      = 10 * time.Second
)

// session serves one stream from another node.
type session struct {
	store    *Store
	conn     net.Conn
	r        *bufio.Reader
	readBuf  []byte // reused for received frames
	writeBuf []byte // reused for sent frames
	hello    hello
	replica  *tenantReplica
	// the replica has accepted the session's epoch, and the session counts as a user that keeps the replica
	// open
	epochAccepted                 bool
	needsAck                      bool   // records have been appended but not yet acknowledged
	corruptionsFoundBeforeSession int    // the replica's damage count when the session began, to detect damage found later
	fetchCursor                   cursor // read position after the previous Fetch
}

// HandleStream serves one stream from the node peer until it ends. It is the handler of
// the service "replica" of package streams.
func (st *Store) HandleStream(ctx context.Context, peer string, conn net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	untrack, err := st.trackStream(conn, cancel)
	if err != nil {
		conn.Close()
		return
	}
	defer untrack()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	s := &session{store: st, conn: conn, r: bufio.NewReaderSize(conn, streamBufferBytes)}
	err = s.serve(ctx)
	s.end()
	if err == nil || isConnClosed(err) {
		return
	}
	st.log.Info("replica stream ended", zap.String("peer", peer), zap.String("tenant", string(s.hello.tenant)), zap.Error(err))
	epoch := s.hello.epoch
	if s.replica != nil {
		s.replica.mu.Lock()
		epoch = s.replica.promise.epoch
		s.replica.mu.Unlock()
	}
	s.write(&frame{typ: typeError, err: newPeerError(err, epoch)})
}

func (s *session) serve(ctx context.Context) error {
	if err := s.readHello(); err != nil {
		return err
	}
	for {
		f, err := s.next()
		if err != nil {
			return err
		}
		if s.needsAck && f.typ != typeAppend {
			if err := s.acknowledge(); err != nil {
				return err
			}
		}
		if f.typ == typeAppend {
			if err := s.replica.limiter.wait(ctx, len(f.chunk.data)); err != nil {
				return err
			}
		}
		resp, err := s.handle(ctx, &f)
		if err != nil {
			return err
		}
		if s.needsAck && !s.hasBufferedFrame() {
			err = s.acknowledge()
		} else if resp != nil {
			err = s.write(resp)
		}
		if err != nil {
			return err
		}
	}
}

func (s *session) next() (f frame, err error) {
	f, s.readBuf, err = readFrame(s.r, s.readBuf)
	return f, err
}

// hasBufferedFrame reports whether another complete frame has already arrived. If so, the sync is
// postponed, so that one sync covers several appends.
func (s *session) hasBufferedFrame() bool {
	if s.r.Buffered() < 4 {
		return false
	}
	head, err := s.r.Peek(4)
	return err == nil && uint64(s.r.Buffered()) >= 4+uint64(binary.BigEndian.Uint32(head))
}

// readHello reads the Hello frame and checks that it names this node's disk.
func (s *session) readHello() error {
	if err := s.conn.SetReadDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	f, err := s.next()
	if err != nil {
		return err
	}
	if f.typ != typeHello {
		return fmt.Errorf("%w: frame of type %d before Hello", ErrProtocol, f.typ)
	}
	s.hello = f.hello
	if f.hello.diskID != s.store.diskID {
		return fmt.Errorf("%w: this disk is %s", ErrWrongDisk, s.store.diskID)
	}
	if s.replica, err = s.store.replicaFor(f.hello.tenant); err != nil {
		return err
	}
	return s.conn.SetReadDeadline(time.Time{})
}

// handle executes one request and returns the response, which is nil for Append. It checks that no newer epoch
// has begun and does the work under one lock, so that none can begin in between.
func (s *session) handle(ctx context.Context, f *frame) (*frame, error) {
	tr := s.replica
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if f.typ == typeSeal {
		return s.fenceOlderEpochs(ctx, f)
	}
	if !s.epochAccepted {
		return nil, fmt.Errorf("%w: frame of type %d before Seal", ErrProtocol, f.typ)
	}
	if tr.fatalDiskErr != nil {
		return nil, tr.fatalDiskErr
	}
	if s.hello.epoch < tr.promise.epoch {
		return nil, fmt.Errorf("%w: epoch %d is promised, but the request has epoch %d", ErrFenced, tr.promise.epoch, s.hello.epoch)
	}
	if s.corruptionsFoundBeforeSession != tr.corruptionsFound {
		return nil, fmt.Errorf("%w: found since the stream began", ErrDamaged)
	}
	if err := tr.open(); err != nil {
		return nil, tr.recordError(err)
	}
	switch f.typ {
	case typeAppend:
		s.needsAck = true
		return nil, tr.recordError(tr.journal.append(f.chunk, s.hello.epoch))
	case typeFindPoint:
		p, err := tr.journal.lastBatchBoundaryAtOrBefore(f.seq)
		return &frame{typ: typePoint, seq: f.seq, point: p}, tr.recordError(err)
	case typeFetch:
		fetched, err := s.fetch(f.point)
		return &frame{typ: typeChunk, chunk: fetched}, tr.recordError(err)
	case typeTruncate:
		return s.positionFrameOrError(tr.truncate(f.truncate))
	case typeMarkComplete:
		return s.positionFrameOrError(tr.markRepaired(f.seq))
	}
	return nil, fmt.Errorf("%w: frame of type %d", ErrProtocol, f.typ)
}

// fenceOlderEpochs makes the replica reject epochs older than the stream's epoch and returns the replica's position.
func (s *session) fenceOlderEpochs(ctx context.Context, f *frame) (*frame, error) {
	if f.epoch != s.hello.epoch {
		return nil, fmt.Errorf("%w: Seal of epoch %d in a stream of %d", ErrProtocol, f.epoch, s.hello.epoch)
	}
	if err := s.replica.rejectEpochsBefore(ctx, f.epoch); err != nil {
		return nil, err
	}
	resp, err := s.positionFrameOrError(nil)
	if err == nil && !s.epochAccepted {
		s.epochAccepted, s.corruptionsFoundBeforeSession = true, s.replica.corruptionsFound
		s.replica.useCount++
		s.replica.streams[s.conn] = struct{}{}
	}
	return resp, err
}

// positionFrameOrError returns err if an operation failed with it, and otherwise a Position frame.
func (s *session) positionFrameOrError(err error) (*frame, error) {
	if err != nil {
		return nil, err
	}
	pos, err := s.replica.position()
	return &frame{typ: typePosition, position: pos}, err
}

// fetch returns the next chunk of records after the position p in the local replica.
func (s *session) fetch(p Point) (chunk, error) {
	s.fetchCursor.dir = s.replica.dir
	return s.fetchCursor.readAfter(p, s.replica.journal.head.Seq)
}

// acknowledge syncs the appended records and sends an Acked frame.
func (s *session) acknowledge() error {
	s.needsAck = false
	seq, err := s.syncAppends()
	if err != nil {
		return err
	}
	return s.write(&frame{typ: typeAcked, seq: seq})
}

// syncAppends syncs the replica and returns its last record. It fails if a newer epoch has begun since the
// records were appended.
func (s *session) syncAppends() (uint64, error) {
	tr := s.replica
	tr.mu.Lock()
	defer tr.mu.Unlock()
	switch {
	case tr.fatalDiskErr != nil:
		return 0, tr.fatalDiskErr
	case s.hello.epoch < tr.promise.epoch:
		return 0, fmt.Errorf("%w: %d is promised", ErrFenced, tr.promise.epoch)
	case tr.journal == nil:
		return 0, ErrBusy
	}
	if err := tr.recordError(tr.journal.sync()); err != nil {
		return 0, err
	}
	if errors.Is(tr.lastErr, ErrLowSpace) {
		tr.lastErr = nil
	}
	return tr.journal.head.Seq, nil
}

func (s *session) write(f *frame) error {
	if err := s.conn.SetWriteDeadline(time.Now().Add(responseTimeout)); err != nil {
		return err
	}
	s.writeBuf = f.appendTo(s.writeBuf[:0])
	_, err := s.conn.Write(s.writeBuf)
	return err
}

// end releases the session's use of the replica. The last user closes the replica.
func (s *session) end() {
	if !s.epochAccepted {
		return
	}
	tr := s.replica
	tr.mu.Lock()
	defer tr.mu.Unlock()
	s.fetchCursor.Close()
	delete(tr.streams, s.conn)
	tr.useCount--
	if tr.useCount == 0 && tr.fatalDiskErr == nil {
		if tr.journal != nil {
			tr.recordError(tr.journal.sync())
		}
		if err := tr.close(); err != nil {
			s.store.log.Warn("failed to close journal replica", zap.String("tenant", string(tr.tenant)), zap.Error(err))
		}
	}
}
