// Package statetest supports tests that apply commands to the replicated state without running a
// node. A real node creates its cluster on its first start, and the controller assigns its tenants.
// Commands such as BeginEpoch and BindSlice require both, so such tests call AssignTenants instead.
package statetest

import (
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Node is the ID of the node to which AssignTenants assigns tenants.
const Node = "n1"

// AssignTenants assigns all unassigned tenants in st to Node. If st has no cluster, it creates one
// with Node as the only member. mustApply applies a command to st or fails the test.
func AssignTenants(st *state.State, mustApply func(command.Command)) {
	view := st.View()
	node, ok := view.Node(Node)
	if !ok {
		// InitCluster assigns the existing tenants to the first node.
		first := command.Node{ID: Node, Level: state.Level(), DiskID: "disk-" + Node}
		mustApply(&command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: first})
		return
	}

	var moves []command.Move
	for _, id := range view.Tenants() {
		if tenant, _ := view.Tenant(id); tenant.Assigned == "" {
			moves = append(moves, command.Move{Tenant: id, To: Node, Voters: []command.Replica{{Node: Node, DiskID: node.DiskID}}})
		}
	}
	if len(moves) > 0 {
		mustApply(&command.Assign{Moves: moves})
	}
}
