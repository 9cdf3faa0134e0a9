// Package proof proves that a single receipt is part of a tenant's bill, and archives receipts so
// that they remain provable after the journal has deleted them.
//
// A proof is a C2SP tlog-proof: a Merkle inclusion path and a checkpoint signed by the cluster. The
// format is public, so anyone with the cluster's public key can verify a proof offline, also with
// third-party tools.
//
// Only the tenant's worker can decrypt its receipts. The prover checks the worker's responses
// against the Merkle root in the cluster state, so a worker cannot forge a proof.
package proof
