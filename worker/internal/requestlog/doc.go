// Package requestlog is the searchable index of a tenant's requests. It stores the journal's receipts
// in an encrypted Badger database, and queries them newest first by request ID, by filter, or by the
// words of their logged texts.
//
// The journal is the source of truth. The request log follows it with a cursor, in the background, so
// requests never wait for it. A query returns exactly the records in the journal, up to the newest
// durable one.
//
// # Why Badger is not trusted
//
// Badger can lose commits in a power failure and silently drop damaged tables, and its encryption is
// not authenticated. The index is therefore disposable and checked at every step:
//
//   - The database is opened only if its files are exactly as a clean Close left them, according to an
//     authenticated manifest (see manifest.go). Otherwise the directory is deleted and the index is
//     rebuilt from the journal, so Badger never parses a damaged file.
//   - Every block of receipts is encrypted with AES-256-GCM, bound to its database key, under a cipher
//     key that changes with each rebuild. Blocks are numbered, so a missing block causes a rebuild.
//   - The database is opened only if the disk has enough free space, because on a full disk Badger
//     crashes with SIGBUS instead of returning an error.
//
// A rebuild costs a few microseconds of CPU time per receipt, and queries wait for it.
//
// Badger creates files with mode 0644, so Open permanently sets the process's umask to 077. It fails if
// that has no effect.
package requestlog
