package state

import (
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// State is the replicated state machine. Apply and Restore must be called from one goroutine; all
// other methods are safe for concurrent use. To read several values consistently, read them from
// one View.
type State struct {
	view atomic.Pointer[View]
}

// View is the immutable state at one log index.
type View struct {
	appliedIndex           uint64 // Raft log index of the last applied command
	clockMillis            int64  // highest timestamp of any command so far, Unix milliseconds
	platformConfigRevision uint64 // log index of the last change of a manifest object that belongs to no tenant
	// number of tenants ever created; the next tenant gets it as its unique number (Tenant.Slot)
	createdTenantCount uint32

	objects tree[*object] // manifest objects, by refKey
	// last generation of deleted price books, providers and hosted models, by refKey
	deletedObjectGenerations tree[uint64]
	tenants                  tree[*tenant]                  // by tenant; deleted ones stay as tombstones
	keys                     tree[*command.Key]             // by key ID
	keyIDsByHash             tree[bulkhead.KeyID]           // key IDs by hash, to keep hashes unique
	keysByTenant             tree[*command.Key]             // keys by tenantAPIKeyTreeKey
	usage                    tree[packedTotals]             // usage totals that are not archived yet, by UsageRow.key
	usageArchives            tree[*command.ArchiveUsage]    // files of archived usage, by usageArchiveKey
	receiptArchives          tree[*command.ArchiveReceipts] // files of archived receipts, by receiptArchiveKey
	archivedUsageTotals      tree[packedTotals]             // monthly totals of archived usage, by UsageRow.key
	// results of the latest commands, so that a retried command is not applied twice
	commandResults resultCache

	usageCorrections tree[*Correction]         // corrections of charges, by correctionKey
	alerts           tree[*command.Alert]      // usage alerts, by alertKey
	sharedCosts      tree[*command.ShareCosts] // tenants' shares of the platform's costs, by month
	priceHistory     tree[*priceBookDelta]     // former versions of price books, by priceBookDeltaKey

	cluster          *Cluster            // nil until InitCluster is applied
	nodeListRevision uint64              // index of the last change of the cluster or its nodes, except by RecordRaftIndexes
	nodes            tree[*command.Node] // members, by ID
	removedNodes     tree[*removedNode]  // former members, by ID
	joinTokens       tree[*joinToken]    // by ID
	tenantsByNode    tree[bool]          // set of assignments, keyed by node ID and tenant ID joined with a NUL byte

	auditRecords     auditRecords          // recent audit records
	auditLogs        tree[*audit.Log]      // size and last hash of each audit log, by name
	auditCheckpoints tree[*command.Anchor] // newest signed checkpoint of each audit log, by log name
	keyStats         tree[*keyStats]       // request count and time of last use of each API key, by key ID
	// encrypted API keys that await their one-time retrieval, by ID
	oneTimeKeyDeliveries tree[*command.CreateWrappedKey]
	// access grants, keyed by tenant ID and grant ID joined with a NUL byte
	logAccessGrants      tree[*command.AccessGrant]
	erasures             tree[*erasure]   // running and finished erasures of tenants' data, by erasureKey
	legalHolds           tree[*legalHold] // by tenant
	gpuInventoriesByNode tree[*Offer]     // resources that each node offers for GPU slices, by node ID
	gpuSliceAllocations  tree[*Binding]   // bindings of slice claims, by gpuAllocationKey

	changes       changeFeed // changes made by the latest commands; not replicated
	rollbackCount uint64     // number of restores of an older state; not replicated
}

// object is a stored object of desired state.
type object struct {
	Object manifest.Object `json:"object"`
	Meta   Meta            `json:"meta"`
}

// Meta is the metadata of an object.
type Meta struct {
	Generation uint64 `json:"generation"` // starts at 1 and increases with every change of the spec
	CreatedAt  int64  `json:"created_at"` // Unix milliseconds
	UpdatedAt  int64  `json:"updated_at"` // Unix milliseconds
	// for a project: when it last passed the production readiness check, in Unix milliseconds
	LaunchedAt int64 `json:"launched_at,omitempty"`
}

// Tenant is a tenant's configuration together with its worker's epoch (a fencing token) and how much of its
// usage has been committed.
type Tenant struct {
	ID   bulkhead.TenantID
	Spec manifest.Tenant
	// classes of all environments that the tenant has ever had; the map must not be modified
	EnvironmentClasses manifest.EnvironmentClasses
	Suspended          bool
	// the tenant's data is being erased: requests are rejected, and once its destruction begins (StepShred),
	// no worker runs
	Erasing   bool
	CreatedAt int64          // Unix milliseconds
	Rev       uint64         // index of the last command that affected the worker's configuration
	Epoch     bulkhead.Epoch // fencing token that increases with each worker start; 0 if none has started
	Node      string         // node that started the tenant's latest worker
	Assigned  string         // node that may start the tenant's worker; empty if the tenant is unassigned
	PublicKey []byte         // Ed25519 key that verifies the receipts of the current worker
	// key that encrypts the tenant's data, itself encrypted with the cluster key and a per-tenant secret (the
	// key share); nil until it is created
	DataKey       []byte
	ShareID       []byte // SHA-256 of the per-tenant secret, kept outside Raft, that is needed to decrypt DataKey
	Slot          uint32 // small unique number, never reused; the worker's uid is a base plus Slot
	LogGeneration uint32 // number of times the tenant's journal has been reset
	AppliedSeq    uint64 // sequence number of the last journal record whose usage is committed for billing
	TreeSize      uint64 // number of usage receipts that are committed for billing
	TreeRoot      []byte // RFC 6962 root of the committed receipts; nil if there are none
	// encoded right edge (receipt.Frontier) of the Merkle tree of the committed usage receipts; never empty
	Frontier []byte

	Voters   []command.Replica // journal replicas that count toward a majority, sorted by node
	Learners []command.Replica // journal replicas that do not count toward a majority, sorted by node
}

// LogID returns an ID of the tenant's current journal that is unique in the cluster and never
// reused.
func (t *Tenant) LogID() uint64 { return uint64(t.LogGeneration)<<32 | uint64(t.Slot) }

// New returns the empty state before the first command.
func New() *State {
	s := new(State)
	s.view.Store(new(View))
	return s
}

// View returns the newest View.
func (s *State) View() *View { return s.view.Load() }

// Index returns the Raft log index of the last applied command.
func (s *State) Index() uint64 { return s.View().Index() }
