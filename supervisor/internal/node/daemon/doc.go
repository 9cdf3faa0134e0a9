// Package daemon wires the components of a node together and runs them. It implements
// `bulkhead server`. Decisions belong to the components; this package only connects them.
//
// Open creates the components in the order of their dependencies: the spawner, the cluster
// membership and state, the audit log, the tenants' workers, and finally the data and admin ports.
// Node.Run starts their background tasks, and Node.Close stops them in reverse order. The spawner
// comes first because cloning a process with a large heap is slow.
//
// There is no separate mode for a single node. At its first start, a node that has not joined a
// cluster creates one with itself as the only member. It opens the cluster port only if the
// configuration gives it an address that other nodes can dial.
//
// No request is served before the state is applied and the required sandbox layers are active.
// When Run returns, no child process of the node is left.
package daemon
