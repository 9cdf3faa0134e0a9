// Package shares stores and replicates the tenants' key shares. A key share is a random secret that is
// required, in addition to the cluster key, to unwrap a tenant's data key. Shares are stored in files on
// every member and never in Raft, so the Raft log, snapshots and backups are not sufficient to decrypt a
// tenant's log. Destroying the share therefore makes every copy of that log unreadable.
//
// A Store holds the shares of one node, an Exchange replicates them between nodes, and a Ring combines
// them with the cluster key to create and unwrap data keys.
//
// # Guarantees
//
//   - A share's ID is its SHA-256 hash, which is verified whenever a share is stored or received.
//     A damaged file is reported as an error and is never replaced by a new share.
//   - A share is durable on a majority of the members before its data key is committed to Raft
//     (Ring.NewDataKey). The other members fetch it as soon as they can (Exchange.Run).
//   - Destruction is permanent. A tombstone prevents peers and escrow files from restoring the share
//     to this node, and no node serves a share once the replicated state marks it for destruction.
//   - Store.Destroy returns nil only after the share is gone from this node's memory and disk. It can
//     be repeated after a crash at any point.
//
// # Limitations
//
// Flash drives, copy-on-write or journaling file systems and disk images may retain a block that was
// overwritten in place; use disk encryption or discard to address that. An escrow file (Escrow)
// contains the shares that existed when it was saved. Together with a snapshot and the cluster key it
// can decrypt the data of tenants that were erased later, so old escrow files must be destroyed.
// Members are trusted, and each has every share. Go may leave copies of a share in freed memory.
package shares
