// Package erasure erases tenants. An erasure is a plan in the replicated state. Its
// steps lead from the revocation of all keys to a signed certificate of destruction:
//
//	drain -> export -> retain -> shred -> forget -> snapshots -> certify -> done
//
// The Driver on the leader advances plans. The Agent on every node does that node's
// part and confirms it in the state. Both can continue from the state after a crash or
// a change of the leader, and every action can be repeated.
//
// Guaranteed:
//
//   - The state machine checks the conditions of a step when it applies the
//     command, so a legal hold takes effect at once.
//   - No node destroys anything before StepShred.
//   - A node destroys its key share only after the intent is recorded in the
//     tenant's audit log.
//   - A plan has at most one certificate, which names every node that was a member.
//
// Not guaranteed: the destruction of data outside the platform, such as escrow files,
// exports and images of disks. The certificate says so. Disks of nodes that were
// removed before they confirmed must be destroyed by people. Retention ends by the
// state's clock, which follows the nodes' clocks; a node whose clock is ahead can end
// it early.
package erasure
