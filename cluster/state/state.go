package state

import (
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// State is the replicated state machine. Apply and Restore must be called by one
// goroutine; all other methods may be called concurrently. Each read method uses the
// newest View. To read several values that belong together, take one View.
type State struct {
	view atomic.Pointer[View]
}

// View is the immutable state at one log index.
type View struct {
	index       uint64 // of the last applied command
	clock       int64  // highest timestamp of any command so far, Unix milliseconds
	platformRev uint64 // index of the last change of an object that belongs to no tenant
	slots       uint32 // number of slots assigned so far

	objects  tree[*object]                  // by refKey
	retired  tree[uint64]                   // last generation of deleted price books, providers and hosted models, by refKey: bills refer to them for ever
	tenants  tree[*tenant]                  // by tenant; deleted ones stay as tombstones
	keys     tree[*command.Key]             // by key id
	hashes   tree[bulkhead.KeyID]           // by hash: no two keys share one
	byTenant tree[*command.Key]             // by tenant NUL key id
	usage    tree[packed]                   // by UsageRow.key
	closings tree[*command.ArchiveUsage]    // by closingKey
	archived tree[*command.ArchiveReceipts] // by archivedKey
	settled  tree[packed]                   // sums of closed days without projects, keys and models, by UsageRow.key
	done     window                         // results of the latest commands

	corrections tree[*Correction]         // by correctionKey
	alerts      tree[*command.Alert]      // by alertID
	shared      tree[*command.ShareCosts] // by month
	prices      tree[*oldBook]            // former versions of price books, by bookKey

	cluster  *Cluster            // nil for a node without a cluster
	nodesRev uint64              // index of the last change of the cluster or its nodes, except by MarkNodes
	nodes    tree[*command.Node] // members, by id
	removed  tree[*removedNode]  // former members, by id
	tokens   tree[*joinToken]    // by id
	byNode   tree[bool]          // assigned tenants, by node NUL tenant

	trail    trail                           // last lines of the audit trail
	logs     tree[*audit.Log]                // size and last hash of each audit log, by name
	anchors  tree[*command.Anchor]           // newest checkpoints, by log
	uses     tree[*keyUse]                   // by key id
	wraps    tree[*command.CreateWrappedKey] // by id
	grants   tree[*command.AccessGrant]      // by tenant NUL id
	erasures tree[*erasure]                  // by erasureKey
	holds    tree[*hold]                     // by tenant
	offers   tree[*Offer]                    // to slices, by node
	bindings tree[*Binding]                  // by bindingKey

	changes feed   // what the latest commands changed; not replicated
	rewound uint64 // number of restores of an older state; not replicated
}

// object is a stored object of desired state.
type object struct {
	Object manifest.Object `json:"object"`
	Meta   Meta            `json:"meta"`
}

// Meta is the metadata of an object.
type Meta struct {
	Generation uint64 `json:"generation"`            // starts at 1 and grows with every change of the spec
	CreatedAt  int64  `json:"created_at"`            // Unix milliseconds
	UpdatedAt  int64  `json:"updated_at"`            // Unix milliseconds
	LaunchedAt int64  `json:"launched_at,omitempty"` // Unix milliseconds: when a project last passed the launch check
}

// Tenant is a tenant with its configuration, its worker's epoch and its ledger's
// position.
type Tenant struct {
	ID            bulkhead.TenantID
	Spec          manifest.Tenant
	Suspended     bool
	Erasing       bool           // an erasure is running: requests are refused, and from StepShred on no worker runs
	CreatedAt     int64          // Unix milliseconds
	Rev           uint64         // index of the last command that changed anything the tenant's policy depends on
	Epoch         bulkhead.Epoch // 0 = no worker was ever started
	Node          string         // node that began the epoch
	Assigned      string         // node that may begin an epoch; "" = none, or there is no cluster
	PublicKey     []byte         // Ed25519 key of the epoch
	DataKey       []byte         // sealed with the cluster key and the key share; nil = not created yet
	ShareID       []byte         // SHA-256 of the key share that is needed to open DataKey
	Slot          uint32         // small unique number, never reused; the worker's uid is a base plus Slot
	LogGeneration uint32         // how often the tenant's log was given up and begun anew
	AppliedSeq    uint64         // sequence number of the last booked journal record
	TreeSize      uint64         // number of booked receipts
	TreeRoot      []byte         // RFC 6962 root of the booked receipts; nil if there are none
	Frontier      []byte         // encoded receipt.Frontier of the booked receipts; never empty

	Voters   []command.Replica // copies of the journal that count for a majority, sorted by node
	Learners []command.Replica // copies that do not count for a majority, sorted by node
}

// LogID returns a number that no other log of the cluster has or had.
func (t *Tenant) LogID() uint64 { return uint64(t.LogGeneration)<<32 | uint64(t.Slot) }

// New returns the empty state before the first command.
func New() *State {
	s := new(State)
	s.view.Store(new(View))
	return s
}

// View returns the newest View.
func (s *State) View() *View { return s.view.Load() }

// Index returns the index of the last applied command.
func (s *State) Index() uint64 { return s.View().Index() }
