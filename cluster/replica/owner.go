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

// OwnerConfig configures a call of Store.Replicate.
type OwnerConfig struct {
	Tenant     bulkhead.TenantID
	Epoch      bulkhead.Epoch // epoch of the preceding Store.Failover
	Voters     []command.Replica
	Learners   []command.Replica
	WorkerConn net.Conn // socket on which the worker sends its journal writes; Replicate closes it
	// Promote proposes to Raft that the voters previous be replaced by want, in which a learner
	// has become a voter. It returns the replica set that is in effect afterwards, whether or not
	// that is want. The proposal must not be applied unless the current voters equal previous, so
	// that a result also settles earlier calls. After an error Promote is called again, and until
	// it succeeds, records are acknowledged only when a quorum of both sets holds them. If Promote
	// is nil, learners are never promoted.
	Promote func(ctx context.Context, previous []command.Replica, want Replicas) (Replicas, error)
	// IsRemoved reports whether a voter's node has been removed from the cluster, in which case
	// the next promoted learner replaces that voter. It may be nil.
	IsRemoved func(voter command.Replica) bool
	// Updates delivers the voters and learners whenever they change in the cluster state. If it is
	// nil, only Promote changes them.
	Updates <-chan Replicas
}

const (
	// maxRecentChunkBytes is how much of the newest journal data is kept in memory. Peers that are
	// further behind are served from the files.
	maxRecentChunkBytes = 256 << 10
	promoteRetryDelay   = time.Second // pause after a failed attempt to make a learner a voter
)

// Replicate sends the worker's journal to the other nodes, and reports to the worker up to which
// record a quorum holds it. Failover must have succeeded for the epoch on this node. Replicate
// returns nil when the worker closes the socket, ErrFenced when a newer epoch begins, or ctx's
// error.
//
// If this node is a voter, Replicate assumes that it holds every record, so the worker must also
// wait for its own sync. Nothing is acknowledged until a quorum holds the first record of the
// epoch, because records of older epochs are safe only from then on.
func (st *Store) Replicate(ctx context.Context, cfg OwnerConfig) error {
	defer cfg.WorkerConn.Close()
	tr, err := st.replicaFor(cfg.Tenant)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	o := &owner{store: st, replica: tr, cfg: cfg, stop: stop, self: command.Replica{Node: st.cfg.Node, DiskID: st.diskID},
		replicas: Replicas{cfg.Voters, cfg.Learners}, peers: map[command.Replica]*peer{},
		changed: make(chan struct{}), wakeAckSender: make(chan struct{}, 1)}
	if err := tr.registerOwner(o); err != nil {
		return err
	}
	defer tr.unregisterOwner(o)
	defer context.AfterFunc(ctx, func() { cfg.WorkerConn.Close() })()

	o.reconcilePeers(ctx)
	o.tasks.Go(func() { o.sendAcks(ctx) })
	o.tasks.Go(func() { o.promoteLoop(ctx) })
	o.tasks.Go(func() { o.watchReplicaSetUpdates(ctx) })

	err = o.readChunks()
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	stop(err)
	o.tasks.Wait()
	if err != nil {
		return fmt.Errorf("replicate journal of %s in epoch %d: %w", cfg.Tenant, cfg.Epoch, err)
	}
	return nil
}

// owner is the state of one call of Replicate: the sending side of a journal's replication.
type owner struct {
	store   *Store
	replica *tenantReplica
	cfg     OwnerConfig
	stop    context.CancelCauseFunc
	self    command.Replica
	tasks   sync.WaitGroup

	mu               sync.Mutex
	head             Point             // end of the worker's journal
	epochFirstSeq    uint64            // sequence number of the first record of this epoch; 0 until it is written
	newestSegmentSeq uint64            // sequence number of the first record in the newest segment
	replicas         Replicas          // current voters and learners
	proposedVoters   []command.Replica // proposed voters, which may already be in effect; nil if there is no proposal
	previousVoters   []command.Replica // voters that the pending proposal replaces
	proposedReplicas Replicas          // voters and learners that the pending Raft proposal requests
	peers            map[command.Replica]*peer
	recentChunks     []chunk       // the newest contiguous chunks of the journal
	recentChunkBytes int           // size of the data in recentChunks
	committedSeq     uint64        // sequence number of the last record that a quorum has stored
	damageErr        error         // damage found in this node's own replica, if any
	changed          chan struct{} // closed and replaced when a field above changes

	wakeAckSender chan struct{} // wakes sendAcks when committedSeq advances
}

