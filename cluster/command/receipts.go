package command

import "github.com/bulkhead-ai/bulkhead"

// ArchiveReceipts registers an archive file of receipts (per-request usage records) that are committed for
// billing, after which the tenant's journal may drop them. A tenant's files must cover consecutive receipts
// without gaps.
type ArchiveReceipts struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	First  uint64            `json:"first"` // index of the first receipt in the tenant's Merkle tree; a multiple of Count
	Count  uint64            `json:"count"` // number of receipts; a power of two
	Root   []byte            `json:"root"`  // RFC 6962 hash of the receipts' subtree, as reported by the worker
	Seq    uint64            `json:"seq"`   // journal sequence number of the last receipt
	// time at which the cost of the last receipt became final, in Unix milliseconds
	Until int64  `json:"until"`
	File  string `json:"file"` // hex SHA-256 of the file; empty if the receipts were lost before they were archived
	Size  int64  `json:"size"` // file size in bytes

	RegisteredAt int64 `json:"registered_at"` // Unix milliseconds
}
