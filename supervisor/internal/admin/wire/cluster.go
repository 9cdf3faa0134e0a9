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

// ClusterStatus is the leader's view of the cluster. Measurements of a node are as old as its last
// report.
type ClusterStatus struct {
	ID     string `json:"id" doc:"Cluster ID."`
	Node   string `json:"node" doc:"ID of the node that responded."`
	Leader string `json:"leader" doc:"ID of the leader. Empty while there is none."`
	Term   uint64 `json:"term"`
	Index  uint64 `json:"index" doc:"Raft index of the last committed command."`
	Level  uint32 `json:"level" doc:"Active feature level, which the builds of all members support."`
	// FailureTolerance is the number of voters that can fail without the cluster losing its quorum.
	FailureTolerance int          `json:"failure_tolerance"`
	UnderReplicated  int          `json:"under_replicated" doc:"Number of journals and files that have fewer valid replicas than they should. Until it is 0, losing a node may lose data."`
	Nodes            []NodeStatus `json:"nodes" doc:"Sorted by ID."`
	Unassigned       []Unassigned `json:"unassigned,omitempty"`
}

// NoLeaderMessage returns a diagnosis with advice if the cluster has no leader, and "" otherwise.
func (st *ClusterStatus) NoLeaderMessage() string {
	if st.Leader != "" {
		return ""
	}

	responding, voters := 0, 0
	for _, n := range st.Nodes {
		if n.Voter {
			voters++
			if n.Responding {
				responding++
			}
		}
	}

	quorum := voters/2 + 1
	advice := "start the others, or see docs/operate/disaster-recovery.md"
	if responding >= quorum {
		advice = "an election takes a few seconds, so try again"
	}
	return fmt.Sprintf("no leader: %d of %d nodes respond, and %d are needed; %s", responding, voters, quorum, advice)
}

// NodeStatus is the status of one cluster member.
type NodeStatus struct {
	ID            string  `json:"id"`
	Addr          string  `json:"addr" doc:"Address at which other nodes reach its cluster port."`
	Version       string  `json:"version"`
	Level         uint32  `json:"level" doc:"Highest feature level that its build supports."`
	Voter         bool    `json:"voter"`
	Leader        bool    `json:"leader"`
	Alive         bool    `json:"alive" doc:"Whether it holds a lease. No node does while there is no leader."`
	Responding    bool    `json:"responding,omitempty" doc:"Whether it responds to the queried node. Only set while there is no leader."`
	Draining      bool    `json:"draining"`
	Lag           uint64  `json:"lag" doc:"Number of committed commands that it has not applied."`
	LastContactMS int64   `json:"last_contact_ms" doc:"Time since its last contact with the leader, or -1 if there was none."`
	FsyncP99MS    float64 `json:"fsync_p99_ms" doc:"99th percentile of the Raft log's fsync time over the last minute."`
	LeaseLeftMS   int64   `json:"lease_left_ms" doc:"Remaining time of its lease, or 0 if it has none."`
	Tenants       int     `json:"tenants" doc:"Number of tenants assigned to it."`
	ReplicaLag    int64   `json:"replica_lag" doc:"Number of journal records that its replicas are missing."`
	DiskFull      bool    `json:"disk_full" doc:"Whether its disk is almost full, so that its tenants move to other nodes."`

	// Missing lists the data that the node should hold but has lost, damaged or not yet received.
	// Functions such as JournalItem and PluginItem build the names of the entries.
	Missing      []string `json:"missing,omitempty" doc:"Entries are journal/TENANT, share/TENANT (a key share), plugin/SHA256, usage/TENANT/MONTH, receipts/TENANT/FIRST or audit/SHA256. A single * means too many to list, or no report yet."`
	Cooldown     []string `json:"cooldown,omitempty" doc:"Targets that requests try last because they failed recently, as TENANT/PROVIDER/MODEL."`
	StateDiffers []string `json:"state_differs,omitempty" doc:"Sections of the replicated state that differ from the leader's. Any entry indicates a bug or corruption."`
}

// JournalItem returns the name under which NodeStatus.Missing lists a replica of a tenant's journal.
func JournalItem(tenant bulkhead.TenantID) string { return "journal/" + string(tenant) }

// ShareItem returns the name under which NodeStatus.Missing lists a tenant's key share, the secret that is
// needed to decrypt the tenant's data.
func ShareItem(tenant bulkhead.TenantID) string { return "share/" + string(tenant) }

// PluginItem returns the entry of NodeStatus.Missing for a plugin binary.
func PluginItem(sha256 string) string { return "plugin/" + sha256 }

// AuditFileItem returns the entry of NodeStatus.Missing for a file of archived audit records.
func AuditFileItem(sha256 string) string { return "audit/" + sha256 }

// UsageItem returns the entry of NodeStatus.Missing for the usage archive of a closed billing month.
func UsageItem(tenant bulkhead.TenantID, month string) string {
	return path.Join("usage", string(tenant), month)
}

// ReceiptsItem returns the entry of NodeStatus.Missing (the data that a node lacks) for the archive file of receipts
// that starts at the sequence number first.
func ReceiptsItem(tenant bulkhead.TenantID, first uint64) string {
	return path.Join("receipts", string(tenant), strconv.FormatUint(first, 10))
}

