// Package replica replicates the tenants' journals to several nodes, so that no acknowledged
// record is lost when a node fails.
//
// A journal has a single writer, the tenant's worker, which Raft fences with an epoch. That makes
// a simple quorum log sufficient and keeps tenants' records out of Raft. The node that runs the
// worker, the owner, streams the written bytes to the other nodes ([Store.Replicate]). They write
// identical files and acknowledge them ([Store.HandleStream]). Before a worker starts, its node
// seals a quorum of the replicas with the new epoch and makes its own replica equal to the most
// advanced one ([Store.Failover]). Stores understand only the outer format of worker/segment and
// cannot decrypt the records.
//
// # Terms
//
// Voters are the replicas that count toward a quorum. Learners receive the journal and become
// voters once they have caught up. A promise is a store's durable commitment to reject older
// epochs, and sealing a replica means obtaining that promise. A group is a batch of records that
// the worker wrote together; it is the unit of replication and truncation.
//
// # Guarantees
//
//   - A record that Replicate acknowledged in one epoch is in the journal of every later epoch,
//     as long as fewer than a quorum of the voters lose their disks.
//   - After the failover to an epoch, no record of an older epoch is acknowledged. Before a store
//     responds to a seal request, it makes its promise durable and ends any worker of an older
//     epoch on its node (StoreConfig.Fence).
//   - A store acknowledges only records that it has written and synced. It never retries a failed
//     write or sync: the tenant's replica on that node is unavailable until the process restarts.
//   - A wiped disk has a new ID ([Store.DiskID]) and does not count until the cluster state lists
//     it. A damaged or emptied replica does not count until the owner confirms that it is
//     complete. Both facts survive restarts.
//   - A full disk is detected when the next segment is preallocated, never while a record is
//     being written.
//   - The write rate and memory are limited per tenant and node. A slow or failed peer does not
//     slow the owner down as long as a quorum remains.
//
// # Limitations
//
// Peers are trusted to be cluster members (the transport checks certificates) and to follow the
// protocol. This package does not detect a disk that was restored from an older image; the node's
// Raft log and FailoverRequest.MinSeq do. Damage in older segments is found only when they are
// read: by Scrub, by a failover that copies them, or by the worker.
package replica
