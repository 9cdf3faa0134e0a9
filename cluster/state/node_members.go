package state

import (
	"math"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	maxNodes              = 7       // maximum number of members; more would slow down writes without adding safety
	maxAddrLen            = 300     // maximum length of a node's address in bytes
	maxVersionLen         = 128     // maximum length of a build version in bytes
	maxGeneratedIDLen     = 64      // maximum length of a disk, boot, token or cluster ID
	maxNodeResourceAmount = 1 << 60 // upper bound for memory in bytes and for CPU in thousandths of a core
)

// removedNode is a former member of the cluster. Incarnation, the number of times that its ID has joined,
// keeps its old certificates invalid. DiskID prevents its old disk, which may be missing records, from joining
// again.
type removedNode struct {
	ID          string `json:"id"`
	Incarnation uint64 `json:"incarnation"`
	DiskID      string `json:"disk_id"`
	RemovedAt   int64  `json:"removed_at"` // Unix milliseconds
}

// joinNode adds a node to the cluster and marks its join token as used. If the ID belonged to a
// former member, only its incarnation number, which counts the joins under this ID, carries over.
func (t *tx) joinNode(cmd *command.JoinNode) (n command.Node, err error) {
	token, err := t.usableJoinToken(cmd.Token)
	if err != nil {
		return n, err
	}
	n = newNode(cmd.Node, t.nowMillis)
	if err := checkNode(&n); err != nil {
		return n, err
	}
	if n.Addr == "" {
		return n, missingAddrError()
	}
	if _, ok := t.nodes.get(n.ID); ok {
		return n, bulkhead.NewError(bulkhead.CodeNodeExists,
			"Node "+quoteTruncated(n.ID)+" is already a member. Remove it before another machine joins with its name.")
	}
	if t.nodes.len() >= maxNodes {
		return n, bulkhead.CodeClusterFull.Errorf("A cluster can have at most 7 nodes.")
	}
	if err := t.checkFeatureLevel(n.Level); err != nil {
		return n, err
	}
	if t.diskKnown(n.DiskID) {
		return n, bulkhead.NewError(bulkhead.CodeDiskIDInUse,
			"The disk of node "+quoteTruncated(n.ID)+" was in the cluster before. Join with an empty data directory.")
	}
	if old, ok := t.removedNodes.get(n.ID); ok {
		n.Incarnation = old.Incarnation + 1
		t.removedNodes = t.removedNodes.del(n.ID)
	}
	used := *token
	used.UsedBy = n.ID
	t.joinTokens = t.joinTokens.put(used.ID, &used)
	t.putNode(&n)
	return n, nil
}

// newNode returns n with initial values in the fields that only the state machine sets.
func newNode(n command.Node, now int64) command.Node {
	n.JoinedAt, n.Incarnation = now, 1
	n.RaftIndex, n.Starts = 0, 0
	n.Draining = false
	if n.Boot != "" {
		n.Starts = 1
	}
	return n
}

// startNode records a start of a member. A command with the same boot ID (Boot) is a retry, so the check for a
// rolled-back Raft log is not repeated.
func (t *tx) startNode(cmd *command.StartNode) (n command.Node, err error) {
	old, err := t.member(cmd.ID)
	if err != nil {
		return n, err
	}
	n = *old
	n.Addr = cmd.Addr
	n.Version, n.Level = cmd.Version, cmd.Level
	n.DiskID, n.Boot = cmd.DiskID, cmd.Boot
	n.Capacity, n.Labels = cmd.Capacity, cmd.Labels
	if err := checkNode(&n); err != nil {
		return n, err
	}
	if n.Addr == "" && t.nodes.len() > 1 {
		return n, missingAddrError()
	}
	if cmd.Boot == "" {
		return n, invalidCommandError("boot", "The boot ID is missing.")
	}
	if err := t.checkFeatureLevel(n.Level); err != nil {
		return n, err
	}
	if n.DiskID != old.DiskID && t.diskUsedByOtherNode(n.ID, n.DiskID) {
		return n, bulkhead.NewError(bulkhead.CodeDiskIDInUse, "The disk of node "+quoteTruncated(n.ID)+" belongs to another node.")
	}
	if n.Boot != old.Boot {
		if cmd.RaftIndex < old.RaftIndex {
			return n, bulkhead.NewError(bulkhead.CodeDiskRolledBack,
				"The disk of node "+quoteTruncated(n.ID)+" has fewer log entries than it acknowledged, so it was restored from a copy. "+
					"Remove the node and join it with an empty data directory.")
		}
		n.Starts++
	}
	t.putNode(&n)
	return n, nil
}

// recordRaftIndexes records how much of the Raft log each member has stored. Only startNode uses this, to
// detect a rolled-back disk, so the revision of the node list (NodesRev) does not change.
func (t *tx) recordRaftIndexes(cmd *command.RecordRaftIndexes) error {
	var err error
	marked := t.nodes
	t.nodes.scan("", func(id string, old *command.Node) bool {
		mark := cmd.RaftIndex[id]
		if mark >= t.appliedIndex {
			err = invalidCommandError("raft_index", "The Raft index must be that of a committed entry.")
			return false
		}
		if mark > old.RaftIndex {
			n := *old
			n.RaftIndex = mark
			marked = marked.put(id, &n)
		}
		return true
	})
	if err == nil {
		t.nodes = marked
	}
	return err
}

