package control

import (
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// File descriptors that a worker inherits. The package comment describes them.
const (
	FDControl  = 3
	FDRequests = 4
	FDQueries  = 5
	FDBroker   = 6
	FDReplica  = 7
	FDLease    = 8
)

// Type identifies the message in a frame. The zero value is invalid.
type Type byte

// Messages from the supervisor to the worker.
const (
	TypeStart        Type = 1
	TypeServe        Type = 2
	TypeTenantConfig Type = 3
	TypeAck          Type = 4
	TypeDrain        Type = 5
	TypeSliceUsage   Type = 6
	TypeRootCAs      Type = 7
)

// Messages from the worker to the supervisor.
const (
	TypeHello               Type = 16
	TypeReady               Type = 17
	TypeTenantConfigApplied Type = 18
	TypeReceipts            Type = 19
	TypeDrained             Type = 20
	TypeFatal               Type = 21
	TypeStatus              Type = 22
	TypeSliceUsageResult    Type = 23
	TypeArchiveDue          Type = 24
	TypeReport              Type = 25
)

// Start is the supervisor's first message. It holds everything that the worker needs before it
// enters its sandbox.
type Start struct {
	Tenant       bulkhead.TenantID `json:"tenant"`
	Node         string            `json:"node"`
	DataKey      []byte            `json:"data_key"` // the tenant's 32-byte key; the worker never writes it to disk
	Sandbox      Sandbox           `json:"sandbox"`
	TenantConfig TenantConfig      `json:"tenant_config"`
	CABundle     []byte            `json:"ca_bundle"` // PEM root certificates for upstream TLS; empty if no provider uses HTTPS
	Tuning       Tuning            `json:"tuning"`
}

// RootCAs replaces Start.CABundle in a running worker.
type RootCAs struct {
	CABundle []byte `json:"ca_bundle"`
}

// Tuning holds the settings of the node configuration that apply to every worker. A zero field
// selects the default given in its comment.
type Tuning struct {
	SegmentBytes    int64         `json:"segment_bytes"`     // size of a journal segment; default 4 MiB
	MaxJournalBytes int64         `json:"max_journal_bytes"` // disk quota of the tenant's journal; default 1 GiB
	MinFreeBytes    int64         `json:"min_free_bytes"`    // free disk space below which requests are refused; default 256 MiB
	MemoryBytes     int64         `json:"memory_bytes"`      // memory limit of the worker; default 192 MiB
	MaxBodyBytes    int64         `json:"max_body_bytes"`    // maximum size of a request body; default 32 MiB
	QueueLen        int           `json:"queue_len"`         // maximum number of waiting requests; default 1024
	QueueTimeout    time.Duration `json:"queue_timeout"`     // maximum wait in the queue; default 30 s
	KeepAlive       time.Duration `json:"keep_alive"`        // interval of SSE comments on an idle stream; default 15 s
	ReceiptInterval time.Duration `json:"receipt_interval"`  // maximum delay before a receipt is sent; default 1 s
	LogLevel        string        `json:"log_level"`         // zap level name; default "info"
	ReportMetrics   bool          `json:"report,omitempty"`  // whether the worker sends Report messages

	// AcceptSimulatedHistory lets the supervisor send SimulatedRequests. Only the demo sets it; no configuration can.
	AcceptSimulatedHistory bool `json:"accept_simulated_history,omitempty"`
}

// Sandbox selects the isolation layers that a process applies to itself, and which of them are
// mandatory.
type Sandbox struct {
	// Namespaces is set if the process was started in its own namespaces. It then pivots into an
	// empty root directory.
	Namespaces bool     `json:"namespaces"`
	Landlock   bool     `json:"landlock"`
	Seccomp    bool     `json:"seccomp"`
	Require    []string `json:"require"`  // names of the layers without which the process refuses to start
	DataDir    string   `json:"data_dir"` // the tenant's data directory, which is mounted at /data after the pivot

	MemoryBytes int64 `json:"memory_bytes,omitempty"` // RLIMIT_DATA; default 1 GiB
	FileBytes   int64 `json:"file_bytes,omitempty"`   // RLIMIT_FSIZE; default 256 MiB
	OpenFiles   int64 `json:"open_files,omitempty"`   // RLIMIT_NOFILE; default 4096
}

// Layer reports whether one isolation mechanism of the sandbox is active.
type Layer struct {
	// Name is uid, userns, mount, pid, net, ipc, uts, capabilities, no_new_privs, landlock, seccomp,
	// rlimits or cgroup.
	Name   string `json:"name"`
	On     bool   `json:"on"`
	Detail string `json:"detail,omitempty"` // extra information such as "ABI 6", or the reason why the layer is off
}

// IsNamespace reports whether the named layer is a Linux namespace. A host provides either all
// namespaces or none.
func IsNamespace(layer string) bool {
	return slices.Contains([]string{"userns", "mount", "pid", "net", "ipc", "uts"}, layer)
}

// Hello reports that the worker has entered its sandbox. The worker has not read any tenant data
// yet, because another node may own the journal until Serve arrives.
type Hello struct {
	PublicKey []byte  `json:"public_key"` // Ed25519 key that verifies this process's receipt batches
	Layers    []Layer `json:"layers"`
}

// Serve is the message that tells the worker to open its journal and start serving. It carries the epoch (the
// fencing number that Raft has committed for this process), and says up to which journal record the cluster's
// usage ledger already has the tenant's receipts.
type Serve struct {
	Epoch bulkhead.Epoch `json:"epoch"`
	// AppliedSeq is the sequence number of the last journal record whose receipt is in the cluster's usage ledger.
	// The worker resends all later receipts.
	AppliedSeq uint64 `json:"applied_seq"`
	// Frontier is the right edge of the Merkle tree over the tenant's receipts up to AppliedSeq, as an encoded
	// receipt.Frontier. The worker continues the tree from there.
	Frontier []byte `json:"frontier"`
	// ExclusiveSince is the time, in Unix milliseconds, since which no other node has served the
	// tenant. It is 0 if no other node ever has.
	ExclusiveSince int64 `json:"exclusive_since"`
	// Replicated is set if the journal has replicas. The worker then sends its writes to FDReplica
	// and waits for a quorum before it relies on a record surviving the loss of this node.
	Replicated bool `json:"replicated"`
}

// Ready reports that the worker accepts requests.
type Ready struct {
	Epoch bulkhead.Epoch `json:"epoch"`
}

// TenantConfigApplied acknowledges the TenantConfig with revision Rev.
type TenantConfigApplied struct {
	Rev uint64 `json:"rev"`
}

// Ack tells the worker that the cluster's usage ledger has committed all receipts up to journal sequence number Seq.
type Ack struct {
	Seq uint64 `json:"seq"`
}

// Drain tells the worker to refuse new requests, give running requests up to Timeout to finish,
// close its stores and exit.
type Drain struct {
	Timeout time.Duration `json:"timeout"`
}

// Drained is the worker's last message after Drain.
type Drained struct {
	HeadSeq uint64 `json:"head_seq"` // sequence number of the last durable record in the journal
}

// Fatal reports why the worker cannot serve. The worker exits after sending it.
type Fatal struct {
	Reason string `json:"reason"` // a code such as "log_damaged", "low_disk" or "missing_layer"
	Detail string `json:"detail"`
}

// ArchiveDue asks the supervisor to fetch committed receipts from the query socket and archive
// them. The journal can delete receipts only after they have been archived.
type ArchiveDue struct{}

// HeaderBundle is the response header that describes a file of usage receipts that the worker hands over for
// archiving. Its value has three fields: the journal sequence number of the last receipt, that receipt's SettledAt
// time in Unix milliseconds, and the root hash of the bundle's receipts in hex.
const HeaderBundle = "X-Bundle"
