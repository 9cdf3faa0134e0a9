package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	minReconnectDelay   = 50 * time.Millisecond
	maxReconnectDelay   = time.Second
	wrongDiskRetryDelay = 5 * time.Second  // reconnect delay after ErrWrongDisk; a replaced disk rarely comes back
	maxUnackedBytes     = 2 << 20          // maximum unacknowledged bytes per peer
	stallTimeout        = 20 * time.Second // time without an acknowledgment after which a stream is closed
	// pause before rereading records that the worker has announced but not yet written to disk
	workerWritePollInterval = 20 * time.Millisecond
)

// peer tracks the replication of a journal from this node to one other node.
type peer struct {
	owner   *owner
	replica command.Replica
	cancel  context.CancelFunc
	wake    chan struct{} // signaled when there is data to send or an acknowledgment has arrived

	// Guarded by o.mu.
	connected              bool
	countsForQuorum        bool        // the replica has lost no records, so its acknowledgments count toward a quorum
	ackedSeq               uint64      // sequence number of the last record that the replica has synced
	unacked                []sentChunk // chunks that have not been acknowledged yet
	sentSeq                uint64      // sequence number of the last record sent
	unackedBytes           int         // total bytes of the unacknowledged chunks
	repairConfirmationSent bool        // the peer has been told that its replica has all records again
	lastProgress           time.Time   // time of the last acknowledgment, or of the first send after an idle period
	err                    error       // why the peer is disconnected
}

// sentChunk records the last sequence number and the size of an unacknowledged chunk.
type sentChunk struct {
	lastSeq   uint64
	sizeBytes int
}

func (p *peer) wakeUp() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// run keeps the peer's replica up to date until ctx ends, and reconnects after errors.
func (p *peer) run(ctx context.Context) {
	wait := minReconnectDelay
	for ctx.Err() == nil {
		began := time.Now()
		err := p.runSession(ctx)
		p.owner.mu.Lock()
		p.connected, p.err = false, err
		p.owner.mu.Unlock()
		if errors.Is(err, ErrFenced) && ctx.Err() == nil {
			p.owner.stop(err)
			return
		}
		switch {
		case errors.Is(err, ErrWrongDisk):
			wait = wrongDiskRetryDelay
		case time.Since(began) > maxReconnectDelay:
			wait = minReconnectDelay
		default:
			wait = min(wait*2, maxReconnectDelay)
		}
		sleep(ctx, wait)
	}
}

// runSession keeps the peer's replica up to date over one stream, until the stream breaks or ctx
// ends.
func (p *peer) runSession(ctx context.Context) error {
	o := p.owner
	conn, pos, err := o.store.dial(ctx, p.replica, o.cfg.Tenant, o.cfg.Epoch)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	dir, err := o.openDir()
	if err != nil {
		return err
	}
	defer dir.Close()
	cur := &cursor{dir: dir}
	defer cur.Close()
	pos, err = p.truncateDivergence(ctx, conn, pos, cur)
	if err != nil {
		return err
	}
	p.markConnected(pos)
	if err := conn.conn.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o.tasks.Go(func() {
		err := p.receiveLoop(conn)
		cancel(err)
		conn.Close()
	})
	err = p.sendLoop(ctx, conn, cur, pos.Point)
	if cause := context.Cause(ctx); cause != nil {
		err = cause // Prefer the error that the peer sent, if any.
	}
	return err
}

// markConnected records that the peer is connected and that its replica matches this journal up to pos.
func (p *peer) markConnected(pos Position) {
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	p.connected, p.err = true, nil
	p.countsForQuorum, p.repairConfirmationSent = pos.countsTowardQuorum(), false
	p.ackedSeq, p.sentSeq = pos.Seq, pos.Seq
	p.unacked, p.unackedBytes = nil, 0
	p.owner.advanceCommitLocked()
	p.owner.notifyLocked()
}

