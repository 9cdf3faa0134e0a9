// Package segment defines the unencrypted outer format of a tenant's journal files. A worker writes
// the segments, and the supervisors of other nodes store replicas of them. With this package, a
// supervisor can parse, check and copy a segment without the tenant's key.
//
// # Format
//
// A segment is a file of fixed size (Header.Size) that is named after its first record. It consists
// of a header sector, a sequence of groups, and zeros. A group holds the encrypted records of one
// write and starts at a sector boundary. Each of its sectors carries a checksum, its index in the
// group, and the last record that was synced before the group was written (Group.Floor). The layouts
// are in header.go and group.go.
//
// # Guarantees
//
//   - The parsers accept arbitrary input and use memory for at most one group (MaxGroup).
//   - A returned group is complete, belongs to its segment and position, and continues the hash chain.
//     All its records have the same epoch, and epochs never decrease.
//   - Reader.CheckTornWrite distinguishes a power failure from corruption, provided that the writer
//     synced each group before a later group's Floor covered it.
//
// # Limitations
//
// Checksums and chain hashes need no key, so they do not prevent forgery. The worker verifies
// authenticity when it opens the journal: the unencrypted fields of a group are part of the associated
// data of its encryption. A replica store has to trust its own disk and the sending supervisor.
package segment