func (t *tx) setDraining(cmd *command.SetDraining) error {
	old, err := t.member(cmd.ID)
	if err != nil || old.Draining == cmd.Draining {
		return err
	}
	n := *old
	n.Draining = cmd.Draining
	t.putNode(&n)
	return nil
}

// removeNode removes a member and unassigns its tenants. It stores a removedNode, which
// keeps the old disk and certificates out of the cluster.
func (t *tx) removeNode(cmd *command.RemoveNode) error {
	n, err := t.member(cmd.ID)
	if err != nil {
		return err
	}
	if t.nodes.len() == 1 {
		return bulkhead.CodeLastNode.Errorf("The last node of a cluster cannot be removed.")
	}
	for _, id := range t.AssignedTo(n.ID) {
		rec, _ := t.tenants.get(string(id))
		next := *rec
		next.Assigned = ""
		t.storeTenantKeepingRev(id, &next)
	}
	t.nodes = t.nodes.del(n.ID)
	t.gpuInventoriesByNode = t.gpuInventoriesByNode.del(n.ID)
	t.removedNodes = t.removedNodes.put(n.ID, &removedNode{
		ID: n.ID, Incarnation: n.Incarnation, DiskID: n.DiskID, RemovedAt: t.nowMillis,
	})
	t.nodeListRevision = t.appliedIndex
	return nil
}

func (t *tx) putNode(n *command.Node) {
	t.nodes = t.nodes.put(n.ID, n)
	t.nodeListRevision = t.appliedIndex
}

// member returns a member of the cluster. It returns an error if the node was removed
// or is unknown.
func (t *tx) member(id string) (*command.Node, error) {
	if n, ok := t.nodes.get(id); ok {
		return n, nil
	}
	if _, ok := t.removedNodes.get(id); ok {
		return nil, bulkhead.NewError(bulkhead.CodeNodeRemoved, "Node "+quoteTruncated(id)+" was removed from the cluster.")
	}
	return nil, bulkhead.CodeNodeUnknown.Errorf("The cluster has no node %s.", quoteTruncated(id))
}

// diskKnown reports whether a disk ID belongs to a current or former member, or to a replica of any
// journal.
func (t *tx) diskKnown(diskID string) bool {
	known := t.diskUsedByOtherNode("", diskID)
	t.tenants.scan("", func(_ string, rec *tenant) bool {
		for _, set := range [...][]command.Replica{rec.Voters, rec.Learners} {
			for _, r := range set {
				known = known || r.DiskID == diskID
			}
		}
		return !known
	})
	return known
}

// diskUsedByOtherNode reports whether a disk ID belongs to a member other than ID, or was the last
// disk of a former member.
func (t *tx) diskUsedByOtherNode(id, diskID string) bool {
	found := false
	t.nodes.scan("", func(_ string, n *command.Node) bool {
		found = n.ID != id && n.DiskID == diskID
		return !found
	})
	if found {
		return true
	}
	t.removedNodes.scan("", func(_ string, n *removedNode) bool {
		found = n.DiskID == diskID
		return !found
	})
	return found
}

// checkNode returns an error if a field of n that comes from a command is invalid.
func checkNode(n *command.Node) error {
	switch {
	case !bulkhead.ValidName(n.ID):
		return invalidCommandError("id", "The node ID must have 1 to 63 characters of a-z, 0-9 and inner hyphens.")
	case n.Addr != "" && !validAddr(n.Addr): // the only member of a cluster needs no address
		return invalidCommandError("addr", "The address of a node must be a host:port that the other nodes can reach.")
	case !validRandomID(n.DiskID):
		return invalidCommandError("disk_id", "The disk ID must have 1 to 64 printable ASCII characters.")
	case !isPrintableASCII(n.Boot, maxGeneratedIDLen):
		return invalidCommandError("boot", "The boot ID can have at most 64 printable ASCII characters.")
	case !isPrintableASCII(n.Version, maxVersionLen):
		return invalidCommandError("version", "The build version can have at most 128 printable ASCII characters.")
	case !validCapacity(n.Capacity.MemoryBytes) || !validCapacity(n.Capacity.CPUMilli):
		return invalidCommandError("capacity", "The capacity is negative or implausibly large.")
	}
	return nil
}

// missingAddrError returns the error for a node without an address in a cluster of several nodes.
func missingAddrError() error {
	return invalidCommandError("addr", "Every node of a cluster with several nodes needs an address (cluster.advertise).")
}

// validCapacity reports whether n is a plausible amount of memory or CPU.
func validCapacity(n int64) bool { return n >= 0 && n <= maxNodeResourceAmount }

// validRandomID reports whether s is a valid random ID: 1 to 64 printable ASCII
// characters.
func validRandomID(s string) bool { return s != "" && isPrintableASCII(s, maxGeneratedIDLen) }

// validAddr reports whether s is host:port with a port from 1 to 65535.
func validAddr(s string) bool {
	i := strings.LastIndexByte(s, ':')
	if i < 1 || !isPrintableASCII(s, maxAddrLen) {
		return false
	}
	port := 0
	for _, c := range []byte(s[i+1:]) {
		if c < '0' || c > '9' || port > math.MaxUint16 {
			return false
		}
		port = 10*port + int(c-'0')
	}
	return port >= 1 && port <= math.MaxUint16
}
