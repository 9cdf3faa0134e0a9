package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
	"go.uber.org/zap"
)

// OwnerConfig configures a call of Own.
type OwnerConfig struct {
	Tenant     bulkhead.TenantID
	Epoch      bulkhead.Epoch // epoch of the preceding FailoverRequest
	Voters     []command.Replica
	Learners   []command.Replica
	WorkerConn net.Conn // socket on which the worker sends what it writes; Own closes it
	// Promote asks Raft to replace the voters was by want, in which a learner has
	// become a voter. It returns the copies in force afterwards, whether or not they
	// are want. It must fail if the present voters are not was, so that an answer also
	// settles earlier calls. After an error it is called again; until it succeeds,
	// records are acknowledged only when a quorum of both sets holds them. nil =
	// learners are never promoted.
	Promote func(ctx context.Context, was []command.Replica, want Replicas) (Replicas, error)
	// IsRemoved reports whether a voter's node was removed for good; the next learner then
	// replaces that voter. nil = no node is ever removed.
	IsRemoved func(voter command.Replica) bool
	// Updates delivers the voters and learners whenever they change in the replicated
	// state. nil = only Promote changes them.
	Updates <-chan Replicas
}

const (
	ringBytes    = 256 << 10 // size of the latest data kept in memory; slower peers are sent data from the files
	promoteRetry = time.Second
)

// Replicate sends the worker's journal to the other nodes, and tells the worker up to which
// record a quorum holds it. The epoch must have been taken over on this node. Own
// returns nil when the worker closes the socket, ErrFenced when a newer epoch begins,
// or the error of ctx.
//
// If this node is a voter, Own counts it as a holder of every record: the worker must
// also wait for its own sync. Own reports nothing before a quorum holds the first
// record of the epoch, because older records are safe only from then on.
func (k *Store) Replicate(ctx context.Context, cfg OwnerConfig) error {
	defer cfg.WorkerConn.Close()
	b, err := k.book(cfg.Tenant)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	o := &owner{k: k, b: b, cfg: cfg, stop: stop, self: command.Replica{Node: k.cfg.Node, DiskID: k.receiver},
		set: Replicas{cfg.Voters, cfg.Learners}, peers: map[command.Replica]*peer{},
		changed: make(chan struct{}), wakeAck: make(chan struct{}, 1)}
	if err := b.beginOwn(o); err != nil {
		return err
	}
	defer b.endOwn(o)
	defer context.AfterFunc(ctx, func() { cfg.WorkerConn.Close() })()
	o.reconcile(ctx)
	o.tasks.Go(func() { o.tellWorker(ctx) })
	o.tasks.Go(func() { o.promote(ctx) })
	o.tasks.Go(func() { o.follow(ctx) })
	err = o.readPieces()
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	stop(err)
	o.tasks.Wait()
	if err != nil {
		return fmt.Errorf("own journal of %s in epoch %d: %w", cfg.Tenant, cfg.Epoch, err)
	}
	return nil
}

// owner is the state of one call of Own.
type owner struct {
	k     *Store
	b     *book
	cfg   OwnerConfig
	stop  context.CancelCauseFunc
	self  command.Replica
	tasks sync.WaitGroup

	mu        sync.Mutex
	head      Point  // end of the worker's journal
	first     uint64 // first record of the epoch; 0 = not written yet
	newest    uint64 // segment that contains head
	set       Replicas
	pending   []command.Replica // proposed voters that may already be in force; nil = none
	was       []command.Replica // voters that the pending proposal replaces
	want      Replicas          // copies that the pending proposal asks for
	peers     map[command.Replica]*peer
	recent    []run // latest data of the worker, without gaps
	bytes     int   // size of the data in recent
	committed uint64
	damage    error         // damage of this node's own copy; nil = none known
	changed   chan struct{} // closed and replaced when a field above changes

	wakeAck chan struct{}
}

func (b *book) beginOwn(o *owner) error {
	b.ownMu.Lock()
	defer b.ownMu.Unlock()
	if b.free != o.cfg.Epoch || b.free == 0 {
		return fmt.Errorf("%w: epoch %d is not taken over here", ErrFenced, o.cfg.Epoch)
	}
	if b.own != nil {
		return fmt.Errorf("%w: epoch %d has an owner", ErrBusy, o.cfg.Epoch)
	}
	b.own, o.head = o, b.taken.Point
	return nil
}

func (b *book) endOwn(o *owner) {
	b.ownMu.Lock()
	defer b.ownMu.Unlock()
	if b.own == o {
		b.own = nil
	}
}

// changedLocked wakes every goroutine that waits on o.changed. o.mu must be held.
func (o *owner) changedLocked() {
	close(o.changed)
	o.changed = make(chan struct{})
}

// readPieces reads the worker's journal data from the socket until the socket is
// closed. The worker is not trusted: data that does not continue its journal is an
// error, which ends Own.
func (o *owner) readPieces() error {
	var h segment.Header
	var buf []byte
	for {
		p, again, err := control.ReadChunk(o.cfg.WorkerConn, buf)
		buf = again
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := o.takePiece(&h, p); err != nil {
			return fmt.Errorf("piece at offset %d of segment %d: %w", p.Offset, p.Segment, err)
		}
	}
}

