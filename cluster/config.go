package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

// Config configures a node; see Open.
type Config struct {
	NodeID string // name and Raft address of the node; required, 1 to 128 bytes, permanent
	Dir    string // directory for the node's files; required, created with mode 0700 if missing
	// Version is the build's version, which is recorded in saved snapshots.
	Version string
	Log     *zap.Logger // nil disables logging

	// Stream carries the connections between nodes. The node closes it when it stops,
	// also if Open fails. nil: no connections, for a cluster of one node.
	Stream Stream

	// Join makes a node with an empty directory wait until a leader adds it with
	// AddNonvoter, instead of starting a new cluster. It has no effect on a directory
	// that already has a log.
	Join bool
	// RaftMultiplier scales Raft's timeouts for slow machines. It ranges from 1 to 10, and 0 means 1.
	// At 1, a lost leader is replaced in about a second.
	RaftMultiplier int
	// Forward sends an encoded command to the leader's HandleForward. It must return when ctx is
	// done. A *bulkhead.Error with the code node_unreachable means that nothing was sent; after any
	// other error, the command may have been applied. If Forward is nil, only the leader accepts
	// proposals.
	Forward func(ctx context.Context, leader string, raw []byte) (ForwardResult, error)
	// StableFor is how long a member must stay caught up with the leader before Promote accepts it.
	// The default is 10 s.
	StableFor time.Duration

	// OnApply is called after each applied command, including those replayed by Open, and after a
	// restore. It returns before the command's Propose does, so a table that OnApply maintains
	// reflects every acknowledged command. It runs on the goroutine that applies commands, so it must
	// be fast and must not call methods of the Node.
	OnApply func(*state.State)

	// FailStop is called once, from any goroutine, when the node cannot write its log or apply a
	// command. It should exit the process with status 3. If it returns, the node rejects all further
	// proposals and Healthy returns the cause.
	FailStop func(error)

	ProposeTimeout    time.Duration // maximum duration of Propose; default 5 s
	StallTimeout      time.Duration // maximum duration of one write to the log; default 2 s
	SnapshotThreshold uint64        // number of commands between two snapshots; default 16384
	SnapshotInterval  time.Duration // how often SnapshotThreshold is checked; default 2 min

	// BeforeWrite lets tests simulate a slow or failing disk. If set, it is called before every write
	// of a log entry or vote. Its duration counts toward StallTimeout, and its error fails the write.
	BeforeWrite func() error
}

// Stream accepts connections from other nodes and dials them. It must authenticate its peers, because
// any peer that can connect can vote.
type Stream interface {
	net.Listener
	// DialNode connects to the node with the given ID within the timeout.
	DialNode(id string, timeout time.Duration) (net.Conn, error)
}

const (
	maxAppendEntries  = 256
	trailingLogs      = 32768 // number of log entries that are kept after a snapshot, for lagging members
	maxNodeIDBytes    = 128
	maxRaftMultiplier = 10

	heartbeatTimeout   = 500 * time.Millisecond
	leaderLeaseTimeout = 250 * time.Millisecond
)

func (c Config) withDefaults() (Config, error) {
	if c.NodeID == "" || len(c.NodeID) > maxNodeIDBytes {
		return c, errors.New("the node ID must have 1 to 128 bytes")
	}
	if c.Dir == "" {
		return c, errors.New("no directory")
	}
	if c.FailStop == nil {
		return c, errors.New("no FailStop")
	}
	if c.RaftMultiplier < 0 || c.RaftMultiplier > maxRaftMultiplier {
		return c, fmt.Errorf("raft multiplier %d: must be between 1 and %d", c.RaftMultiplier, maxRaftMultiplier)
	}
	c.RaftMultiplier = max(c.RaftMultiplier, 1)
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	if c.OnApply == nil {
		c.OnApply = func(*state.State) {}
	}
	if c.ProposeTimeout <= 0 {
		c.ProposeTimeout = 5 * time.Second
	}
	if c.StallTimeout <= 0 {
		c.StallTimeout = 2 * time.Second
	}
	if c.StableFor <= 0 {
		c.StableFor = 10 * time.Second
	}
	if c.SnapshotThreshold == 0 {
		c.SnapshotThreshold = 16384
	}
	if c.SnapshotInterval <= 0 {
		c.SnapshotInterval = 2 * time.Minute
	}
	return c, nil
}

// raftConfig returns the configuration of the Raft library.
func (c *Config) raftConfig(log *raftLogger) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.NodeID)
	rc.Logger = log
	rc.HeartbeatTimeout, rc.LeaderLeaseTimeout = c.scaleDuration(heartbeatTimeout), c.scaleDuration(leaderLeaseTimeout)
	rc.ElectionTimeout = rc.HeartbeatTimeout
	rc.CommitTimeout = 50 * time.Millisecond
	rc.MaxAppendEntries = maxAppendEntries
	rc.BatchApplyCh = false // at shutdown raft never completes buffered calls, so Close would hang
	rc.SnapshotThreshold = c.SnapshotThreshold
	rc.SnapshotInterval = c.SnapshotInterval
	rc.TrailingLogs = trailingLogs
	rc.NoLegacyTelemetry = true
	rc.ShutdownOnRemove = false // a removed node keeps running and reports its removal
	rc.RestoreCommittedLogs = true
	return rc
}

// scaleDuration returns d multiplied by RaftMultiplier.
func (c *Config) scaleDuration(d time.Duration) time.Duration {
	return d * time.Duration(c.RaftMultiplier)
}
