package command

import "github.com/bulkhead-ai/bulkhead"

// BeginErasure revokes all keys of a tenant, rejects its further requests and starts erasing its
// data. The result is the Erasure. If an erasure is already running, the command only updates its
// AcceptLoss flag and returns it.
//
// Errors: tenant_not_found; legal_hold if the tenant is under legal hold.
type BeginErasure struct {
	ID     string            `json:"id"`
	Tenant bulkhead.TenantID `json:"tenant"`
	Reason string            `json:"reason"`
	By     string            `json:"by"`
	// age public key; if set, the erasure waits for an export encrypted to this key
	Recipient string `json:"recipient,omitempty"`
	NotBefore int64  `json:"not_before,omitempty"` // Unix milliseconds; the data is kept until then

	// AcceptLoss lets the erasure continue even if the tenant's last usage records (receipts) cannot be
	// committed for billing.
	AcceptLoss bool `json:"accept_loss,omitempty"`

	// IfDigest, if not empty, is a digest of the tenant's objects and keys as the user previewed them
	// (state.View.InventoryDigest). If they have changed since, a new erasure fails with plan_changed.
	IfDigest string `json:"if_digest,omitempty"`
}

// The steps of an erasure, in order. AdvanceErasure moves from one to the next.
const (
	StepDrain  = "drain"  // the tenant's worker stops and its last usage is committed for billing
	StepExport = "export" // the owner downloads the archive, if one was requested
	StepRetain = "retain" // the data is kept until NotBefore, and during a legal hold
	// every node destroys the tenant's files and its copy of the secret needed to decrypt them
	StepShred       = "shred"
	StepDeleteState = "forget" // the tenant's objects, key hashes and sealed data key are deleted from the state
	// every node deletes its Raft log and snapshots that still contain the tenant's data
	StepSnapshots = "snapshots"
	StepCertify   = "certify" // the certificate that attests the erasure is signed
	StepDone      = "done"
)

// Erasure holds the options, progress and certificate of the erasure of one tenant's data.
type Erasure struct {
	ID          string            `json:"id"`
	Tenant      bulkhead.TenantID `json:"tenant"`
	Reason      string            `json:"reason"`
	By          string            `json:"by"`
	Recipient   string            `json:"recipient,omitempty"`
	NotBefore   int64             `json:"not_before,omitempty"`
	AcceptLoss  bool              `json:"accept_loss,omitempty"`
	Step        string            `json:"step"`
	StartedAt   int64             `json:"started_at"` // Unix milliseconds
	StepAt      int64             `json:"step_at"`    // start of the current step, in Unix milliseconds
	KeysRevoked int               `json:"keys_revoked"`
	// SHA-256 of the secret (key share) whose destruction makes the tenant's data undecryptable; final when
	// the destruction (StepShred) begins
	ShareID      []byte `json:"share_id,omitempty"`
	ExportSHA256 []byte `json:"export_sha256,omitempty"` // SHA-256 of the exported archive
	// ExportLost means that the data could not be exported: the tenant came back with a restored backup, but
	// the secret needed to decrypt its data had already been destroyed.
	ExportLost bool `json:"export_lost,omitempty"`
	// SHA-256 of the tenant's encrypted data key, which the erasure deletes; set when the destruction
	// (StepShred) begins
	DataKeySHA []byte `json:"data_key_sha,omitempty"`
	// nodes that have completed their part of StepDrain, StepShred or StepSnapshots
	Confirmed   []Confirmation `json:"confirmed,omitempty"`
	Passed      []Confirmation `json:"passed,omitempty"`  // completed steps with their end time; Node is empty
	Waiting     string         `json:"waiting,omitempty"` // human-readable reason why the current step has not finished
	FinishedAt  int64          `json:"finished_at,omitempty"`
	Certificate []byte         `json:"certificate,omitempty"` // certificate that attests the erasure, as a signed note
}

// Confirmation records that a node has completed its part of an erasure step.
type Confirmation struct {
	Step string `json:"step"`
	Node string `json:"node"`
	At   int64  `json:"at"` // Unix milliseconds
}

// AdvanceErasure records progress of an erasure and, if Next is set, moves it to that
// later step. Step must be the current step (erasure_step_mismatch), so a repeated or late
// command changes nothing. The result is the Erasure.
//
// To enter StepShred, there must be no legal hold (legal_hold), NotBefore must have
// passed (erasure_retained), and an export to Recipient must be done or impossible
// (erasure_not_exported). To leave StepShred or StepSnapshots, every member of the
// cluster must have confirmed it (erasure_unconfirmed). To leave StepCertify, there
// must be a certificate (erasure_uncertified).
//
// Entering StepSnapshots deletes the tenant from the state. Only its usage totals, its audit log and
// its keys without their hashes remain.
type AdvanceErasure struct {
	Tenant       bulkhead.TenantID `json:"tenant"`
	ID           string            `json:"id"`
	Step         string            `json:"step"`
	Next         string            `json:"next,omitempty"`
	Node         string            `json:"node,omitempty"`          // node that has completed its part of Step
	ExportSHA256 []byte            `json:"export_sha256,omitempty"` // SHA-256 of the archive; only in StepExport
	// signed certificate that attests the erasure; only in StepCertify
	Certificate []byte `json:"certificate,omitempty"`
	// ExportLost reports that the data cannot be exported, because the secret needed to decrypt it has been
	// destroyed. It is valid only in StepExport.
	ExportLost bool   `json:"export_lost,omitempty"`
	Waiting    string `json:"waiting,omitempty"`
}

// CancelErasure cancels an erasure. It fails with erasure_in_progress once the destruction of the data
// (StepShred) has begun. Revoked keys stay revoked. The result is nil.
type CancelErasure struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	ID     string            `json:"id"`
}

// SetLegalHold places or lifts a legal hold, which prevents the destruction of a tenant's data.
// Placing a hold fails with erasure_in_progress once StepShred has begun. The result is nil.
type SetLegalHold struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Hold   bool              `json:"hold"`
	Reason string            `json:"reason"`
	By     string            `json:"by"`
}