func (o *owner) takePiece(h *segment.Header, p control.JournalChunk) (err error) {
	groups := p.Data
	if p.Offset == 0 {
		if *h, err = segment.ParseHeader(p.Data); err != nil {
			return err
		}
		groups = groups[segment.SectorSize:]
	} else if h.First != p.Segment {
		if *h, err = o.ownHeader(p.Segment); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if h.First != p.Segment || p.Offset == 0 && (h.First != o.head.Seq+1 || h.Chain != o.head.Hash) {
		return fmt.Errorf("%w: header of record %d behind %d", ErrProtocol, h.First, o.head.Seq)
	}
	parsed, err := parseGroups(h, o.head, groups, o.cfg.Epoch, o.cfg.Epoch)
	if err != nil || len(parsed) == 0 {
		return err
	}
	if o.first == 0 {
		o.first = parsed[0].First
	}
	r := run{prev: o.head, segment: p.Segment, offset: p.Offset, data: slices.Clone(p.Data)}
	last := parsed[len(parsed)-1]
	o.head, o.newest = Point{last.Last, last.Chain}, p.Segment
	o.recent, o.bytes = append(o.recent, r), o.bytes+len(r.data)
	for o.bytes > ringBytes && len(o.recent) > 1 {
		o.bytes -= len(o.recent[0].data)
		o.recent[0].data = nil
		o.recent = o.recent[1:]
	}
	for _, p := range o.peers {
		p.nudge()
	}
	o.commitLocked()
	o.changedLocked()
	return nil
}

func (o *owner) ownHeader(first uint64) (segment.Header, error) {
	dir, err := o.openDir()
	if err != nil {
		return segment.Header{}, err
	}
	defer dir.Close()
	w := walker{dir: dir}
	defer w.Close()
	if err := w.open(first); err != nil {
		return segment.Header{}, err
	}
	return w.h, nil
}

func (o *owner) openDir() (Dir, error) {
	dir, err := o.k.fs.OpenDir(o.k.cfg.Dir(o.cfg.Tenant), false)
	if err != nil {
		return nil, fmt.Errorf("open the journal's folder: %w", err)
	}
	return dir, nil
}

// heldLocked returns the last record up to which a quorum of the voters holds the
// journal. o.mu must be held.
func (o *owner) heldLocked(voters []command.Replica) uint64 {
	return held(voters, o.self, o.head.Seq, func(r command.Replica) uint64 {
		if p := o.peers[r]; p != nil && p.counted {
			return p.acked
		}
		return 0
	})
}

// commitLocked updates o.committed: the last record held by a quorum of every set of
// voters that may be in force. o.mu must be held.
func (o *owner) commitLocked() {
	o.yieldLocked()
	seq := o.heldLocked(o.set.Voters)
	if o.pending != nil {
		seq = min(seq, o.heldLocked(o.pending))
	}
	if o.first == 0 || seq < o.first || seq <= o.committed {
		return
	}
	o.committed = seq
	o.changedLocked()
	select {
	case o.wakeAck <- struct{}{}:
	default:
	}
}

// tellWorker sends o.committed to the worker whenever it has grown.
func (o *owner) tellWorker(ctx context.Context) {
	for told := uint64(0); ; {
		select {
		case <-o.wakeAck:
		case <-ctx.Done():
			return
		}
		o.mu.Lock()
		seq := o.committed
		o.mu.Unlock()
		if seq == told {
			continue
		}
		if err := control.WriteAck(o.cfg.WorkerConn, seq); err != nil {
			if ctx.Err() == nil {
				o.k.log.Info("replication socket", zap.String("tenant", string(o.cfg.Tenant)), zap.Error(err))
			}
			return // readPieces notices the end of the socket
		}
		told = seq
	}
}

// follow adopts the changes of voters and learners from OwnerConfig.Updates.
func (o *owner) follow(ctx context.Context) {
	for {
		select {
		case set, ok := <-o.cfg.Updates:
			if !ok {
				<-ctx.Done()
				return
			}
			o.adopt(ctx, set, false)
		case <-ctx.Done():
			return
		}
	}
}

// adopt makes set the current voters and learners. answered means that no pending
// proposal can be in force any more.
func (o *owner) adopt(ctx context.Context, set Replicas, answered bool) {
	o.mu.Lock()
	if answered || sameSet(set.Voters, o.pending) {
		o.pending = nil
	}
	o.set = set
	o.commitLocked()
	o.changedLocked()
	o.mu.Unlock()
	o.reconcile(ctx)
}

// reconcile starts feeding new copies in the set and stops feeding removed ones.
func (o *owner) reconcile(ctx context.Context) {
	o.mu.Lock()
	defer o.mu.Unlock()
	want := slices.Concat(o.set.Voters, o.set.Learners, o.pending)
	for _, r := range want {
		if r.Node == o.self.Node || o.peers[r] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		p := &peer{o: o, to: r, cancel: cancel, wake: make(chan struct{}, 1)}
		o.peers[r] = p
		o.tasks.Go(func() { p.feed(ctx) })
	}
	for r, p := range o.peers {
		if !slices.Contains(want, r) {
			p.cancel()
			delete(o.peers, r)
		}
	}
}
