package seal

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"

	"golang.org/x/mod/sumdb/note"
)

// noteEd25519 is the algorithm byte of a signed note's keys.
const noteEd25519 = 1

// AuditSigner returns a signer of C2SP notes, for checkpoints of the audit trail and
// for certificates. Its Ed25519 key is derived from the cluster key and name, so it is
// the same on every node and need not be stored.
func (b *Box) AuditSigner(name string) (note.Signer, error) {
	seed, vkey, err := b.auditKey(name)
	if err != nil {
		return nil, err
	}
	defer clear(seed)
	// name+hash+key, and the name has no plus sign, or vkey would not be one.
	hash, _, _ := strings.Cut(strings.TrimPrefix(vkey, name+"+"), "+")
	private := base64.StdEncoding.EncodeToString(append([]byte{noteEd25519}, seed...))
	signer, err := note.NewSigner("PRIVATE+KEY+" + name + "+" + hash + "+" + private)
	if err != nil {
		return nil, fmt.Errorf("audit key %q: %w", name, err)
	}
	return signer, nil
}

// AuditVerifier returns the public key of AuditSigner, in the form that
// note.NewVerifier takes.
func (b *Box) AuditVerifier(name string) (string, error) {
	seed, vkey, err := b.auditKey(name)
	clear(seed)
	return vkey, err
}

func (b *Box) auditKey(name string) (seed []byte, vkey string, err error) {
	seed, err = hkdf.Expand(sha256.New, b.ring.Load().audit, "bulkhead/audit/v1\x00"+name, ed25519.SeedSize)
	if err != nil {
		return nil, "", fmt.Errorf("derive audit key %q: %w", name, err)
	}
	private := ed25519.NewKeyFromSeed(seed)
	defer clear(private)
	vkey, err = note.NewEd25519VerifierKey(name, private.Public().(ed25519.PublicKey))
	if err == nil {
		_, err = note.NewVerifier(vkey) // is the name one of a note's key?
	}
	if err != nil {
		clear(seed)
		return nil, "", fmt.Errorf("audit key %q: %w", name, err)
	}
	return seed, vkey, nil
}
