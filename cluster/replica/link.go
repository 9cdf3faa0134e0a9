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

// callTimeout is the time limit for one request to a keeper, which may have to end a
// worker or read a segment before it answers.
const callTimeout = 20 * time.Second

// link is a stream to the keeper of another node, for one tenant and epoch. It
// is not safe for concurrent use.
type link struct {
	to   command.Replica
	conn net.Conn
	r    *bufio.Reader
	buf  []byte
	out  []byte
}

// dial opens a stream to the keeper of a node, seals the copy there with the epoch and
// returns where the copy ends.
func (k *Store) dial(ctx context.Context, to command.Replica, tenant bulkhead.TenantID, epoch bulkhead.Epoch) (*link, Position, error) {
	conn, err := k.cfg.Open(ctx, to.Node)
	if err != nil {
		return nil, Position{}, fmt.Errorf("reach node %s: %w", to.Node, err)
	}
	l := &link{to: to, conn: conn, r: bufio.NewReader(conn)}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	pos, err := l.begin(tenant, epoch)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, Position{}, err
	}
	return l, pos, nil
}

func (l *link) begin(tenant bulkhead.TenantID, epoch bulkhead.Epoch) (Position, error) {
	if err := l.send(&frame{typ: typeHello, hello: hello{tenant, epoch, l.to.DiskID}}); err != nil {
		return Position{}, err
	}
	f, err := l.call(&frame{typ: typeSeal, epoch: epoch}, typePosition)
	if err == nil && f.position.DiskID != l.to.DiskID {
		err = fmt.Errorf("node %s: %w: %s", l.to.Node, ErrWrongDisk, f.position.DiskID)
	}
	return f.position, err
}

func (l *link) send(f *frame) error {
	if err := l.conn.SetWriteDeadline(time.Now().Add(callTimeout)); err != nil {
		return fmt.Errorf("node %s: %w", l.to.Node, err)
	}
	l.out = f.appendTo(l.out[:0])
	if _, err := l.conn.Write(l.out); err != nil {
		return fmt.Errorf("send to node %s: %w", l.to.Node, err)
	}
	return nil
}

// receive reads the next frame. If it is an error frame, receive returns the error in
// it.
func (l *link) receive() (frame, error) {
	f, buf, err := readFrame(l.r, l.buf)
	l.buf = buf
	if err == nil && f.typ == typeError {
		err = f.refusal
	}
	if err != nil {
		return frame{}, fmt.Errorf("node %s: %w", l.to.Node, err)
	}
	return f, nil
}

// call sends f and waits for an answer of type want. The answer's data is valid until
// the next call.
func (l *link) call(f *frame, want frameType) (frame, error) {
	if err := l.send(f); err != nil {
		return frame{}, l.explain(err)
	}
	if err := l.conn.SetReadDeadline(time.Now().Add(callTimeout)); err != nil {
		return frame{}, fmt.Errorf("node %s: %w", l.to.Node, err)
	}
	answer, err := l.receive()
	if err == nil && answer.typ != want {
		err = fmt.Errorf("node %s: %w: answers with frame %d", l.to.Node, ErrProtocol, answer.typ)
	}
	return answer, err
}

// explain returns the error that the peer sent before it closed the stream, or err if
// there is none.
func (l *link) explain(err error) error {
	if l.conn.SetReadDeadline(time.Now().Add(time.Second)) == nil {
		if _, why := l.receive(); why != nil {
			return why
		}
	}
	return err
}

// ask returns the last group end at or before record seq in the peer's copy.
func (l *link) ask(seq uint64) (Point, error) {
	f, err := l.call(&frame{typ: typeAsk, seq: seq}, typePoint)
	if err == nil && f.seq != seq {
		err = fmt.Errorf("node %s: %w: answers for record %d, not %d", l.to.Node, ErrProtocol, f.seq, seq)
	}
	return f.point, err
}

// fetch reads the groups after p in the peer's copy. The run is empty if the copy ends
// at p.
func (l *link) fetch(p Point) (run, error) {
	f, err := l.call(&frame{typ: typeFetch, point: p}, typeRun)
	if err == nil && f.run.prev != p {
		err = fmt.Errorf("node %s: %w: answers behind record %d, not %d", l.to.Node, ErrProtocol, f.run.prev.Seq, p.Seq)
	}
	return f.run, err
}

// cut truncates the peer's copy and returns where it then ends.
func (l *link) cut(t truncation) (Position, error) {
	f, err := l.call(&frame{typ: typeTruncate, truncate: t}, typePosition)
	return f.position, err
}

func (l *link) Close() error { return l.conn.Close() }

// extent is the beginning and the end of a copy.
type extent struct{ base, head Point }

func (p *Position) extent() extent { return extent{p.Base, p.Point} }

// common returns the last point that the local journal and the peer's copy have in
// common. found is false if there is none in the records that both still keep.
func common(local *walker, here extent, l *link, there extent) (at Point, found bool, err error) {
	lo, hi := max(here.base.Seq, there.base.Seq), min(here.head.Seq, there.head.Seq)
	if lo > hi {
		return Point{}, false, nil
	}
	same := func(seq uint64) (Point, bool, error) {
		p, err := l.ask(seq)
		if err != nil {
			return Point{}, false, err
		}
		if p.Seq <= here.base.Seq { // before the local journal: nothing to read
			return p, p == here.base, nil
		}
		q, err := local.lastPoint(p.Seq)
		return p, p == q, err
	}
	if p, is, err := same(hi); err != nil || is {
		return p, is, err
	}
	if at, found, err = same(lo); err != nil || !found {
		return Point{}, false, err
	}
	for hi-lo > 1 {
		mid := lo + (hi-lo)/2
		p, is, err := same(mid)
		switch {
		case err != nil:
			return Point{}, false, err
		case p.Seq <= lo:
			lo = mid
		case is:
			at, lo = p, mid
		default:
			hi = p.Seq
		}
	}
	return at, true, nil
}
