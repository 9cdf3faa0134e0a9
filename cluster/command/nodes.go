package command

import "github.com/bulkhead-ai/bulkhead"

// Node is a member of the cluster. The state machine sets Starts, RaftIndex, Draining,
// JoinedAt and Incarnation; their values in a command are ignored.
type Node struct {
	ID          string            `json:"id"`                    // never changes; also the node's address in Raft
	Addr        string            `json:"addr"`                  // host:port at which the other nodes reach its cluster port
	Version     string            `json:"version,omitempty"`     // version of its build, for people
	Level       uint32            `json:"level"`                 // newest feature level that its build knows
	DiskID      string            `json:"disk_id"`               // random id of the disk that keeps journal copies; a wiped disk gets a new one
	Boot        string            `json:"boot,omitempty"`        // random id of the latest start
	Starts      uint64            `json:"starts,omitempty"`      // number of starts
	RaftIndex   uint64            `json:"raft_index,omitempty"`  // the node has stored the Raft log at least up to this index
	Capacity    Capacity          `json:"capacity,omitzero"`     // memory and CPU for its workers
	Labels      map[string]string `json:"labels,omitempty"`      // for placement
	Draining    bool              `json:"draining,omitempty"`    // its tenants are moved away and it gets no new ones
	JoinedAt    int64             `json:"joined_at,omitempty"`   // Unix milliseconds
	Incarnation uint64            `json:"incarnation,omitempty"` // how often this id has joined, from 1; certificates of earlier incarnations are invalid
}

// Capacity is the memory and CPU that a node has for workers. 0 = unlimited.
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

// CreateJoinToken stores a token with which one node can join until it expires.
type CreateJoinToken struct {
	ID        string `json:"id"`
	Key       []byte `json:"key"`        // SHA-256 of the token's secret
	ExpiresAt int64  `json:"expires_at"` // Unix milliseconds, at most 30 days away
}

// JoinNode adds a node to the cluster and marks its join token as used, both or
// neither. An id that was removed may join again, as its next incarnation. The result
// is the Node.
//
// Errors: token_unknown, token_used, token_expired; node_exists if the id is a member;
// disk_id_in_use if the disk was in the cluster before, because it may lack records
// that it once acknowledged.
type JoinNode struct {
	Token string `json:"token"`
	Node  Node   `json:"node"`
}

// StartNode records a start of a member. A disk that holds less of the Raft log than
// before was rolled back, and the start is refused (disk_rolled_back). Receiver may
// change after the disk was wiped; the new one does not count as a copy of any journal.
// A command with the same Boot repeats the same start. The result is the Node.
type StartNode struct {
	ID        string            `json:"id"`
	Addr      string            `json:"addr"`
	Version   string            `json:"version"`
	Level     uint32            `json:"level"`
	DiskID    string            `json:"disk_id"`
	Boot      string            `json:"boot"`
	RaftIndex uint64            `json:"raft_index"` // last log index on its disk at the start
	Capacity  Capacity          `json:"capacity,omitzero"`
	Labels    map[string]string `json:"labels,omitempty"`
}

// RecordRaftIndexes records up to which index each member has stored the Raft log. Indexes must
// be of committed entries, because others may be truncated. They never decrease.
// Unknown nodes are ignored.
type RecordRaftIndexes struct {
	RaftIndex map[string]uint64 `json:"raft_index"` // by node id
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

// Replica is one copy of a tenant's journal: its node and the id of the node's disk.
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
	Voters []Replica         `json:"voters,omitempty"` // first voters of a tenant that has none; ignored otherwise
}

// Assign makes 1 to 4096 moves. A move that fails does not stop the others. The result
// lists the tenants that moved. If none did, it is the error of the first move.
type Assign struct {
	Moves []Move `json:"moves"`
}

// SetReplicas changes which nodes keep copies of a tenant's journal. Epoch must be the
// tenant's current epoch (stale_epoch), because only its owner knows whether a new
// voter has every record. At most one voter can be replaced at a time. Was must list
// the current voters if Voters differs from them, so that a late command cannot bring
// back a voter that has missed records. Otherwise the error is replicas_conflict. The
// result is the state.Replicas in force.
//
// AcceptLoss is the operator's decision after most copies are lost for good. Then no
// voter may be added, but any number may be removed, except those whose disk is still
// that of a member. Records that only the lost copies had are lost.
type SetReplicas struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	Epoch     bulkhead.Epoch    `json:"epoch"`
	OldVoters []Replica         `json:"old_voters,omitempty"` // current voters; needed only if Voters differs from them
	Voters    []Replica         `json:"voters"`
	Learners  []Replica         `json:"learners,omitempty"` // receive copies but do not count for a majority

	AcceptLoss bool `json:"accept_loss,omitempty"`
}

// SetLevel raises the feature level of the cluster. Every member's build must know the
// new level (level_unsupported). Commands of a higher level are not proposed before.
type SetLevel struct {
	Level uint32 `json:"level"`
}
