package command

import "github.com/bulkhead-ai/bulkhead/cluster/audit"

// AppendAudit appends events to the logs of the audit trail, all or none. The tenant of
// a log need not exist, because attempts on unknown or deleted tenants are recorded
// too. The result is nil; state.View.AuditSince returns the records.
type AppendAudit struct {
	Entries []AuditEntry `json:"entries"`
}

// MaxAuditEntries is the maximum number of entries in one AppendAudit, and of anchors
// in one AnchorAudit.
const MaxAuditEntries = 256

// AuditEntry is an event and the log that it belongs to.
type AuditEntry struct {
	Log   string      `json:"log"` // audit.Platform, or audit.TenantLog of a valid name
	Event audit.Event `json:"event"`
}

// AnchorAudit stores the newest signed checkpoint of each log. A checkpoint is ignored
// if its log is shorter than Size, or if one of the same or a larger size is stored
// already.
type AnchorAudit struct {
	Anchors []Anchor `json:"anchors"`
}

// Anchor is a signed checkpoint of one log.
type Anchor struct {
	Log  string `json:"log"`
	Size uint64 `json:"size"`
	Note []byte `json:"note"` // C2SP signed note, at most 2 KiB
}

// ArchiveAudit names the files that have the records First to Last of the audit trail, counted over
// all logs. It goes on after the newest ArchiveAudit, or replaces it if First is the same. Records
// before First, which are in files named before, leave the state. Feature level 3.
type ArchiveAudit struct {
	First uint64      `json:"first"`
	Last  uint64      `json:"last"`
	Files []AuditFile `json:"files"` // each log's records in their order
}

// AuditFile is a file with lines of the audit trail, which every node has.
type AuditFile struct {
	SHA256 string `json:"sha256"` // in hex, its name
	Size   int64  `json:"size"`   // in bytes
}
