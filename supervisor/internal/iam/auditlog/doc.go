// Package auditlog implements a node's part of the audit trail. It records events in the
// replicated logs of cluster/audit, moves closed records into files that every node has,
// has the logs signed, and searches, verifies and exports them.
//
// Guaranteed:
//
//   - Recorder.Record returns nil only for an event that a quorum has committed,
//     and always returns within its timeout.
//   - A record is in the replicated state until a majority of the nodes has the file
//     with it. Record fails while the state has too many that are in no file.
//   - Damage is found by Verify and by a daily check. It is reported by log and record
//     and recorded as an event. Damaged files are kept, and fetched from other nodes.
//     Damage does not stop new records: otherwise a flipped bit could silence a node.
//
// Retention: nothing is ever deleted. That meets the requirement of twelve months,
// three of them at hand.
//
// Restoring a backup keeps the current audit log (see state.State.PreserveOnRestore).
//
// Not guaranteed: that the trail is complete if a new cluster is created from a backup
// without the folder of the files. Verify fails until they are back. Whoever has the
// cluster key and access to every node's disk can forge the history. Only checkpoints
// that were handed out before can prove that.
//
// The files are named by their SHA-256 (blob.Store). Each has some 1,000 records of all
// logs, one per line, as in cluster/audit, after the signed checkpoints that are about
// them.
package auditlog
