package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// HeaderExpectedBytes is the response header with the approximate size of an export, for progress
// bars.
const HeaderExpectedBytes = "X-Bulkhead-Expected-Bytes"

// BeginErasure requests the erasure of a tenant. The reason is sent in HeaderReason.
type BeginErasure struct {
	Recipient string    `json:"recipient,omitempty" doc:"An age public key (age1...). If set, nothing is destroyed before an archive encrypted to it has been downloaded." maxLength:"256"`
	NotBefore time.Time `json:"not_before,omitzero" doc:"Retain the data until this time."`

	AcceptLoss bool   `json:"accept_loss,omitempty" doc:"Continue after 30 seconds if the last receipts cannot be committed because the tenant's worker does not start. Also applies to an erasure in progress."`
	PlanDigest string `json:"plan_digest,omitempty" maxLength:"64" doc:"Start the erasure only if the erasure status still has this digest."`
}

// HoldTenant starts or ends a legal hold, during which none of the tenant's data may be
// destroyed.
type HoldTenant struct {
	Hold bool `json:"hold" doc:"True places the hold, false releases it."`
}

// ConfirmExport confirms that the client has completely downloaded the export of a tenant that is being erased.
type ConfirmExport struct {
	SHA256 string `json:"sha256" doc:"Hex-encoded SHA-256 of the encrypted archive." pattern:"^[0-9a-f]{64}$"`
}

// ErasureStatus describes how much data a tenant has and the progress of its erasure.
type ErasureStatus struct {
	Tenant     bulkhead.TenantID `json:"tenant"`
	Exists     bool              `json:"exists" doc:"False once the tenant has been erased."`
	Hold       string            `json:"hold,omitempty" doc:"Reason for the legal hold, if there is one."`
	Extent     ErasureExtent     `json:"extent"`
	Erasure    *Erasure          `json:"erasure,omitempty" doc:"The most recent erasure."`
	PlanDigest string            `json:"plan_digest,omitempty" doc:"Identifies the tenant's current objects and unrevoked keys."`
}

// ErasureExtent counts the data that an erasure destroys or keeps.
type ErasureExtent struct {
	Keys     int      `json:"keys" doc:"Number of API keys that are not revoked."`
	Objects  int      `json:"objects" doc:"Number of objects of the desired state, including the tenant itself."`
	Requests uint64   `json:"requests" doc:"Number of request log records that are committed to the ledger."`
	Events   uint64   `json:"audit_events" doc:"Number of records in the tenant's audit log. They are kept."`
	Rows     int      `json:"usage_rows" doc:"Number of usage rows in the ledger. They are kept."`
	Nodes    []string `json:"nodes" doc:"IDs of the nodes that must destroy their part of the data."`
}

// Erasure describes the erasure of a tenant and its progress.
type Erasure struct {
	ID           string             `json:"id"`
	Tenant       bulkhead.TenantID  `json:"tenant"`
	Reason       string             `json:"reason"`
	By           string             `json:"by"`
	Recipient    string             `json:"recipient,omitempty"`
	NotBefore    time.Time          `json:"not_before,omitzero"`
	Step         string             `json:"step" doc:"Current step: drain, export, retain, shred, forget, snapshots, certify or done."`
	Waiting      string             `json:"waiting,omitempty" doc:"The condition that the current step is waiting for."`
	StartedAt    time.Time          `json:"started_at"`
	StepAt       time.Time          `json:"step_at" doc:"Start of the current step."`
	FinishedAt   time.Time          `json:"finished_at,omitzero"`
	KeysRevoked  int                `json:"keys_revoked"`
	ExportSHA256 string             `json:"export_sha256,omitempty" doc:"Hex-encoded SHA-256 of the archive that was downloaded."`
	Passed       []CompletedStep    `json:"passed,omitempty" doc:"Completed steps."`
	Confirmed    []StepConfirmation `json:"confirmed,omitempty" doc:"Nodes that have completed their part of a step."`
}

// CompletedStep records when a step of an erasure was completed.
type CompletedStep struct {
	Step string    `json:"step"`
	At   time.Time `json:"at"`
}

// StepConfirmation records when a node completed its part of an erasure step.
type StepConfirmation struct {
	Step string    `json:"step"`
	Node string    `json:"node"`
	At   time.Time `json:"at"`
}

// Erasures is a list of erasures.
type Erasures struct {
	Erasures []Erasure `json:"erasures"`
}

// Certificate is a signed certificate that a tenant's data was destroyed.
type Certificate struct {
	Tenant      bulkhead.TenantID `json:"tenant"`
	Certificate string            `json:"certificate" doc:"A signed note: text followed by its signature."`
	Key         string            `json:"key" doc:"Verifier key. Before trusting it, compare it with a copy that you obtained earlier."`
}
