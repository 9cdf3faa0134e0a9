// Package receipt is the signed usage record that a worker hands to its
// supervisor: one Receipt per attempt, its canonical bytes, the RFC 6962 tree
// over them and the signed Batch that carries their hashes and sums into the
// ledger. It is imported on both sides of the process boundary and by whoever
// checks a bill.
//
// Guaranteed:
//   - A valid Receipt has exactly one encoding (AppendJSON), and Parse accepts
//     nothing else; so hashing the bytes is the same as hashing the record.
//   - The tree is that of RFC 6962 and of golang.org/x/mod/sumdb/tlog: anybody
//     can check an inclusion proof with public code.
//   - VerifyBatch returns only what the key signed, within fixed bounds, whatever
//     bytes it is given.
//   - A batch of SignBatch tells of no single request: no request id, person,
//     feature, owner, time or endpoint of one is in it.
//
// Not guaranteed: that the sums of a batch are those of its receipts. Whoever has
// the receipts can tell, by their hashes and the signature.
//
// Not guaranteed: that a batch continues the tenant's tree. VerifyBatch does not
// know what was booked before; its caller keeps a Frontier, appends the leaves
// and compares size and root (see Batch.Extends).
package receipt
