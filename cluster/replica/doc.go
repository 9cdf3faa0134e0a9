// Package replica keeps copies of the tenants' journals on several nodes, so that no
// acknowledged record is lost when a node is lost.
//
// Only the tenant's worker writes its journal. The supervisor (Keeper.Replicate) sends the
// written data to the keepers of the other nodes (Keeper.HandleStream). They write
// identical files and acknowledge. Before a worker starts, its node seals the copies
// with the new epoch and makes its own copy equal to the best one (Keeper.Failover).
// Keepers know only the outer format of worker/segment; they cannot decrypt the records.
//
// # Guaranteed
//
//   - A record that Own acknowledged in an epoch is in the journal of every later
//     epoch, as long as fewer than a quorum of the voters lose their disks.
//   - After FailoverRequest of an epoch no record of an older epoch is acknowledged. A keeper
//     makes its promise durable before it answers, and first ends a worker of an older
//     epoch on its node (KeeperConfig.Fence).
//   - A keeper acknowledges only records that it has written and synced. It never
//     retries a failed write or sync: the tenant's copy on this node is then
//     unavailable until the process is restarted.
//   - A wiped disk has a new identity (Keeper.DiskID) and does not count until the
//     replicated state lists it. A copy that is damaged or was emptied does not count
//     until its owner confirms that it is complete. Both facts survive restarts.
//   - A full disk is noticed when the next segment is prepared, never while a record is
//     written.
//   - The write rate and the memory are limited per tenant and node. A slow or lost
//     peer does not slow the owner down, as long as a quorum remains.
//
// # Not guaranteed
//
// Peers are trusted to be members (the transport checks certificates) and to tell the
// truth. This package does not notice a disk that was restored from an older image; the
// node's Raft log and TakeOver.MinSeq do. Damage in older segments is found only when
// they are read: by Scrub, by a take-over that copies them, or by the worker.
package replica