// truncateDivergence truncates the peer's replica so that it is a prefix of this journal. Before truncating, it
// waits until the first record of the epoch is written: only then is it certain that the replica's
// extra records are not part of the journal.
func (p *peer) truncateDivergence(ctx context.Context, conn *peerConn, pos Position, cur *cursor) (Position, error) {
	base, err := cur.lastBatchBoundaryAtOrBefore(0)
	if err != nil {
		return pos, p.reportIfLocalReplicaCorrupt(err)
	}
	p.owner.mu.Lock()
	head := p.owner.head
	p.owner.mu.Unlock()
	at, found, err := findCommonPoint(cur, extent{base, head}, conn, pos.extent())
	if err != nil {
		return pos, err
	}
	if found && at == pos.Point && !pos.Damaged {
		return pos, nil
	}

	if err := p.waitForFirstRecord(ctx); err != nil {
		return pos, err
	}
	t := truncation{from: pos.Point, to: at}
	nothingSalvageable := pos.Damaged && at.Seq == 0
	if !found || nothingSalvageable {
		t.to, t.removeAll = base, true
	}
	suffixFile, err := saveTruncatedSuffix(cur.dir, p.replica.Node, t, conn.findPoint, conn.fetch)
	if err == nil && suffixFile != "" {
		err = waitUntilTruncatedRecordsBilled(ctx, cur.dir, suffixFile)
	}
	if err != nil {
		return pos, err
	}
	pos, err = conn.truncate(t)
	if err == nil && (pos.Point != t.to || pos.Damaged) {
		err = fmt.Errorf("node %s: %w: replica ends at record %d after truncation to %d", p.replica.Node, ErrPosition, pos.Seq, t.to.Seq)
	}
	return pos, err
}

// reportIfLocalReplicaCorrupt returns err, an error from reading this node's own replica. If err is
// ErrDamaged, it first marks that replica as damaged.
func (p *peer) reportIfLocalReplicaCorrupt(err error) error {
	if errors.Is(err, ErrDamaged) {
		p.owner.replica.tryHandleDamage(p.owner, err)
	}
	return err
}

