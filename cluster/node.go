package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

// Node is a running member of the Raft cluster. It is safe for concurrent use.
type Node struct {
	cfg                Config
	fsm                *fsm
	disk               *disk
	memberContacts     *memberContactTracker
	raftConns          io.Closer  // closes the Raft connections
	raft               *raft.Raft // nil until raft has started
	lastLogIndexAtOpen uint64     // last log index on disk when the node was opened

	restoreMu      sync.RWMutex // write-locked during RestoreSnapshot, which would discard concurrent commands
	checksums      checksumHistory
	stateWatchers  watchers        // notified when the state changes
	stateChanged   <-chan struct{} // returned by Changed
	leaderWatchers watchers        // notified when the leader changes
	leaderChanges  atomic.Uint64   // number of leaders observed since the start

	membershipMu   sync.Mutex    // serializes membership changes
	purgeSemaphore chan struct{} // semaphore that serializes calls of Purge

	membershipChanged chan struct{} // signals persistMembershipLoop; capacity 1
	noopEntryRequests chan struct{} // signals notifyFollowersOfCommitLoop; capacity 1
	failedCh          chan struct{} // closed when the node stops because of a failure
	done              chan struct{} // closed by Close
	closeOnce         sync.Once
	closeErr          error
	backgroundTasks   sync.WaitGroup // the node's background goroutines
	raftCalls         sync.WaitGroup // goroutines that wait for raft on behalf of a caller

	mu         sync.Mutex
	closed     bool  // Close or Abort was called
	failureErr error // the failure that stopped the node, if any
}

// Open starts the node on the directory cfg.Dir. An empty directory becomes a new
// cluster with this node as its only voter; with Config.Join the node waits until a
// leader adds it.
//
// If the node is the only member, Open returns when the node leads and has applied every
// committed entry. Otherwise it returns when the node has applied the entries that it knows to be
// committed, even if there is no leader. ctx limits only Open itself.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	n, err := start(cfg, []string{cfg.NodeID})
	if err != nil {
		return nil, fmt.Errorf("open cluster node: %w", err)
	}
	ready := n.waitUntilReplayed
	if n.IsSoleMember() {
		ready = n.waitUntilLeader
	}
	if err := ready(ctx); err != nil {
		return nil, fmt.Errorf("open cluster node: %w", errors.Join(err, n.Close()))
	}
	return n, nil
}

// start starts a node without waiting for a leader. An empty directory is bootstrapped with the given
// voters.
func start(cfg Config, voters []string) (n *Node, err error) {
	stream := cfg.Stream
	defer func() {
		if err != nil && stream != nil {
			err = errors.Join(err, stream.Close())
		}
	}()
	if cfg, err = cfg.withDefaults(); err != nil {
		return nil, err
	}
	n = &Node{
		cfg:               cfg,
		membershipChanged: make(chan struct{}, 1),
		noopEntryRequests: make(chan struct{}, 1),
		purgeSemaphore:    make(chan struct{}, 1),
		failedCh:          make(chan struct{}),
		done:              make(chan struct{}),
	}
	n.stateChanged, _ = n.Watch()
	n.fsm = &fsm{state: state.New(), onApply: n.afterApply, onFailure: n.fail, onMembershipChange: n.notifyMembershipChanged}
	log := newRaftLog(cfg.Log.Named("raft"))
	if n.disk, err = openDisk(&cfg, log, n.fail); err != nil {
		return nil, err
	}
	n.memberContacts = newContactTracker(n.disk.logs.lastIndex.Load, 2*cfg.scaleDuration(heartbeatTimeout))
	if err := n.startRaft(log, voters); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	n.backgroundTasks.Go(n.persistMembershipLoop)
	n.backgroundTasks.Go(n.observeLeaderLoop)
	n.backgroundTasks.Go(n.notifyFollowersOfCommitLoop)
	n.backgroundTasks.Go(n.probeDiskLoop)
	n.notifyMembershipChanged()
	return n, nil
}

func (n *Node) startRaft(log *raftLogger, voters []string) error {
	trans, conns := n.cfg.newTransport(log, n.memberContacts)
	n.raftConns = conns
	rc := n.cfg.raftConfig(log)
	if err := n.prepareDisk(rc, trans, voters); err != nil {
		return err
	}
	var err error
	if n.raft, err = raft.NewRaft(rc, n.fsm, n.disk.logs, n.disk.stableStore, n.disk.snapshots, trans); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.fsm.raftStarted.Store(true)
	if cause := n.fsm.restoreErr.Load(); cause != nil {
		return *cause // raft fell back to an older snapshot, but the entries between the two may be gone
	}
	return nil
}

