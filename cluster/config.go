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
	NodeID string // NodeID names the node and is its Raft address. Required, 1 to 128 bytes, never changes.
	Dir    string // Dir holds the node's files. Required; created if missing, with access for this user only.
	// Version of the build, for saved snapshots.
	Version string
	Log     *zap.Logger // Log receives the node's log; nil: no log.

	// Stream carries the connections between nodes. The node closes it when it stops,
	// also if Open fails. nil: no connections, for a cluster of one node.
	Stream Stream

	// Join makes a node with an empty directory wait until a leader adds it with
	// AddNonvoter, instead of starting a new cluster. It has no effect on a directory
	// that already has a log.
	Join bool
	// RaftMultiplier multiplies the cluster's timeouts, for slow machines: 1 to 10, 0
	// means 1. At 1 a lost leader is replaced in about a second.
	RaftMultiplier int
	// Forward sends an encoded command to the leader, where HandleForward processes it.
	// It must return when ctx ends. A *bulkhead.Error with the code "node_unreachable"
	// means that nothing was sent; after any other error the command may be applied.
	// nil: only the leader accepts proposals.
	Forward func(ctx context.Context, leader string, raw []byte) (ForwardResult, error)
	// StableFor is how long a member must keep up with the leader before Promote
	// accepts it as a voter. 0 means 10 s.
	StableFor time.Duration

	// OnApply is called after each applied command, before its Propose returns, and
	// after a restore. Commands that Open replays count too. It runs on the goroutine
	// that applies commands, so it must be quick and must not call the node. A table
	// that OnApply updates therefore includes every acknowledged command.
	OnApply func(*state.State)

	// FailStop is called once, from any goroutine, when the node must stop: it cannot
	// write its log, or cannot apply a command. FailStop should end the process (status
	// 3). Even if it returns, the node accepts no more proposals and Healthy returns
	// the reason.
	FailStop func(error)

	ProposeTimeout    time.Duration // longest time for a Propose whose context has no earlier deadline; 0 = 5 s
	StallTimeout      time.Duration // longest time for one write to the log; 0 = 2 s
	SnapshotThreshold uint64        // number of commands between two snapshots; 0 = 16384
	SnapshotInterval  time.Duration // how often SnapshotThreshold is checked; 0 = 2 min

	// BeforeWrite is called before every write to the log and of a vote; its time
	// counts towards StallTimeout. If it returns an error, the write fails. It is for
	// tests that simulate a slow or broken disk; otherwise nil.
	BeforeWrite func() error
}

// Stream listens for connections from other nodes and dials them. It must authenticate
// the other nodes: whoever can connect can vote.
type Stream interface {
	net.Listener
	// DialNode connects to the node with this id within the timeout.
	DialNode(id string, timeout time.Duration) (net.Conn, error)
}

const (
	maxAppendEntries = 256
	trailingLogs     = 32768 // log entries kept after a snapshot, for members that lag behind
	maxNodeID        = 128
	maxMultiplier    = 10

	heartbeatTimeout = 500 * time.Millisecond
	leaseTimeout     = 250 * time.Millisecond
)

func (c Config) withDefaults() (Config, error) {
	if c.NodeID == "" || len(c.NodeID) > maxNodeID {
		return c, errors.New("node id: want 1 to 128 bytes")
	}
	if c.Dir == "" {
		return c, errors.New("no directory")
	}
	if c.FailStop == nil {
		return c, errors.New("no FailStop")
	}
	if c.RaftMultiplier < 0 || c.RaftMultiplier > maxMultiplier {
		return c, fmt.Errorf("raft multiplier %d: want 1 to %d", c.RaftMultiplier, maxMultiplier)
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
func (c *Config) raftConfig(log *raftLog) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.NodeID)
	rc.Logger = log
	rc.HeartbeatTimeout, rc.LeaderLeaseTimeout = c.stretched(heartbeatTimeout), c.stretched(leaseTimeout)
	rc.ElectionTimeout = rc.HeartbeatTimeout
	rc.CommitTimeout = 50 * time.Millisecond
	rc.MaxAppendEntries = maxAppendEntries
	rc.BatchApplyCh = false // raft never answers calls that are still buffered when it ends, and Close would hang
	rc.SnapshotThreshold = c.SnapshotThreshold
	rc.SnapshotInterval = c.SnapshotInterval
	rc.TrailingLogs = trailingLogs
	rc.NoLegacyTelemetry = true
	rc.ShutdownOnRemove = false // a removed node reports that it was removed instead of stopping
	rc.RestoreCommittedLogs = true
	return rc
}

// stretched returns d multiplied by RaftMultiplier.
func (c *Config) stretched(d time.Duration) time.Duration { return d * time.Duration(c.RaftMultiplier) }