// waitForFirstRecord blocks until the worker has written its first record since the failover.
func (p *peer) waitForFirstRecord(ctx context.Context) error {
	for {
		p.owner.mu.Lock()
		began, changed := p.owner.epochFirstSeq > 0, p.owner.changed
		p.owner.mu.Unlock()
		if began {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// sendLoop sends the records after the point at, and then new records as they are written.
func (p *peer) sendLoop(ctx context.Context, conn *peerConn, cur *cursor, at Point) error {
	for {
		f, next, needFiles := p.nextFrameFromMemory(at)
		if f == nil && needFiles {
			var err error
			if f, next, err = p.nextFrameFromFiles(cur, at); err != nil {
				return p.reportIfLocalReplicaCorrupt(fmt.Errorf("read local journal after record %d: %w", at.Seq, err))
			}
		}
		if f == nil {
			if err := p.wait(ctx, needFiles); err != nil {
				return err
			}
			continue
		}
		if err := conn.send(f); err != nil {
			return err
		}
		at = next
	}
}

// nextFrameFromMemory returns the next frame for a replica that ends at the point at, and the replica's
// end after that frame. The frame is nil if there is nothing to send from memory; needFiles is
// then true if the next records must be read from the files.
func (p *peer) nextFrameFromMemory(at Point) (f *frame, next Point, needFiles bool) {
	o := p.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	caughtUp := o.epochFirstSeq > 0 && p.ackedSeq >= max(o.epochFirstSeq, o.committedSeq)
	if !p.countsForQuorum && !p.repairConfirmationSent && caughtUp {
		p.repairConfirmationSent = true
		return &frame{typ: typeMarkComplete, seq: p.ackedSeq}, at, false
	}
	if at == o.head || p.unackedBytes >= maxUnackedBytes {
		return nil, at, false
	}
	i, found := slices.BinarySearchFunc(o.recentChunks, at.Seq,
		func(recent chunk, seq uint64) int { return cmp.Compare(recent.prev.Seq, seq) })
	if !found || o.recentChunks[i].prev != at {
		return nil, at, true
	}
	next = o.head
	if i+1 < len(o.recentChunks) {
		next = o.recentChunks[i+1].prev
	}
	p.recordSentLocked(next.Seq, len(o.recentChunks[i].data))
	f = &frame{typ: typeAppend, chunk: o.recentChunks[i]}
	f.chunk.committedSeq = o.committedSeq
	return f, next, false
}

// recordSentLocked adds a chunk that ends with record last to the send window. o.mu must be held.
func (p *peer) recordSentLocked(last uint64, bytes int) {
	if p.unackedBytes == 0 {
		p.lastProgress = time.Now()
	}
	p.unacked = append(p.unacked, sentChunk{last, bytes})
	p.sentSeq = last
	p.unackedBytes += bytes
}

// nextFrameFromFiles reads the next frame from this node's own files. The frame is nil if the
// worker has announced records but not written them to disk yet.
func (p *peer) nextFrameFromFiles(cur *cursor, at Point) (*frame, Point, error) {
	p.owner.mu.Lock()
	limit, newest := p.owner.head.Seq, p.owner.newestSegmentSeq
	p.owner.mu.Unlock()
	batch, err := cur.readAfter(at, limit)
	if err == nil && len(batch.data) == 0 && cur.header.First < newest {
		err = fmt.Errorf("%w: segment of record %d does not reach the next one", ErrDamaged, cur.header.First)
	}
	if err != nil || len(batch.data) == 0 {
		return nil, at, err
	}
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	p.recordSentLocked(cur.position.Seq, len(batch.data))
	batch.committedSeq = p.owner.committedSeq
	return &frame{typ: typeAppend, chunk: batch}, cur.position, nil
}

// wait blocks until there may be something to send, or at most for workerWritePollInterval if poll is set. It
// returns an error if the peer has acknowledged nothing for stallTimeout.
func (p *peer) wait(ctx context.Context, poll bool) error {
	p.owner.mu.Lock()
	waiting, lastProgress := p.unackedBytes > 0, p.lastProgress
	p.owner.mu.Unlock()
	var timeout <-chan time.Time
	if poll || waiting {
		d := stallTimeout
		if poll {
			d = workerWritePollInterval
		}
		timer := time.NewTimer(d)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-p.wake:
	case <-timeout:
		if waiting && time.Since(lastProgress) >= stallTimeout {
			return fmt.Errorf("timed out waiting for an acknowledgment from node %s", p.replica.Node)
		}
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// receiveLoop processes the peer's responses until the stream ends.
func (p *peer) receiveLoop(conn *peerConn) error {
	for {
		f, err := conn.receive()
		if err == nil {
			err = p.handleResponse(&f)
		}
		if err != nil {
			return err
		}
		p.wakeUp()
	}
}

// handleResponse applies a typeAcked frame, or the typePosition frame that confirms typeMarkComplete.
func (p *peer) handleResponse(f *frame) error {
	o := p.owner
	o.mu.Lock()
	defer o.mu.Unlock()
	switch f.typ {
	case typeAcked:
		if f.seq > p.sentSeq {
			return fmt.Errorf("node %s: %w: acknowledges record %d, %d was sent", p.replica.Node, ErrProtocol, f.seq, p.sentSeq)
		}
		n := 0
		for ; n < len(p.unacked) && p.unacked[n].lastSeq <= f.seq; n++ {
			p.unackedBytes -= p.unacked[n].sizeBytes
		}
		p.unacked = p.unacked[n:]
		p.ackedSeq, p.lastProgress = max(p.ackedSeq, f.seq), time.Now()
	case typePosition:
		if !p.repairConfirmationSent || !f.position.countsTowardQuorum() {
			return fmt.Errorf("node %s: %w: unexpected Position frame", p.replica.Node, ErrProtocol)
		}
		p.countsForQuorum = true
	default:
		return fmt.Errorf("node %s: %w: frame of type %d", p.replica.Node, ErrProtocol, f.typ)
	}
	o.advanceCommitLocked()
	o.notifyLocked()
	return nil
}
