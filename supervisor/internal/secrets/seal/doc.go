// Package seal encrypts the secrets in the replicated state, so that a Raft log, snapshot or backup
// does not reveal them.
//
// A Box holds the cluster key, which is stored outside Raft, and uses it for three purposes:
//
//   - It wraps each tenant's data key with two layers of AES-256-GCM: the inner layer with the
//     tenant's key share, which is also stored outside Raft, and the outer layer with the cluster
//     key. The additional authenticated data names the purpose, cluster, tenant and share.
//   - It decrypts provider credentials that the CLI has sealed to the cluster's public key with HPKE
//     (RFC 9180; ML-KEM-768 with X25519, HKDF-SHA256 and AES-256-GCM). A credential is therefore
//     never stored or replicated in plaintext.
//   - It derives the key that signs the audit log.
//
// A wrapped key or sealed credential that was modified, or moved to another tenant, provider or
// cluster, fails to decrypt. A wrapped key cannot be decrypted without its share, even with the
// cluster key. Empty, short or trivially weak cluster keys are rejected, as are key files that other
// users can read.
//
// Sealing does not authenticate the sender, because anyone can have the public key; the admin API
// decides who may apply a credential. The cluster key is in the supervisor's memory, where Go may
// leave copies of it, so anyone who can read that memory or is root on the node has access to all
// secrets and can forge audit signatures. Losing the cluster key makes every tenant's log unreadable,
// and losing all copies of a tenant's share makes that tenant's log unreadable.
package seal
