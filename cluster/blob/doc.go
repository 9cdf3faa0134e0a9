// Package blob replicates immutable files to every node of the cluster. It holds the data that
// is too large for Raft: plugin binaries, model weights, archived usage and audit log files.
//
// A blob is named by the SHA-256 of its content, and the cluster state lists the blobs that must
// exist. A writer stores the blob on its own node with [Store.Put] and then proposes a command
// that references it. On every node, [Store.Run] compares the directory with the state: it
// fetches missing blobs from other nodes, deletes unreferenced blobs, and periodically verifies
// the rest so that a damaged blob is replaced while a good replica still exists.
//
// Because the name verifies the content, any node can serve a blob, and replication needs no
// leader, ordering or quorum of its own.
package blob
