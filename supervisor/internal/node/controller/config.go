package controller

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/zap"
)

// Leadership observes, verifies and transfers Raft leadership. *cluster.Node implements it.
type Leadership interface {
	Leader() (id string, self bool)
	LeaderChanged() (changed <-chan struct{}, stop func())
	VerifyLeader(ctx context.Context) error
	Barrier(ctx context.Context) error
	TransferLeadership(ctx context.Context) error
}

// Membership lists and changes the members of the Raft cluster. *cluster.Node implements it.
type Membership interface {
	Members() ([]cluster.Member, error)
	AddNonvoter(ctx context.Context, id string) error
	Promote(ctx context.Context, id string) error
	RemoveMember(ctx context.Context, id string) error
}

// Log reads and changes the replicated state. *cluster.Node implements it.
type Log interface {
	// Propose commits a command. On a follower it forwards the command to the leader.
	Propose(ctx context.Context, cmd command.Command) (any, error)
	// ProposeAsLeader commits a command. It fails if this node is not the leader.
	ProposeAsLeader(ctx context.Context, cmd command.Command) (any, error)
	WaitApplied(ctx context.Context, index uint64) error
	State() *state.State
	Status() cluster.Status
	// StateChecksums returns recent checksums of this node's state, oldest first.
	StateChecksums() []state.Checksums
}

// Raft contains the methods of *cluster.Node that this package uses.
type Raft interface {
	Leadership
	Membership
	Log
}

// Peers makes remote procedure calls to nodes by ID, including the local node. Handlers receive the
// authenticated ID of the caller. Errors of type *bulkhead.Error reach the caller unchanged.
// *transport.Transport implements it.
type Peers interface {
	Call(ctx context.Context, node, method string, in, out any) error
	HandleCall(method string, handle func(ctx context.Context, peer string, in json.RawMessage) (any, error))
	Disconnect(node string)
}

// Config configures a Controller. Node, Raft, Peers, CA and ClusterKey are required.
type Config struct {
	Node  string // ID of the local node
	Raft  Raft
	Peers Peers

	// CA opens the cluster's certificate authority, whose key is stored encrypted in the state.
	CA func(state.Cluster) (*ca.CA, error)
	// ClusterKey returns the cluster key, which joining nodes need to decrypt secrets in the state.
	ClusterKey func() ([]byte, error)
	// AdminToken returns the admin token that is sent to joining nodes. If nil, no token is sent.
	AdminToken func() (string, error)

	Clock lease.Clock // defaults to lease.BootTime
	Log   *zap.Logger // nil disables logging

	// WorkerReserve is the share of a node's capacity that each running worker occupies.
	WorkerReserve command.Capacity
	// ReleaseTimeout limits how long a planned move waits for the tenant's requests to finish.
	// It defaults to one minute.
	ReleaseTimeout time.Duration
}

func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Node == "":
		return c, errors.New("Config.Node is required")
	case c.Raft == nil || c.Peers == nil:
		return c, errors.New("Config.Raft and Config.Peers are required")
	case c.CA == nil || c.ClusterKey == nil:
		return c, errors.New("Config.CA and Config.ClusterKey are required")
	}

	if c.AdminToken == nil {
		c.AdminToken = func() (string, error) { return "", nil }
	}
	if c.Clock == nil {
		c.Clock = lease.BootTime{}
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	if c.ReleaseTimeout <= 0 {
		c.ReleaseTimeout = time.Minute
	}
	return c, nil
}

const (
	pollInterval    = 100 * time.Millisecond // time between checks for expired leases, and between retries
	proposeTimeout  = 5 * time.Second        // time limit for committing one Raft command
	peerCallTimeout = 5 * time.Second        // time limit for one call to another node
)
