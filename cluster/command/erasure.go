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

	// IfDigest, if not empty, rejects a new erasure with plan_changed unless
	// state.View.InventoryDigest returns this value for the tenant.
	IfDigest string `json:"if_digest,omitempty"`
}

// The steps of an erasure, in order. AdvanceErasure moves from one to the next.
const (
	StepDrain       = "drain"     // the worker stops and its last receipts are committed
	StepExport      = "export"    // the owner downloads the archive, if one was requested
	StepRetain      = "retain"    // the data is kept until NotBefore, and during a legal hold
	StepShred       = "shred"     // every node destroys its key share and the tenant's files
	StepDeleteState = "forget"    // the tenant's objects, key hashes and sealed data key are deleted from the state
	StepSnapshots   = "snapshots" // every node deletes the Raft log and snapshots from before that deletion
	StepCertify     = "certify"   // the certificate that attests the erasure is signed
	StepDone        = "done"
)

// Erasure holds the options, progress and certificate of the erasure of one tenant's data.
type Erasure struct {
	ID           string            `json:"id"`
	Tenant       bulkhead.TenantID `json:"tenant"`
	Reason       string            `json:"reason"`
	By           string            `json:"by"`
	Recipient    string            `json:"recipient,omitempty"`
	NotBefore    int64             `json:"not_before,omitempty"`
	AcceptLoss   bool              `json:"accept_loss,omitempty"`
	Step         string            `json:"step"`
	StartedAt    int64             `json:"started_at"` // Unix milliseconds
	StepAt       int64             `json:"step_at"`    // start of the current step, in Unix milliseconds
	KeysRevoked  int               `json:"keys_revoked"`
	ShareID      []byte            `json:"share_id,omitempty"`      // SHA-256 of the key share that is destroyed; final when StepShred begins
	ExportSHA256 []byte            `json:"export_sha256,omitempty"` // SHA-256 of the exported archive
	// ExportLost means that the data could not be exported: the tenant came back with a restored backup, but
	// the secret needed to decrypt its data had already been destroyed.
	ExportLost bool   `json:"export_lost,omitempty"`
	DataKeySHA []byte `json:"data_key_sha,omitempty"` // SHA-256 of the sealed data key that is deleted; set when StepShred begins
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

// CancelErasure cancels an erasure. It fails with erasure_in_progress once StepShred has begun.
// Revoked keys stay revoked. The result is nil.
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
