// Package placement decides which node runs each tenant and which nodes replicate its journal. Its
// functions perform no I/O, and the same [Input] always gives the same decisions, which makes them
// easy to simulate. The controller on the leader executes the decisions and then calls again.
//
// Assignments are stored in the cluster state and are not recomputed from the set of nodes. The loss
// of a node therefore moves only that node's tenants, and its return moves none. An unassigned tenant
// goes to the node with the most free capacity among those that may run it and have an up-to-date
// replica of its journal.
//
// A tenant's slice claims must be satisfied on the node that runs the tenant, so placement prefers a
// node that fits all of them. Claims never prevent a tenant from being served: if no node fits them,
// they stay pending.
package placement

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// ReplicationFactor is the number of voting replicas of a tenant's journal (its write-ahead log), if the
// cluster has that many nodes.
const ReplicationFactor = 3

// maxReplicaLagRecords is the number of records by which a replica may trail the best replica and still
// count as up to date. A failover fetches that many records almost instantly, and the positions
// that the leader has are less precise than that anyway.
const maxReplicaLagRecords = 4096

// Input is everything that a decision about the placement of tenants depends on. Nodes and Tenants may be in any
// order.
type Input struct {
	Nodes   []Node   // all members
	Tenants []Tenant // all tenants that exist
}

// Node is a member of the cluster.
type Node struct {
	ID          string
	DiskID      string // ID of the node's disk; see replica.Store
	Alive       bool   // the node holds or may still hold a lease, so its tenants stay
	Silent      bool   // the node has not renewed its lease recently and gets no new tenants
	Flapping    bool   // the node lost its lease recently and gets new tenants only as a last resort
	Full        bool   // the disk is almost full: the node's tenants move away, and it gets new ones only as a last resort
	Draining    bool
	Outdated    bool // the node's build is too old for the commands that the cluster uses
	Capacity    command.Capacity
	Labels      map[string]string
	Offer       gpu.Inventory    // GPUs and other resources that tenants can reserve on the node
	Allocations []gpu.Allocation // slices that are allocated on the node
}

// Tenant describes a tenant, its current node and the replicas of its journal.
type Tenant struct {
	ID       bulkhead.TenantID
	Epoch    bulkhead.Epoch    // 0 if the tenant has no journal yet
	Assigned string            // node that runs the tenant; empty if none
	Hold     string            // if not empty, the reason why the tenant must not be placed yet
	Pin      string            // if not empty, the only node that may run the tenant
	Labels   map[string]string // labels that the node must have
	Reserve  command.Capacity  // capacity reserved for the tenant on its node
	Load     float64           // long-term load; nonnegative, in any unit that is the same for all tenants
	Busy     bool              // the tenant has requests in flight
	Claims   []Claim           // the tenant's requests for GPU slices

	Voters    []command.Replica
	Learners  []command.Replica
	Positions map[string]Position // last reported position of each node's replica, by node ID
	Repairing []string            // nodes whose replica is damaged and does not count toward a quorum until it is repaired
}

// Position is the end of a journal replica.
type Position struct {
	Epoch bulkhead.Epoch `json:"epoch"` // epoch of the worker that wrote the last record
	Seq   uint64         `json:"seq"`
}

// Unplaced is a tenant that no node can take, with the reason for the operator.
type Unplaced struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Reason string            `json:"reason"`
}

// Repair adds or removes non-voting replicas (learners) of a tenant's journal, in order to replace lost
// replicas.
type Repair struct {
	Tenant   bulkhead.TenantID
	Epoch    bulkhead.Epoch
	Voters   []command.Replica // the current voting replicas, which a repair does not change
	Learners []command.Replica // all non-voting replicas after the repair
}
