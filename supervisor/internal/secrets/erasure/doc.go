// Package erasure permanently deletes tenants. An erasure is a record in the replicated state that
// moves through fixed steps, from the revocation of all API keys to a signed certificate of destruction:
//
//   - drain: stop the worker and commit its last receipts to the ledger
//   - export: wait until the requested archive has been downloaded
//   - retain: wait for the end of the retention period and of any legal hold
//   - shred: destroy the key share and the files on every node
//   - delete the tenant from the replicated state
//   - snapshots: rewrite the Raft log and snapshots on every node
//   - certify: sign the certificate
//
// The Driver on the leader advances the steps. The Agent on every node performs that node's part and
// confirms it in the state. Both resume from the state after a crash or a change of leader, and every
// action is safe to repeat.
//
// # Guarantees
//
//   - The state machine checks the conditions of a step when it applies the command, so a legal hold
//     takes effect immediately.
//   - No node destroys anything before StepShred.
//   - A node destroys its key share only after the intent is recorded in the tenant's audit log.
//   - An erasure has at most one certificate, which names every node that was a member.
//
// # Limitations
//
// Data outside the platform, such as escrow files, exports and disk images, is not destroyed, as the
// certificate states. The disks of nodes that were removed before they confirmed must be destroyed
// manually. The retention period is measured with the nodes' clocks, so a clock that is ahead can end it
// early.
package erasure
