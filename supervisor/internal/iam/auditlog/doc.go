// Package auditlog writes, stores, searches, verifies and exports the audit logs on a node. Package
// cluster/audit defines the records and their hash chain.
//
// A [Recorder] commits events to the replicated state. The leader's [Store] periodically moves them into
// archive files, which every node fetches, and its [Checkpointer] signs the logs. An archive file is named
// by its SHA-256. It has about 1,000 records of all logs, one per line, preceded by the signed checkpoints
// that refer to them.
//
// The package guarantees the following:
//
//   - Recorder.Record returns nil only for an event that a quorum has committed, and always returns within
//     its timeout.
//   - A record stays in the replicated state until a majority of the nodes has its archive file. Record
//     fails while the state holds too many records that are not archived.
//   - Store.Verify and a daily check detect damage and name the log and the record. The damage is recorded
//     as an event, and the damaged file is set aside and fetched again from another node. Damage does not
//     stop new records, because a single flipped bit could otherwise disable a node.
//   - No record is ever deleted, and restoring a backup keeps the current logs (see
//     state.State.PreserveOnRestore).
//
// If a new cluster is created from a backup without the archive directory, its logs are incomplete and
// Verify fails until the files are copied back. An attacker with the cluster key and access to every node's
// disk can forge the history. Only checkpoints that were exported earlier can prove such a forgery.
package auditlog
