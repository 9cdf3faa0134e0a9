package wire

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// ClusterStatus is the state of the cluster as its leader knows it. Measurements of
// single nodes are as old as their last reports.
type ClusterStatus struct {
	ID     string `json:"id" doc:"empty: the node is alone"`
	Node   string `json:"node" doc:"who answered"`
	Leader string `json:"leader" doc:"empty while there is none"`
	Term   uint64 `json:"term"`
	Index  uint64 `json:"index" doc:"last command that is committed"`
	Level  uint32 `json:"level" doc:"feature level in force: what every member's build knows"`
	// FailureTolerance is the number of live voters that may still fail.
	FailureTolerance int          `json:"failure_tolerance"`
	UnderReplicated  int          `json:"under_replicated" doc:"tenants whose journals have fewer copies that count than they should, and what else some node lacks: until it is 0 the next loss of a node may cost more than the node"`
	Nodes            []NodeStatus `json:"nodes" doc:"by id"`
	Unassigned       []Unassigned `json:"unassigned,omitempty"`
}

// NoLeaderMessage says what is wrong and what to do, if the cluster has no leader; else it returns "".
func (st *ClusterStatus) NoLeaderMessage() string {
	if st.ID == "" || st.Leader != "" {
		return ""
	}
	answer, voters := 0, 0
	for _, n := range st.Nodes {
		if n.Voter {
			voters++
			if n.Responding {
				answer++
			}
		}
	}
	todo := "start the others, or see \"A majority is gone\" in OPERATIONS"
	if answer > voters/2 {
		todo = "an election takes some seconds: look again"
	}
	return fmt.Sprintf("no leader: %d of %d nodes answer, and %d are needed; %s", answer, voters, voters/2+1, todo)
}

// NodeStatus is the state of one cluster member.
type NodeStatus struct {
	ID            string  `json:"id"`
	Addr          string  `json:"addr" doc:"cluster port, as the others reach it"`
	Version       string  `json:"version"`
	Level         uint32  `json:"level" doc:"newest feature level that its build knows"`
	Voter         bool    `json:"voter"`
	Leader        bool    `json:"leader"`
	Alive         bool    `json:"alive" doc:"holds a lease; nobody does while there is no leader"`
	Responding    bool    `json:"responding,omitempty" doc:"without a leader: the node answers the one that was asked"`
	Draining      bool    `json:"draining"`
	Lag           uint64  `json:"lag" doc:"committed commands that it has not applied"`
	LastContactMS int64   `json:"last_contact_ms" doc:"since the leader heard of it; -1: never"`
	FsyncP99MS    float64 `json:"fsync_p99_ms" doc:"of the Raft log, over the last minute"`
	LeaseLeftMS   int64   `json:"lease_left_ms" doc:"0: none"`
	Tenants       int     `json:"tenants" doc:"assigned to it"`
	ReplicaLag    int64   `json:"replica_lag" doc:"records of journals that it should hold and does not"`
	DiskFull      bool    `json:"disk_full" doc:"next to no disk is left: its tenants move to nodes that have some"`

	// Missing names data that the node should hold but has lost, damaged or not yet
	// received.
	Missing      []string `json:"missing,omitempty" doc:"journal/TENANT, share/TENANT (a key share), plugin/SHA256, usage/TENANT/MONTH, receipts/TENANT/FIRST, audit/SHA256; * alone: too much to be listed, or the leader has not heard of it yet"`
	Cooldown     []string `json:"cooldown,omitempty" doc:"targets that failed, so that requests try them last: TENANT/PROVIDER/MODEL"`
	StateDiffers []string `json:"state_differs,omitempty" doc:"sections of the replicated state in which it differs from the leader, which must never be"`
}

// JournalItem, Share, Plugin, Weights, Usage, Receipts and AuditFileItem return the names that NodeStatus.Missing uses.
func JournalItem(tenant bulkhead.TenantID) string { return "journal/" + string(tenant) }
func ShareItem(tenant bulkhead.TenantID) string   { return "share/" + string(tenant) }
func PluginItem(sha256 string) string             { return "plugin/" + sha256 }
func AuditFileItem(sha256 string) string          { return "audit/" + sha256 }
func UsageItem(tenant bulkhead.TenantID, month string) string {
	return path.Join("usage", string(tenant), month)
}
func ReceiptsItem(tenant bulkhead.TenantID, first uint64) string {
	return path.Join("receipts", string(tenant), strconv.FormatUint(first, 10))
}
func WeightsItem(tenant bulkhead.TenantID, name string) string {
	return path.Join("weights", string(tenant), name)
}

