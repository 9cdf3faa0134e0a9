package command

import "github.com/bulkhead-ai/bulkhead"

// Node is a member of the cluster. The state machine sets Starts, RaftIndex, Draining,
// JoinedAt and Incarnation; their values in a command are ignored.
type Node struct {
	ID      string `json:"id"`                // permanent name, also used as the node's Raft address
	Addr    string `json:"addr"`              // host:port of its cluster port, as the other nodes dial it
	Version string `json:"version,omitempty"` // version of its build, for display only
	// highest feature level (version of the command set) that the node's build supports
	Level uint32 `json:"level"`
	// random ID of the disk that stores its journal replicas; changes when the disk is wiped
	DiskID string `json:"disk_id"`
	// random ID that the node's process generated when it last started
	Boot      string            `json:"boot,omitempty"`
	Starts    uint64            `json:"starts,omitempty"`     // number of times the node has started
	RaftIndex uint64            `json:"raft_index,omitempty"` // the node has stored the Raft log at least up to this index
	Capacity  Capacity          `json:"capacity,omitzero"`    // memory and CPU available to its workers
	Labels    map[string]string `json:"labels,omitempty"`     // matched against tenants' placement rules
	Draining  bool              `json:"draining,omitempty"`   // its tenants are being moved away, and it receives no new ones
	JoinedAt  int64             `json:"joined_at,omitempty"`  // Unix milliseconds
	// number of times this ID has joined; certificates of earlier incarnations are invalid
	Incarnation uint64 `json:"incarnation,omitempty"`
}

// Capacity is the memory and CPU that a node provides for workers. Zero means unlimited.
type Capacity struct {
	MemoryBytes int64 `json:"memory_bytes,omitempty"`
	CPUMilli    int64 `json:"cpu_milli,omitempty"` // thousandths of a core
}

// InitCluster turns a single node into the first member of a new cluster. All its
// tenants are assigned to it, and it is the only voter of their journals. A node that
// is in a cluster already refuses it (cluster_exists). The result is the Node.
type InitCluster struct {
	ID     string `json:"id"`      // random; part of every node's certificate
	CACert []byte `json:"ca_cert"` // PEM
	CAKey  []byte `json:"ca_key"`  // sealed with the cluster key
	Node   Node   `json:"node"`
}

// CreateJoinToken stores a single-use token that allows a node to join until the token expires.
type CreateJoinToken struct {
	ID        string `json:"id"`
	Key       []byte `json:"key"`        // SHA-256 of the token's secret
	ExpiresAt int64  `json:"expires_at"` // Unix milliseconds, at most 30 days away
}

// JoinNode atomically adds a node to the cluster and marks its join token as used. A removed node
// can join again under the same ID as its next incarnation. The result is the Node.
//
// Errors: token_unknown, token_used, token_expired; node_exists if the ID belongs to a member;
// disk_id_in_use if the disk has been in the cluster before, because it may have lost records that
// it once acknowledged.
type JoinNode struct {
	Token string `json:"token"`
	Node  Node   `json:"node"`
}

// StartNode records that a member has started. It fails with disk_rolled_back if the node's Raft log
// is shorter than previously recorded. DiskID changes if the disk was wiped, and the new disk does
// not count as a replica of any journal. A command with the same Boot is a retry of the same start.
// The result is the Node.
type StartNode struct {
	ID        string            `json:"id"`
	Addr      string            `json:"addr"`
	Version   string            `json:"version"`
	Level     uint32            `json:"level"`
	DiskID    string            `json:"disk_id"`
	Boot      string            `json:"boot"`
	RaftIndex uint64            `json:"raft_index"` // last index of the Raft log on the node's disk at startup
	Capacity  Capacity          `json:"capacity,omitzero"`
	Labels    map[string]string `json:"labels,omitempty"`
}

// RecordRaftIndexes records how much of the Raft log each member has stored, so that StartNode can
// detect a rolled-back disk. The indexes must be committed, because uncommitted entries can be
// truncated. Recorded indexes never decrease, and unknown nodes are ignored.
type RecordRaftIndexes struct {
	RaftIndex map[string]uint64 `json:"raft_index"` // keyed by node ID
}

// SetDraining starts or stops moving a node's tenants to other nodes.
type SetDraining struct {
	ID       string `json:"id"`
	Draining bool   `json:"draining"`
}

// RemoveNode removes a member from the cluster. Its certificate becomes invalid and its
// tenants are unassigned. It stays a voter or learner of journals until SetReplicas
// removes it.
type RemoveNode struct {
	ID string `json:"id"`
}

// Replica identifies a replica of a tenant's journal by its node and that node's disk.
type Replica struct {
	Node   string `json:"node"`
	DiskID string `json:"disk_id"`
}

// Move assigns a tenant to the node To, or to no node if To is empty. It fails if the
// tenant is no longer assigned to From (moved), or if To is not a member (node_unknown,
// node_removed) or is draining (node_draining).
type Move struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	From   string            `json:"from,omitempty"`
	To     string            `json:"to,omitempty"`
	// first voting replicas of the tenant's journal; ignored if it already has some
	Voters []Replica `json:"voters,omitempty"`
}

// Assign moves 1 to 4096 tenants between nodes. A failed move does not prevent the others. The result lists the
// tenants that moved. If all moves fail, the command fails with the error of the first.
type Assign struct {
	Moves []Move `json:"moves"`
}

// SetReplicas changes the set of nodes that replicate a tenant's journal. The result is the new
// state.Replicas.
//
// Epoch must be the tenant's current epoch (stale_epoch), because only the current worker's node can
// tell whether a new voter has every record. At most one voter can be replaced at a time, and
// OldVoters must match the current voters, so that a delayed command cannot reinstate a voter that
// has missed records (replicas_conflict).
//
// An operator sets AcceptLoss after a majority of the replicas is permanently lost. The command can
// then remove any number of voters whose disks no longer belong to a member, but cannot add any.
// Records that existed only on the removed replicas are lost.
type SetReplicas struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	Epoch     bulkhead.Epoch    `json:"epoch"`
	OldVoters []Replica         `json:"old_voters,omitempty"` // current voters; needed only if Voters differs from them
	Voters    []Replica         `json:"voters"`
	Learners  []Replica         `json:"learners,omitempty"` // receive records but do not count toward a majority

	AcceptLoss bool `json:"accept_loss,omitempty"`
}

// SetLevel raises the cluster's feature level, which enables the commands and manifest fields of that
// level. It fails with level_unsupported unless every member's build supports the level.
type SetLevel struct {
	Level uint32 `json:"level"`
}