// prepareDisk verifies the directory and bootstraps or recovers it so that raft can start.
func (n *Node) prepareDisk(rc *raft.Config, trans raft.Transport, voters []string) error {
	fresh, err := n.disk.checkIdentity(n.cfg.NodeID)
	if err != nil {
		return err
	}
	switch {
	case fresh && (n.cfg.Join || n.disk.isJoining()):
		err = n.disk.markJoining()
	case fresh:
		err = raft.BootstrapCluster(rc, n.disk.logs, n.disk.stableStore, n.disk.snapshots, trans, votersConfiguration(voters))
	default:
		err = errors.Join(n.disk.clearJoining(), n.disk.applyPeersFile(rc, trans, n.cfg.NodeID))
	}
	if err != nil {
		return fmt.Errorf("prepare the Raft directory: %w", err)
	}
	if n.lastLogIndexAtOpen, err = n.disk.prepareLogReplay(); err != nil {
		return err
	}
	return n.disk.writeNodeID(n.cfg.NodeID)
}

// votersConfiguration returns a Raft configuration with the given voters.
func votersConfiguration(voters []string) (c raft.Configuration) {
	for _, id := range voters {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id),
		})
	}
	return c
}

// IsSoleMember reports whether this node is the only member in Raft's latest configuration. No
// other node can become the leader then.
func (n *Node) IsSoleMember() bool {
	servers := n.raft.GetConfiguration().Configuration().Servers
	return len(servers) == 1 && string(servers[0].ID) == n.cfg.NodeID
}

// waitUntilLeader starts an election immediately and waits until this node is the leader and has
// applied all committed entries.
func (n *Node) waitUntilLeader(ctx context.Context) error {
	// Raft has no call that starts an election, but a follower checks for a leader immediately
	// when its heartbeat timeout is reduced.
	timeouts := n.raft.ReloadableConfig()
	timeouts.HeartbeatTimeout--
	if err := n.raft.ReloadConfig(timeouts); err != nil {
		return fmt.Errorf("start an election: %w", err)
	}

	for leads := false; !leads; {
		select {
		case leads = <-n.raft.LeaderCh():
		case <-ctx.Done():
			return fmt.Errorf("wait for leadership: %w", ctx.Err())
		}
	}
	err := n.callRaft(ctx, "wait for the committed log", func() error { return n.raft.Barrier(0).Error() })
	return errors.Join(err, n.stopReason())
}

// waitUntilReplayed waits until every entry that the disk marks as committed has been applied.
func (n *Node) waitUntilReplayed(ctx context.Context) error {
	if err := n.waitApplied(ctx, n.raft.AppliedIndex()); err != nil {
		return fmt.Errorf("apply the committed log: %w", err)
	}
	return n.stopReason()
}

// State returns the state that this node has applied so far; it changes with every
// applied command.
func (n *Node) State() *state.State { return n.fsm.state }

// OpenedAt returns the last log index that was on disk when the node was opened. An
// unexpectedly low index shows that the disk was rolled back.
func (n *Node) OpenedAt() uint64 { return n.lastLogIndexAtOpen }

// Healthy returns nil if the node is running and a leader is known. Otherwise it returns the reason.
func (n *Node) Healthy() error {
	if err := n.stopReason(); err != nil {
		return err
	}
	if _, id := n.raft.LeaderWithID(); id == "" {
		return errors.New("the cluster has no leader")
	}
	return nil
}

// stopReason returns nil while the node is running, and otherwise why it stopped.
func (n *Node) stopReason() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.failureErr != nil:
		return fmt.Errorf("%w: %w", errStopped, n.failureErr)
	case n.closed:
		return errClosed
	}
	return nil
}

// fail stops the node permanently. Only the first call has an effect. It closes the connections
// immediately, so that other nodes stop receiving heartbeats even if the process is slow to exit.
func (n *Node) fail(err error) {
	n.mu.Lock()
	first := n.failureErr == nil
	if first {
		n.failureErr = err
	}
	n.mu.Unlock()
	if first {
		close(n.failedCh)
		n.spawn(func() { _ = n.raftConns.Close() })
		n.cfg.Log.Error("cluster node stops itself", zap.Error(err))
		n.cfg.FailStop(err)
	}
}

// afterApply runs after every applied command and after a restore.
func (n *Node) afterApply() {
	n.checksumIfDue()
	n.cfg.OnApply(n.fsm.state)
	n.stateWatchers.notify()
}

// withProposeTimeout returns ctx with a deadline of at most Config.ProposeTimeout from now.
func (n *Node) withProposeTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, n.cfg.ProposeTimeout)
}

// raftTimeout converts the deadline of ctx to a timeout for raft, to which 0 means no limit. It returns
// 0 if ctx has no deadline, and otherwise at least 1 ns.
func raftTimeout(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return max(time.Until(deadline), time.Nanosecond)
}