// WeightsItem returns the entry of NodeStatus.Missing (the data that a node lacks) for the files of a model's weights.
func WeightsItem(tenant bulkhead.TenantID, name string) string {
	return path.Join("weights", string(tenant), name)
}

// Holds reports whether the node is alive and has an intact replica of item, which is named as in
// Missing.
func (n *NodeStatus) Holds(item string) bool {
	return n.Alive && !slices.Contains(n.Missing, item) && !slices.Contains(n.Missing, MissingAll)
}

// MissingAll is the only entry of NodeStatus.Missing if the node must be treated as holding no
// replicas at all.
const MissingAll = "*"

// TenantRow is the summary of a tenant in the list of tenants.
type TenantRow struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Node   string            `json:"node,omitempty" doc:"ID of the node that runs its worker."`
	State  string            `json:"state" doc:"Either ok, or a comma-separated list of suspended, erasing, held and failing."`
	Reason string            `json:"reason,omitempty"`
	Owner  string            `json:"owner"`
	Tier   string            `json:"tier"`
}

// Tenants is one page of the list of tenants, sorted by name.
type Tenants struct {
	Tenants []TenantRow       `json:"tenants"`
	Next    bulkhead.TenantID `json:"next,omitempty" doc:"Value of the parameter after for the next page. Absent on the last page."`
}

// Unassigned identifies a tenant that no node serves, and gives the reason.
type Unassigned struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Reason string            `json:"reason"`
}

// CreateJoinToken requests a token with which one node can join the cluster.
type CreateJoinToken struct {
	ExpiresIn int64 `json:"expires_in,omitempty" minimum:"1" maximum:"604800" doc:"Lifetime in seconds. Default: one hour."`
}

// JoinToken is a secret with which one node can join the cluster. It cannot be retrieved again.
type JoinToken struct {
	ID        string    `json:"id"`
	Token     string    `json:"token"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Drain starts or stops moving a node's tenants to other nodes.
type Drain struct {
	Off bool `json:"off,omitempty" doc:"Stop draining, so that tenants can be placed on the node again."`
}

// Transfer requests that another node become the leader.
type Transfer struct {
	To string `json:"to,omitempty" doc:"ID of the new leader. Default: the most up-to-date voter."`
}

// Transferred contains the ID of the new leader.
type Transferred struct {
	Leader string `json:"leader"`
}

// SnapshotInfo describes the content of a snapshot whose checksum was verified.
type SnapshotInfo struct {
	Cluster string    `json:"cluster,omitempty" doc:"ID of the cluster that the snapshot was taken from."`
	TakenAt time.Time `json:"taken_at,omitzero"`
	Version string    `json:"version,omitempty" doc:"Version of the build that saved the snapshot."`
	Index   uint64    `json:"index" doc:"Raft index of the last command in the snapshot."`
	Tenants int       `json:"tenants"`
	Keys    int       `json:"keys"`
	Size    int64     `json:"size" doc:"Size in bytes."`
	SHA256  string    `json:"sha256"`
}

// SnapshotDrill describes the effects that restoring a snapshot would have.
type SnapshotDrill struct {
	SnapshotInfo
	KeyError      string              `json:"key,omitempty" doc:"Explains why this node's cluster key cannot open the snapshot's secrets. Empty if it can."`
	NewLogs       []bulkhead.TenantID `json:"new_logs,omitempty" doc:"Tenants whose journals are not on these machines. They start new journals, their limits restart at zero, and their usage after the snapshot is not billed."`
	MissingShares []bulkhead.TenantID `json:"missing_shares,omitempty" doc:"Tenants that cannot start because no reachable node has the key share of their journal."`
	Changed       []string            `json:"changed,omitempty" doc:"Objects and keys that were created, changed or deleted after the snapshot. A restore reverts them."`
	PlanDigest    string              `json:"plan_digest,omitempty" doc:"Identifies the snapshot and the current objects and keys. Pass it to the restore."`
}

// Rekeyed reports how many secrets were re-encrypted with the new cluster key.
type Rekeyed struct {
	Secrets int `json:"secrets"`
}

// Worker describes a tenant's worker process. The counters start at zero when its node starts.
type Worker struct {
	Node        string                 `json:"node"`
	State       string                 `json:"state" doc:"One of hibernating, starting, serving, draining, crashed, backing_off and suspended."`
	Since       time.Time              `json:"since,omitzero"`
	MemoryBytes int64                  `json:"memory_bytes" doc:"Resident memory, including pages shared with other workers. 0 if no process is running."`
	Starts      uint64                 `json:"starts"`
	Crashes     uint64                 `json:"crashes"`
	Layers      []control.Layer        `json:"layers,omitempty" doc:"Status of each layer of the sandbox."`
	Targets     []control.TargetStatus `json:"targets,omitempty" doc:"Health of the route targets that the worker has used."`
}

// SnapshotRestored is the response to a successful restore of a snapshot.
type SnapshotRestored struct {
	Index uint64 `json:"index" doc:"Raft index of the last applied command."`
}
