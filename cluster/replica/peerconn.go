package replica

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// callTimeout is the time limit for one request to another node's store, which may have to stop
// a worker or read a segment before it responds.
const callTimeout = 20 * time.Second

// peerConn is the client side of a stream to another node's store, for one tenant and epoch. It
// is not safe for concurrent use.
type peerConn struct {
	replica  command.Replica
	conn     net.Conn
	r        *bufio.Reader
	readBuf  []byte // reused for received frames
	writeBuf []byte // reused for sent frames
}

// dial opens a stream to another node's store, makes its replica reject epochs older than epoch, and returns the
// replica's position.
func (st *Store) dial(
	ctx context.Context, to command.Replica, tenant bulkhead.TenantID, epoch bulkhead.Epoch,
) (*peerConn, Position, error) {
	conn, err := st.cfg.Open(ctx, to.Node)
	if err != nil {
		return nil, Position{}, fmt.Errorf("reach node %s: %w", to.Node, err)
	}
	pc := &peerConn{replica: to, conn: conn, r: bufio.NewReader(conn)}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	pos, err := pc.handshake(tenant, epoch)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, Position{}, err
	}
	return pc, pos, nil
}

// handshake identifies the tenant and epoch to the peer (Hello), makes it reject older epochs (Seal), and
// checks that it has the expected disk.
func (pc *peerConn) handshake(tenant bulkhead.TenantID, epoch bulkhead.Epoch) (Position, error) {
	if err := pc.send(&frame{typ: typeHello, hello: hello{tenant, epoch, pc.replica.DiskID}}); err != nil {
		return Position{}, err
	}
	f, err := pc.call(&frame{typ: typeSeal, epoch: epoch}, typePosition)
	if err == nil && f.position.DiskID != pc.replica.DiskID {
		err = fmt.Errorf("node %s: %w: %s", pc.replica.Node, ErrWrongDisk, f.position.DiskID)
	}
	return f.position, err
}

func (pc *peerConn) send(f *frame) error {
	if err := pc.conn.SetWriteDeadline(time.Now().Add(callTimeout)); err != nil {
		return fmt.Errorf("node %s: %w", pc.replica.Node, err)
	}
	pc.writeBuf = f.appendTo(pc.writeBuf[:0])
	if _, err := pc.conn.Write(pc.writeBuf); err != nil {
		return fmt.Errorf("send to node %s: %w", pc.replica.Node, err)
	}
	return nil
}

// receive reads the next frame. If it is an error frame, receive returns the error in
// it.
func (pc *peerConn) receive() (frame, error) {
	f, buf, err := readFrame(pc.r, pc.readBuf)
	pc.readBuf = buf
	if err == nil && f.typ == typeError {
		err = f.err
	}
	if err != nil {
		return frame{}, fmt.Errorf("node %s: %w", pc.replica.Node, err)
	}
	return f, nil
}

// call sends f and waits for a response of type want. The response's data is valid until the
// next call.
func (pc *peerConn) call(f *frame, want frameType) (frame, error) {
	if err := pc.send(f); err != nil {
		return frame{}, pc.peerErrorOr(err)
	}
	if err := pc.conn.SetReadDeadline(time.Now().Add(callTimeout)); err != nil {
		return frame{}, fmt.Errorf("node %s: %w", pc.replica.Node, err)
	}
	resp, err := pc.receive()
	if err == nil && resp.typ != want {
		err = fmt.Errorf("node %s: %w: unexpected response of type %d", pc.replica.Node, ErrProtocol, resp.typ)
	}
	return resp, err
}

// peerErrorOr returns the error that the peer sent before it closed the stream, or err if
// there is none.
func (pc *peerConn) peerErrorOr(err error) error {
	if pc.conn.SetReadDeadline(time.Now().Add(time.Second)) == nil {
		if _, peerErr := pc.receive(); peerErr != nil {
			return peerErr
		}
	}
	return err
}

// findPoint returns the last boundary between groups of records at or before record seq in the peer's replica.
func (pc *peerConn) findPoint(seq uint64) (Point, error) {
	f, err := pc.call(&frame{typ: typeFindPoint, seq: seq}, typePoint)
	if err == nil && f.seq != seq {
		err = fmt.Errorf("node %s: %w: response is for record %d, not %d", pc.replica.Node, ErrProtocol, f.seq, seq)
	}
	return f.point, err
}

// fetch reads the next records after p from the peer's replica. The chunk is empty if the replica ends
// at p.
func (pc *peerConn) fetch(p Point) (chunk, error) {
	f, err := pc.call(&frame{typ: typeFetch, point: p}, typeChunk)
	if err == nil && f.chunk.prev != p {
		err = fmt.Errorf("node %s: %w: response follows record %d, not %d", pc.replica.Node, ErrProtocol, f.chunk.prev.Seq, p.Seq)
	}
	return f.chunk, err
}

// truncate truncates the peer's replica and returns its new position.
func (pc *peerConn) truncate(t truncation) (Position, error) {
	f, err := pc.call(&frame{typ: typeTruncate, truncate: t}, typePosition)
	return f.position, err
}

func (pc *peerConn) Close() error { return pc.conn.Close() }

// extent is the start and the end of a replica.
type extent struct{ base, head Point }

func (p *Position) extent() extent { return extent{p.Base, p.Point} }

// findCommonPoint returns the last point that the local journal and the peer's replica share,
// using binary search over the range that both retain. found is false if there is no such point.
func findCommonPoint(local *cursor, localExtent extent, conn *peerConn, peerExtent extent) (at Point, found bool, err error) {
	lo, hi := max(localExtent.base.Seq, peerExtent.base.Seq), min(localExtent.head.Seq, peerExtent.head.Seq)
	if lo > hi {
		return Point{}, false, nil
	}
	compareAt := func(seq uint64) (Point, bool, error) {
		p, err := conn.findPoint(seq)
		if err != nil {
			return Point{}, false, err
		}
		if p.Seq <= localExtent.base.Seq { // The point precedes the local journal, so there is nothing to read.
			return p, p == localExtent.base, nil
		}
		q, err := local.lastBatchBoundaryAtOrBefore(p.Seq)
		return p, p == q, err
	}
	if p, shared, err := compareAt(hi); err != nil || shared {
		return p, shared, err
	}
	if at, found, err = compareAt(lo); err != nil || !found {
		return Point{}, false, err
	}
	for hi-lo > 1 {
		mid := lo + (hi-lo)/2
		p, shared, err := compareAt(mid)
		switch {
		case err != nil:
			return Point{}, false, err
		case p.Seq <= lo:
			lo = mid
		case shared:
			at, lo = p, mid
		default:
			hi = p.Seq
		}
	}
	return at, true, nil
}
