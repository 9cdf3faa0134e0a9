// Package cluster runs one node of the replicated cluster state. It orders commands with Raft, stores
// them on disk, applies them to package state and returns their results. It is the only package that
// imports hashicorp/raft.
//
// A command that [Node.Propose] acknowledges has been fsynced by a majority of the voters and applied
// on this node, so it survives kill -9, power loss and the loss of any minority. Propose works on
// every node. A follower forwards the command to the leader, waits while there is no leader, and
// retries under the same ID if the command may not have arrived; the state machine applies each ID
// only once. If the outcome cannot be determined, Propose returns [ErrUnknownOutcome], and the caller
// can safely retry with the same ID. Every wait for raft has a deadline.
//
// The log store consists of these layers, from the disk upward:
//
//   - raft-wal stores the entries.
//   - rotatingLog moves the entries to a new file, so that [Node.Purge] can remove erased data.
//   - stallGuard stops the node if a write fails or takes too long. Otherwise a node with a stalled
//     disk would remain the leader (hashicorp/raft#503), or would keep writing after a failed write.
//   - raft's LogCache keeps recent entries in memory.
//   - commitTracker persists the commit index. A node that restarts without a quorum therefore still
//     applies committed entries, such as a key revocation that it acknowledged.
//
// A node that cannot apply a command calls Config.FailStop and closes its connections immediately,
// because it would otherwise serve from a diverged state. To prevent this during an upgrade, a command
// enters the log only if the cluster's feature level shows that every node supports it.
//
// Three things are left to the caller. It decides who should be a member, although [Node.Promote] and
// [Node.RemoveMember] reject changes that endanger the quorum. It authenticates other nodes, in
// Config.Stream and before [Node.HandleForward]. And it ensures that a read is current, with
// [Node.Barrier] on the leader and [Node.WaitApplied] on a follower.
package cluster
