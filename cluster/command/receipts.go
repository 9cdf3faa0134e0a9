package command

import "github.com/bulkhead-ai/bulkhead"

// ArchiveReceipts names a file of the archive with booked receipts, which the tenant's journal may
// then drop. The files of a tenant follow each other without a gap. Feature level 3.
type ArchiveReceipts struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	First  uint64            `json:"first"` // index of the first receipt in the tenant's tree, a multiple of Count
	Count  uint64            `json:"count"` // of receipts: a power of two
	Root   []byte            `json:"root"`  // RFC 6962 hash of their subtree, as the worker says
	Seq    uint64            `json:"seq"`   // journal record of the last receipt
	Until  int64             `json:"until"` // when it was settled, Unix milliseconds
	File   string            `json:"file"`  // SHA-256 of the file in hex; "" = the journal dropped them before there were files
	Size   int64             `json:"size"`  // of the file in bytes

	RegisteredAt int64 `json:"registered_at"` // when the file was named, Unix milliseconds
}
