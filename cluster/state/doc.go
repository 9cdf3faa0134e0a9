// Package state is the replicated state machine of the cluster. It holds the manifest objects, the API
// keys, each tenant's epoch, data key and usage, the cluster's members and their assignments, the latest
// audit records, access grants and tenant erasures. Files are prefixed by subject: command_*, object_*,
// tenant_*, usage_*, node_*, slice_*, erasure_* and snapshot_*.
//
// The state machine is deterministic: [State.Apply] depends only on the state, the index and the command.
// It uses no clock (the time is the command's timestamp and never decreases), randomness, I/O, goroutines
// or map iteration order. Nodes that applied the same commands therefore have byte-identical snapshots,
// which [View.Sum] compares. A test inspects the package's syntax tree to enforce this.
//
// A [State] is a sequence of immutable Views built from persistent trees. Apply builds the next View next
// to the current one and publishes it with one atomic store. A command therefore takes effect completely
// or not at all, readers never wait, and taking a snapshot only means holding on to a View. Everything
// that a View returns is shared and must not be modified.
//
// A *bulkhead.Error from Apply means that the command was rejected and changed nothing. Any other error
// means that this node must stop.
//
// # Feature levels
//
// During a rolling upgrade, nodes run different builds but must apply the same log. Every command, snapshot
// section, manifest kind and manifest field therefore has a feature level. The cluster's level is raised
// only when every member supports it, and a command is proposed only if [LevelOf] does not exceed it. One
// golden log per level verifies that later builds still compute the same state.
//
// The package does not check whether a command is authorized. An erased tenant is deleted from the state,
// but older log entries and snapshots on disk contain it until cluster.Node.Purge removes them.
package state
