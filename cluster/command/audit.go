package command

import "github.com/bulkhead-ai/bulkhead/cluster/audit"

// AppendAudit atomically appends events to audit logs. A log's tenant does not have to exist,
// because attempts to access unknown or deleted tenants are recorded too. The result is nil; use
// state.View.AuditSince to read the records.
type AppendAudit struct {
	Entries []AuditEntry `json:"entries"`
}

// MaxAuditEntries is the maximum number of entries in one AppendAudit, and of signed checkpoints
// in one AnchorAudit.
const MaxAuditEntries = 256

// AuditEntry is an event and the log that it belongs to.
type AuditEntry struct {
	Log   string      `json:"log"` // audit.Platform, or audit.TenantLog of a valid name
	Event audit.Event `json:"event"`
}

// AnchorAudit stores the latest signed checkpoints of audit logs. A checkpoint is ignored if its log
// has fewer than Size records, or if a checkpoint of at least that size is already stored.
type AnchorAudit struct {
	Anchors []Anchor `json:"anchors"`
}

// Anchor is a signed checkpoint of one audit log.
type Anchor struct {
	Log  string `json:"log"`
	Size uint64 `json:"size"`
	Note []byte `json:"note"` // C2SP signed note, at most 2 KiB
}

// ArchiveAudit registers the files that contain the audit records First to Last, numbered across
// all logs. It must either continue the latest archive or replace it by having the same First. The
// records before First are in earlier archives and are removed from the state.
type ArchiveAudit struct {
	First uint64      `json:"first"`
	Last  uint64      `json:"last"`
	Files []AuditFile `json:"files"` // ordered so that each log's records appear in sequence
}

// AuditFile identifies a file of archived audit records. Every node keeps a copy.
type AuditFile struct {
	SHA256 string `json:"sha256"` // hex digest of the content, which is also the file's name
	Size   int64  `json:"size"`   // in bytes
}
