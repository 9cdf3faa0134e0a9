// Package keytable is the in-memory index that authenticates and routes a request with one
// lookup: the SHA-256 of an API key leads to the key's entry, and the entry to its tenant's
// placement.
//
// Every request uses the table, so Lookup takes no lock and does not allocate. With a million
// keys it costs little more than the cache misses. It compares all 32 bytes of the hash. Revoked
// and expired keys stay in the table, so that the gateway can tell them from keys that this node
// has not replicated yet.
//
// The table mirrors the replicated state. The node calls Sync after it applies a command and
// before it acknowledges the command, so every later Lookup reflects it. A request that was
// authenticated earlier continues, and the worker checks it again against the configuration of
// revision Rev or newer.
package keytable
