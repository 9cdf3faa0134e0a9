package command

import "github.com/bulkhead-ai/bulkhead"

// ArchiveUsage moves a tenant's usage of all days until one out of the state, into the month's file
// of the archive. The file has what the month's file before it had, too. The command is proposed
// twice: first it names the file, so that all nodes fetch it; then, with Moved, it deletes the
// rows, and the file before is forgotten. What is booked in between is not in the file, and stays. The
// first step fails with usage_changed if the file does not have just these rows. Feature level 3.
type ArchiveUsage struct {
	Tenant       bulkhead.TenantID `json:"tenant"`
	Month        string            `json:"month"`           // YYYY-MM in the tenant's time zone
	Until        string            `json:"until"`           // last day in the file, YYYY-MM-DD
	Final        bool              `json:"final,omitempty"` // the file has the statement of the month, and none follows it
	Digest       []byte            `json:"digest"`          // of the rows, see state.View.UsageUntil
	File         string            `json:"file"`            // SHA-256 of the file in hex, its name in the archive
	Size         int64             `json:"size"`            // of the file in bytes
	Last         string            `json:"last"`            // latest day with usage in the file, YYYY-MM-DD
	First        string            `json:"first"`           // earliest day in the file, YYYY-MM-DD
	Salt         []byte            `json:"salt"`            // 32 random bytes, without which nobody can open the file; they end with the tenant
	RegisteredAt int64             `json:"registered_at"`   // when the file was named, Unix milliseconds
	Moved        bool              `json:"moved,omitempty"`
}

// ShareCosts says what tenants pay of the platform's own costs of a month. The first one of a month counts, so that
// the parts in all statements add up to the costs. Feature level 3.
type ShareCosts struct {
	Month    string                                            `json:"month"` // YYYY-MM
	Currency string                                            `json:"currency,omitempty"`
	Costs    []string                                          `json:"costs,omitempty"` // their names
	Parts    map[bulkhead.TenantID]map[string][]bulkhead.Money `json:"parts,omitempty"` // by cost centre, as many as Costs
}