// registerOwner records o as the sender that replicates the tenant's journal from this node. It fails unless
// the failover to o's epoch has completed.
func (tr *tenantReplica) registerOwner(o *owner) error {
	tr.ownerMu.Lock()
	defer tr.ownerMu.Unlock()
	if tr.failoverCompletedEpoch != o.cfg.Epoch || tr.failoverCompletedEpoch == 0 {
		return fmt.Errorf("%w: no failover to epoch %d has completed on this node", ErrFenced, o.cfg.Epoch)
	}
	if tr.owner != nil {
		return fmt.Errorf("%w: epoch %d is already being replicated", ErrBusy, o.cfg.Epoch)
	}
	tr.owner, o.head = o, tr.failoverPos.Point
	return nil
}

func (tr *tenantReplica) unregisterOwner(o *owner) {
	tr.ownerMu.Lock()
	defer tr.ownerMu.Unlock()
	if tr.owner == o {
		tr.owner = nil
	}
}

// notifyLocked wakes every goroutine that waits on o.changed. o.mu must be held.
func (o *owner) notifyLocked() {
	close(o.changed)
	o.changed = make(chan struct{})
}

// readChunks reads the worker's journal writes from the socket until it is closed. The worker is
// not trusted: data that does not continue its journal is an error, which ends Replicate.
func (o *owner) readChunks() error {
	var h segment.Header
	var buf []byte
	for {
		p, nextBuf, err := control.ReadChunk(o.cfg.WorkerConn, buf)
		buf = nextBuf
		if isConnClosed(err) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := o.acceptChunk(&h, p); err != nil {
			return fmt.Errorf("chunk at offset %d of segment %d: %w", p.Offset, p.Segment, err)
		}
	}
}

// isConnClosed reports whether err means that either side has closed the connection.
func isConnClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe)
}

