package state

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// Cluster returns the data that all members share. It reports false if there is no
// cluster.
func (v *View) Cluster() (Cluster, bool) {
	if v.cluster == nil {
		return Cluster{}, false
	}
	return *v.cluster, true
}

// NodesRev returns the revision of the node list: the log index of the last command that changed the cluster
// or a node, not counting RecordRaftIndexes. The method View.Changes does not report changes of nodes.
func (v *View) NodesRev() uint64 { return v.nodeListRevision }

// Nodes lists the members, sorted by ID.
func (v *View) Nodes() []command.Node {
	return values(v.nodes, "")
}

// Node returns the member with this ID. It reports false if there is none.
func (v *View) Node(id string) (command.Node, bool) {
	n, ok := v.nodes.get(id)
	if !ok {
		return command.Node{}, false
	}
	return *n, true
}

// Removed reports whether the node was removed from the cluster and has not joined
// again.
func (v *View) Removed(id string) bool {
	_, ok := v.removedNodes.get(id)
	return ok
}

// JoinToken returns a stored join token. The token may be used or expired; JoinNode
// checks that.
func (v *View) JoinToken(id string) (command.CreateJoinToken, bool) {
	token, ok := v.joinTokens.get(id)
	if !ok {
		return command.CreateJoinToken{}, false
	}
	c := token.CreateJoinToken
	c.Key = slices.Clone(c.Key)
	return c, true
}

// AssignedTo returns the tenants that are assigned to a node, sorted. It returns none
// for an empty name.
func (v *View) AssignedTo(node string) []bulkhead.TenantID {
	var out []bulkhead.TenantID
	prefix := nodeTenantKey(node, "")
	v.tenantsByNode.scanPrefix(prefix, func(key string, _ bool) bool {
		out = append(out, bulkhead.TenantID(key[len(prefix):]))
		return true
	})
	return out
}