// Holds reports whether the node is alive and holds an undamaged copy of what, which is a
// name as used in Lacks.
func (n *NodeStatus) Holds(what string) bool {
	return n.Alive && !slices.Contains(n.Missing, what) && !slices.Contains(n.Missing, MissingAll)
}

// MissingAll is the only entry of NodeStatus.Missing if the node must be treated as having
// no copies at all.
const MissingAll = "*"

// TenantRow says who serves a tenant, and whether it is served.
type TenantRow struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Node   string            `json:"node,omitempty" doc:"that runs its worker"`
	State  string            `json:"state" doc:"ok, or any of suspended, erasing, held and failing"`
	Reason string            `json:"reason,omitempty"`
	Owner  string            `json:"owner"`
	Tier   string            `json:"tier"`
}

// Tenants are all tenants, by name.
type Tenants struct {
	Tenants []TenantRow       `json:"tenants"`
	Next    bulkhead.TenantID `json:"next,omitempty" doc:"the value of after for the next page; absent: there is none"`
}

// Unassigned is a tenant that no node serves.
type Unassigned struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Reason string            `json:"reason"`
}

// CreateJoinToken asks for a join token, with which one node can join the cluster.
type CreateJoinToken struct {
	ExpiresIn int64 `json:"expires_in,omitempty" minimum:"1" maximum:"604800" doc:"seconds; default: one hour"`
}

// JoinToken contains a join token, with which one node can join the cluster. The token
// is secret and cannot be shown again.
type JoinToken struct {
	ID        string    `json:"id"`
	Token     string    `json:"token"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Drain starts or stops moving a node's tenants to other nodes.
type Drain struct {
	Off bool `json:"off,omitempty" doc:"let tenants come again"`
}

// Transfer asks to make another node the leader.
type Transfer struct {
	To string `json:"to,omitempty" doc:"node; default: the voter that is furthest"`
}

// Transferred contains the id of the new leader.
type Transferred struct {
	Leader string `json:"leader"`
}

// SnapshotInfo describes the content of a snapshot whose checksum was verified.
type SnapshotInfo struct {
	Cluster string    `json:"cluster,omitempty" doc:"id of the cluster; empty: of a node that is alone"`
	TakenAt time.Time `json:"taken_at,omitzero"`
	Version string    `json:"version,omitempty" doc:"of the build that saved it"`
	Index   uint64    `json:"index" doc:"last command that it holds"`
	Tenants int       `json:"tenants"`
	Keys    int       `json:"keys"`
	Size    int64     `json:"size" doc:"bytes"`
	SHA256  string    `json:"sha256"`
}

// SnapshotDrill says what the restore of a snapshot would do.
type SnapshotDrill struct {
	SnapshotInfo
	KeyError      string              `json:"key,omitempty" doc:"why the cluster key of this node does not open the snapshot's secrets; empty: it does"`
	NewLogs       []bulkhead.TenantID `json:"new_logs,omitempty" doc:"tenants whose logs are not on these machines: they begin new ones, their limits count from zero, and what they used after the snapshot is on no bill"`
	MissingShares []bulkhead.TenantID `json:"missing_shares,omitempty" doc:"tenants that cannot start, since no node that answers has the key share of their log"`
	Changed       []string            `json:"changed,omitempty" doc:"objects and keys that were made, changed or ended since: they go back"`
}

// Rekeyed says how many secrets were sealed with the new cluster key.
type Rekeyed struct {
	Secrets int `json:"secrets"`
}

// Worker describes a tenant's process. Counts begin when its node starts.
type Worker struct {
	Node        string                 `json:"node"`
	State       string                 `json:"state" doc:"hibernating, starting, serving, draining, crashed, backing_off or suspended"`
	Since       time.Time              `json:"since,omitzero"`
	MemoryBytes int64                  `json:"memory_bytes" doc:"resident, with the pages that workers share; 0: there is no process"`
	Starts      uint64                 `json:"starts"`
	Crashes     uint64                 `json:"crashes"`
	Layers      []control.Layer        `json:"layers,omitempty" doc:"of the sandbox"`
	Targets     []control.TargetStatus `json:"targets,omitempty" doc:"of routes, as far as it has used them"`
}

// SnapshotRestored is the response to a successful restore of a snapshot.
type SnapshotRestored struct {
	Index uint64 `json:"index" doc:"Raft index of the last applied command."`
}