// acceptChunk validates a chunk from the worker, buffers it and wakes the peers. h caches the
// header of the current segment between calls.
func (o *owner) acceptChunk(h *segment.Header, p control.JournalChunk) (err error) {
	groups := p.Data
	if p.Offset == 0 {
		if *h, err = segment.ParseHeader(p.Data); err != nil {
			return err
		}
		groups = groups[segment.SectorSize:]
	} else if h.First != p.Segment {
		if *h, err = o.readLocalHeader(p.Segment); err != nil {
			return err
		}
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	continuesJournal := h.First == o.head.Seq+1 && h.Chain == o.head.Hash
	badNewSegment := p.Offset == 0 && !continuesJournal
	if h.First != p.Segment || badNewSegment {
		return fmt.Errorf("%w: segment header for record %d follows record %d", ErrProtocol, h.First, o.head.Seq)
	}
	parsed, err := parseRecordGroups(h, o.head, groups, o.cfg.Epoch, o.cfg.Epoch)
	if err != nil || len(parsed) == 0 {
		return err
	}
	if o.epochFirstSeq == 0 {
		o.epochFirstSeq = parsed[0].First
	}

	accepted := chunk{prev: o.head, segmentFirstSeq: p.Segment, offset: p.Offset, data: slices.Clone(p.Data)}
	last := parsed[len(parsed)-1]
	o.head, o.newestSegmentSeq = Point{last.Last, last.Chain}, p.Segment
	o.recentChunks = append(o.recentChunks, accepted)
	o.recentChunkBytes += len(accepted.data)
	for o.recentChunkBytes > maxRecentChunkBytes && len(o.recentChunks) > 1 {
		o.recentChunkBytes -= len(o.recentChunks[0].data)
		o.recentChunks[0].data = nil
		o.recentChunks = o.recentChunks[1:]
	}

	for _, peer := range o.peers {
		peer.wakeUp()
	}
	o.advanceCommitLocked()
	o.notifyLocked()
	return nil
}

// readLocalHeader reads the header of the local segment that starts with record first.
func (o *owner) readLocalHeader(first uint64) (segment.Header, error) {
	dir, err := o.openDir()
	if err != nil {
		return segment.Header{}, err
	}
	defer dir.Close()
	cur := cursor{dir: dir}
	defer cur.Close()
	if err := cur.openSegment(first); err != nil {
		return segment.Header{}, err
	}
	return cur.header, nil
}

func (o *owner) openDir() (Dir, error) {
	dir, err := o.store.fs.OpenDir(o.store.cfg.Dir(o.cfg.Tenant), false)
	if err != nil {
		return nil, fmt.Errorf("open journal directory: %w", err)
	}
	return dir, nil
}

// quorumSeqLocked returns the last record up to which a quorum of the voters holds the
// journal. o.mu must be held.
func (o *owner) quorumSeqLocked(voters []command.Replica) uint64 {
	return quorumSeq(voters, o.self, o.head.Seq, func(r command.Replica) uint64 {
		if p := o.peers[r]; p != nil && p.countsForQuorum {
			return p.ackedSeq
		}
		return 0
	})
}

// advanceCommitLocked advances o.committedSeq to the last record that is on a quorum of every voter
// set that may be in effect. o.mu must be held.
func (o *owner) advanceCommitLocked() {
	o.maybeStepDownLocked()
	seq := o.quorumSeqLocked(o.replicas.Voters)
	if o.proposedVoters != nil {
		seq = min(seq, o.quorumSeqLocked(o.proposedVoters))
	}
	if o.epochFirstSeq == 0 || seq < o.epochFirstSeq || seq <= o.committedSeq {
		return
	}
	o.committedSeq = seq
	o.notifyLocked()
	select {
	case o.wakeAckSender <- struct{}{}:
	default:
	}
}

// sendAcks sends o.committedSeq to the worker whenever it has grown.
func (o *owner) sendAcks(ctx context.Context) {
	for acked := uint64(0); ; {
		select {
		case <-o.wakeAckSender:
		case <-ctx.Done():
			return
		}
		o.mu.Lock()
		seq := o.committedSeq
		o.mu.Unlock()
		if seq == acked {
			continue
		}
		if err := control.WriteAck(o.cfg.WorkerConn, seq); err != nil {
			if ctx.Err() == nil {
				o.store.log.Info("failed to acknowledge records to the worker", zap.String("tenant", string(o.cfg.Tenant)), zap.Error(err))
			}
			return // readChunks detects the closed socket.
		}
		acked = seq
	}
}

// watchReplicaSetUpdates applies the changes of voters and learners from OwnerConfig.Updates.
func (o *owner) watchReplicaSetUpdates(ctx context.Context) {
	for {
		select {
		case set, ok := <-o.cfg.Updates:
			if !ok {
				<-ctx.Done()
				return
			}
			o.setReplicas(ctx, set, false)
		case <-ctx.Done():
			return
		}
	}
}

// setReplicas makes set the current voters and learners. settled means that set is Raft's answer to the
// pending proposal to promote a learner, so that this proposal is no longer in doubt.
func (o *owner) setReplicas(ctx context.Context, set Replicas, settled bool) {
	o.mu.Lock()
	if settled || sameSet(set.Voters, o.proposedVoters) {
		o.proposedVoters = nil
	}
	o.replicas = set
	o.advanceCommitLocked()
	o.notifyLocked()
	o.mu.Unlock()
	o.reconcilePeers(ctx)
}

// reconcilePeers starts replicating to new members of the replica set and stops for removed members.
func (o *owner) reconcilePeers(ctx context.Context) {
	o.mu.Lock()
	defer o.mu.Unlock()
	want := slices.Concat(o.replicas.Voters, o.replicas.Learners, o.proposedVoters)
	for _, r := range want {
		if r.Node == o.self.Node || o.peers[r] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		p := &peer{owner: o, replica: r, cancel: cancel, wake: make(chan struct{}, 1)}
		o.peers[r] = p
		o.tasks.Go(func() { p.run(ctx) })
	}
	for r, p := range o.peers {
		if !slices.Contains(want, r) {
			p.cancel()
			delete(o.peers, r)
		}
	}
}
