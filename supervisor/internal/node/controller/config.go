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

// Leadership tells whether this node leads, and transfers the leadership. *cluster.Node
// implements it.
type Leadership interface {
	Leader() (id string, self bool)
	LeaderChanged() (changed <-chan struct{}, stop func())
	VerifyLeader(ctx context.Context) error
	Barrier(ctx context.Context) error
	TransferLeadership(ctx context.Context) error
}

// Membership changes the members of the Raft cluster and their votes. *cluster.Node
// implements it.
type Membership interface {
	Members() ([]cluster.Member, error)
	AddNonvoter(ctx context.Context, id string) error
	Promote(ctx context.Context, id string) error
	RemoveMember(ctx context.Context, id string) error
}

// Log reads and changes the replicated state. *cluster.Node implements it.
type Log interface {
	Propose(ctx context.Context, cmd command.Command) (any, error)         // from any node
	ProposeAsLeader(ctx context.Context, cmd command.Command) (any, error) // refused elsewhere
	WaitApplied(ctx context.Context, index uint64) error
	State() *state.State
	Status() cluster.Status
	StateChecksums() []state.Checksums // of this node, oldest first
}

// Raft contains the methods of *cluster.Node that this package uses.
type Raft interface {
	Leadership
	Membership
	Log
}

// Peers calls nodes by id, including this one. *transport.Transport implements it.
// Handlers get the authenticated id of the caller. Errors of type *bulkhead.Error reach
// the caller unchanged.
type Peers interface {
	Call(ctx context.Context, node, method string, in, out any) error
	HandleCall(method string, handle func(ctx context.Context, peer string, in json.RawMessage) (any, error))
	Disconnect(node string)
}

// Config configures a Steward.
type Config struct {
	Node  string // required; this node
	Raft  Raft   // required
	Peers Peers  // required

	// CA returns the cluster's certificate authority, whose key is sealed in the state.
	// Required.
	CA func(state.Cluster) (*ca.CA, error)
	// ClusterKey returns the cluster key, which joining nodes need to decrypt secrets in
	// the state. Required.
	ClusterKey func() ([]byte, error)
	// AdminToken returns the admin token for joining nodes. nil = they get none.
	AdminToken func() (string, error)

	Clock          lease.Clock      // nil = lease.BootTime
	Log            *zap.Logger      // nil: no log
	WorkerReserve  command.Capacity // what a running worker takes from its node's capacity
	ReleaseTimeout time.Duration    // longest a planned move waits for the tenant's requests; 0 = 60 s
}

func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Node == "":
		return c, errors.New("no node id")
	case c.Raft == nil || c.Peers == nil:
		return c, errors.New("no Raft node or no transport")
	case c.CA == nil || c.ClusterKey == nil:
		return c, errors.New("no way to the cluster's keys")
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
	confirmEvery = 150 * time.Millisecond // three tries within lease.ConfirmationTTL
	lookEvery    = 100 * time.Millisecond // at leases and homeless tenants
	upkeepEvery  = time.Second
	repairEvery  = 3 * time.Second
	markEvery    = 5 * time.Second
	settleFor    = 2 * time.Second // a new leader waits this long to hear of every node before it places
	retryEvery   = time.Second     // of what could not be placed
	standstill   = time.Second     // between two looks: the leader itself was stopped
	silentAfter  = 3 * lease.RenewInterval
	steadyAfter  = time.Minute     // after a node lost its lease
	proposeFor   = 5 * time.Second // longest wait for a command
	confirmFor   = 400 * time.Millisecond
	establishFor = 10 * time.Second // a leader that cannot apply hands over
	deferMove    = 10 * time.Second // before a move that failed is tried again
	maxMoves     = 500              // of one command
	maxRepairs   = 32               // of one round
	callTimeout  = 5 * time.Second
	loadMemory   = 10 * time.Minute // what a tenant's load is averaged over
)
