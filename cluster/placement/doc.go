// Package placement decides which node runs a tenant and which nodes keep copies of its
// journal. It does no input or output: the same Facts always give the same decisions.
// The leader carries the decisions out, one command at a time, and asks again.
//
// Assignments are part of the replicated state; they are not computed from the present
// nodes. Running tenants stay where they are: the loss of a node moves only its own
// tenants, and its return moves none. A tenant without a node goes to the node with the
// most room, among those that may run it and hold a good copy of its journal.
//
// A tenant's claims to slices are met on the node that runs it. So they choose among the
// nodes, and move a tenant to one that has room for all of them. But they keep no tenant
// from being served: where no node has room, its claims wait.
package placement

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// ReplicationFactor is the number of voters of a tenant's journal, if the cluster has that many
// nodes.
const ReplicationFactor = 3

// nearEnough is how many records a copy may be behind the best one and still count as
// equally good. A take-over fetches so few records in an instant, and the leader's
// knowledge of positions is older than that anyway.
const nearEnough = 4096

// Input is everything that a decision depends on. Nodes and Tenants may be in any
// order.
type Input struct {
	Nodes   []Node   // all members
	Tenants []Tenant // all tenants that exist
}

// Node is a member of the cluster.
type Node struct {
	ID          string
	DiskID      string // identity of the node's disk; see replica.Store
	Alive       bool   // holds a lease, or may still hold one: its tenants stay
	Silent      bool   // has not been heard of lately: gets no new tenants
	Flapping    bool   // lost its lease lately: gets new tenants only if no other node can take them
	Full        bool   // has almost no disk space left: gets new tenants only if no other node can take them, and its own move away
	Draining    bool
	Outdated    bool // runs an older build than the cluster requires
	Capacity    command.Capacity
	Labels      map[string]string
	Offer       gpu.Inventory    // what the node offers to slices
	Allocations []gpu.Allocation // slices that claims have of it
}

// Tenant describes a tenant, its present node and the copies of its journal.
type Tenant struct {
	ID       bulkhead.TenantID
	Epoch    bulkhead.Epoch // 0: the tenant has no journal yet
	Assigned string         // the node that runs the tenant; "": none
	Hold     string         // why the tenant must not be placed yet; "": it may be
	Pin      string         // the only node that may run the tenant; "": any
	Labels   map[string]string
	Reserve  command.Capacity // capacity reserved for the tenant on its node
	Load     float64          // long-term share of work, >= 0, in any unit that is the same for all tenants
	Busy     bool             // has requests in flight
	Claims   []Claim          // to slices

	Voters    []command.Replica
	Learners  []command.Replica
	Positions map[string]Position // by node: last known end of its copy
	Repairing []string            // nodes whose copy does not count until it is repaired
}

// Position is the end of a copy of a journal.
type Position struct {
	Epoch bulkhead.Epoch `json:"epoch"` // epoch of the last group of records
	Seq   uint64         `json:"seq"`
}

// Unplaced is a tenant that no node can take, with the reason for the operator.
type Unplaced struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Reason string            `json:"reason"`
}

// Repair is a change of the learners of a tenant's journal, to restore missing copies.
type Repair struct {
	Tenant   bulkhead.TenantID
	Epoch    bulkhead.Epoch
	Voters   []command.Replica // unchanged
	Learners []command.Replica // complete new list
}
