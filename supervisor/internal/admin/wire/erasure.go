package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// HeaderExpectedBytes is the response header with the approximate size of an export, for
// progress bars.
const HeaderExpectedBytes = "X-Bulkhead-Expected-Bytes"

// BeginErasure asks to erase a tenant. The reason is in the header X-Bulkhead-Reason.
type BeginErasure struct {
	Recipient string    `json:"recipient,omitempty" doc:"age public key (age1...): nothing is destroyed before an archive encrypted to it was taken" maxLength:"256"`
	NotBefore time.Time `json:"not_before,omitzero" doc:"keep the data until then"`

	AcceptLoss bool `json:"accept_loss,omitempty" doc:"go on after 30 seconds if the last receipts cannot be booked, since the tenant's worker does not start; also for a plan that runs"`
}

// HoldTenant starts or ends a legal hold, during which none of the tenant's data may be
// destroyed.
type HoldTenant struct {
	Hold bool `json:"hold" doc:"false ends the hold"`
}

// ConfirmExport confirms that the client has received an archive completely.
type ConfirmExport struct {
	SHA256 string `json:"sha256" doc:"of the encrypted archive, hex" pattern:"^[0-9a-f]{64}$"`
}

// ErasureStatus describes the data that exists of a tenant, and the state of its erasure.
type ErasureStatus struct {
	Tenant  bulkhead.TenantID `json:"tenant"`
	Exists  bool              `json:"exists" doc:"false: the tenant is erased"`
	Hold    string            `json:"hold,omitempty" doc:"why nothing may be destroyed"`
	Extent  ErasureExtent     `json:"extent"`
	Erasure *Erasure          `json:"erasure,omitempty" doc:"the newest plan"`
}

// ErasureExtent counts the data that an erasure destroys or keeps.
type ErasureExtent struct {
	Keys     int      `json:"keys" doc:"API keys that live"`
	Objects  int      `json:"objects" doc:"objects of desired state, the tenant included"`
	Requests uint64   `json:"requests" doc:"records of the request log that are booked"`
	Events   uint64   `json:"audit_events" doc:"records of the tenant's audit log; they stay"`
	Rows     int      `json:"usage_rows" doc:"rows of the bill; they stay"`
	Nodes    []string `json:"nodes" doc:"nodes that destroy their part"`
}

// Erasure is the erasure of a tenant and its progress.
type Erasure struct {
	ID           string             `json:"id"`
	Tenant       bulkhead.TenantID  `json:"tenant"`
	Reason       string             `json:"reason"`
	By           string             `json:"by"`
	Recipient    string             `json:"recipient,omitempty"`
	NotBefore    time.Time          `json:"not_before,omitzero"`
	Step         string             `json:"step" doc:"drain, export, retain, shred, forget, snapshots, certify or done"`
	Waiting      string             `json:"waiting,omitempty" doc:"what the present step waits for"`
	StartedAt    time.Time          `json:"started_at"`
	StepAt       time.Time          `json:"step_at" doc:"since when it is at this step"`
	FinishedAt   time.Time          `json:"finished_at,omitzero"`
	KeysRevoked  int                `json:"keys_revoked"`
	ExportSHA256 string             `json:"export_sha256,omitempty" doc:"of the archive that was taken, hex"`
	Passed       []CompletedStep    `json:"passed,omitempty" doc:"steps that are over"`
	Confirmed    []StepConfirmation `json:"confirmed,omitempty" doc:"nodes that did their part of a step"`
}

// CompletedStep says when a step of an erasure was completed.
type CompletedStep struct {
	Step string    `json:"step"`
	At   time.Time `json:"at"`
}

// StepConfirmation says when a node completed its part of a step.
type StepConfirmation struct {
	Step string    `json:"step"`
	Node string    `json:"node"`
	At   time.Time `json:"at"`
}

// Erasures is a list of erasures.
type Erasures struct {
	Erasures []Erasure `json:"erasures"`
}

// Certificate is a signed certificate of destruction.
type Certificate struct {
	Tenant      bulkhead.TenantID `json:"tenant"`
	Certificate string            `json:"certificate" doc:"signed note: a text and its signature"`
	Key         string            `json:"key" doc:"verifier key; to trust it, compare it with the one you were given before"`
}
