// Package journal is a tenant's write-ahead log. It holds the intents and receipts of requests, and is
// the source of truth from which the limit counters, the request log and the bill are derived.
//
// Records are encrypted, hash-chained and written to preallocated segment files. A single goroutine
// writes all queued records as one group and syncs them together, so that concurrent requests share
// the cost of a sync.
//
// # Guarantees
//
//   - A record acknowledged as Written survives a crash of the process. A Synced record also survives
//     a power failure. A Replicated record is also on a quorum of replicas, in the current epoch.
//   - The Replicator receives the exact bytes of every group right after it is written. It never
//     delays the writer.
//   - Sequence numbers have no gaps and no duplicates, even across restarts.
//   - All records of a group have the same epoch. The epoch can be read without the key, but not
//     changed without it.
//   - Recovery removes only records that were never acknowledged as Synced. Any other defect, such as
//     a flipped bit, a missing or foreign segment, or an end before the anchor, makes Open fail with
//     ErrDamaged without modifying a segment.
//   - After a failed write or sync, the journal rejects all records with ErrPoisoned until the process
//     restarts. It does not retry, because the kernel may have dropped the unwritten data.
//   - A full disk or quota is detected when the next segment is preallocated, never in the middle of a
//     record. New intents then fail with ErrLowSpace, but every accepted intent can still be settled.
//   - Files have mode 0600 and directories 0700, regardless of the umask. Contents are encrypted with
//     AES-256-GCM under keys derived from the tenant's data key. Sizes, write times and sequence
//     numbers are not hidden.
//
// # Assumptions about the disk
//
//   - A 512-byte sector is written atomically.
//   - fdatasync returns only after the data is on stable storage, or reports an error.
//   - A write to zero-filled, synced space cannot fail for lack of space.
//
// # Limitations
//
// An attacker with write access can roll back the whole directory or zero the last group. Only an
// anchor that is stored elsewhere (Config.AnchorSeq) reveals that. Open verifies the newest segment
// and the headers of the others. The rest is verified when it is read.
//
// # Files
//
// A segment is named after its first record, such as 0000000000000001.seg. Files named spare-N are
// preallocated and zeroed, and will become segments. Package segment defines the unencrypted part of
// the format. seal.go and record.go define the encrypted part.
package journal
