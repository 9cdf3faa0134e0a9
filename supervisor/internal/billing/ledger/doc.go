// Package ledger commits the workers' signed usage totals to the cluster state and builds usage
// reports from them.
//
// A batch of receipts is proposed only if it is signed with the key of the tenant's current epoch,
// so a worker cannot fill the Raft log with invalid data. The state machine tracks sequence
// numbers, so a batch counts exactly once however often it is proposed. Ledger.Commit succeeds only
// after the batch is in the ledger.
//
// Reports add integers. They never round an amount and never add different currencies.
//
// The ledger cannot tell whether a worker's numbers are true. They are signed and bounded, which
// makes the worker accountable; package invoice compares them with the provider's invoice.
package ledger
