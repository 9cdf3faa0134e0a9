package command

import "github.com/bulkhead-ai/bulkhead"

// ArchiveUsage moves a tenant's usage rows up to the day Until from the state into the month's archive
// file. The new file also contains the rows of the month's previous file, which it replaces.
//
// The command is proposed twice. The first proposal registers the file so that all nodes fetch it; it
// fails with usage_changed unless Digest matches the rows in the state. The second proposal sets
// Moved and deletes those rows. Usage that is committed in between stays in the state.
type ArchiveUsage struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	Month  string            `json:"month"` // YYYY-MM in the tenant's time zone
	Until  string            `json:"until"` // last day that the file covers, YYYY-MM-DD
	// the file contains the month's billing statement and will not be replaced
	Final        bool   `json:"final,omitempty"`
	Digest       []byte `json:"digest"`        // digest of the archived rows; see state.View.UsageUntil
	File         string `json:"file"`          // hex SHA-256 of the file, which is also its name
	Size         int64  `json:"size"`          // file size in bytes
	Last         string `json:"last"`          // latest day with usage in the file, YYYY-MM-DD
	First        string `json:"first"`         // earliest day in the file, YYYY-MM-DD
	Salt         []byte `json:"salt"`          // 32 random bytes needed to decrypt the file; deleted when the tenant is erased
	RegisteredAt int64  `json:"registered_at"` // Unix milliseconds
	// the nodes have fetched the file, so its rows can be deleted from the state
	Moved bool `json:"moved,omitempty"`
}

// ShareCosts records each tenant's share of the platform's shared costs for a month. Only the first
// command for a month is accepted, so that the shares on all statements add up to the total.
type ShareCosts struct {
	Month    string   `json:"month"` // YYYY-MM
	Currency string   `json:"currency,omitempty"`
	Costs    []string `json:"costs,omitempty"` // names of the shared costs
	// amounts by tenant and cost center, in the order of Costs
	Parts map[bulkhead.TenantID]map[string][]bulkhead.Money `json:"parts,omitempty"`
}
