// Package audit defines the format of the audit log and verifies it. An auditor needs only the
// records and the cluster's public key.
//
// Each tenant has a log named tenant/NAME, and the platform has a log named platform. A record is
// one line of JSON with its log's name, its sequence number and the hash of the previous record. It
// is also a leaf of the log's RFC 6962 Merkle tree, whose checkpoints are C2SP signed notes. With a
// later checkpoint, a [Verifier] therefore detects any record that was modified, removed, reordered
// or copied from another log.
//
// The state machine calls [Log.Append] on every node, and all nodes must compute the same records.
// For that reason this package reads no clock and performs no I/O.
//
// A holder of the cluster key can sign a forged history. Only checkpoints that were handed out
// earlier can expose such a forgery.
package audit
