// Package receipt defines the usage records on which bills are based, and the signed batches that
// carry them from a worker to the ledger. The worker, the supervisor and the tools that verify a bill
// all import it.
//
// A worker writes one [Receipt] per upstream attempt. The receipts of a tenant are the leaves of an
// RFC 6962 Merkle tree. The worker keeps the receipts themselves, and sends only their hashes and
// their summed usage to the cluster, in a signed [Batch]. The cluster can thus bill a tenant without
// learning about its individual requests, and the tenant can later prove that a receipt was billed.
//
// # Guarantees
//
//   - A valid Receipt has exactly one encoding ([Receipt.AppendJSON]), and [Parse] accepts no other.
//     The hash of the bytes therefore identifies the record.
//   - The tree is compatible with golang.org/x/mod/sumdb/tlog, so third-party code can check an
//     inclusion proof.
//   - [VerifyBatch] accepts arbitrary input, uses bounded memory and returns only signed data.
//   - A batch reveals no request ID, user, feature, key owner or endpoint.
//
// # Limitations
//
// VerifyBatch cannot check that the sums match the receipts. That takes the receipts, which the signed
// hashes identify.
//
// VerifyBatch does not check that a batch continues the tenant's tree. For that, the caller keeps a
// [Frontier] and calls [Batch.Extends].
package receipt
