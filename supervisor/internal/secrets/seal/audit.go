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

// signedNoteAlgorithmEd25519 is the algorithm identifier for Ed25519 in the key encoding of signed notes.
const signedNoteAlgorithmEd25519 = 1

// AuditSigner returns a signer of C2SP signed notes, used for audit log checkpoints and erasure
// certificates. Its Ed25519 key is derived from the cluster key and name, so it is the same on every
// node and does not have to be stored.
func (b *Box) AuditSigner(name string) (note.Signer, error) {
	seed, vkey, err := b.deriveAuditSigningKey(name)
	if err != nil {
		return nil, err
	}
	defer clear(seed)
	// vkey has the form NAME+HASH+KEY, and a valid name contains no plus sign.
	hash, _, _ := strings.Cut(strings.TrimPrefix(vkey, name+"+"), "+")
	private := base64.StdEncoding.EncodeToString(append([]byte{signedNoteAlgorithmEd25519}, seed...))
	signer, err := note.NewSigner("PRIVATE+KEY+" + name + "+" + hash + "+" + private)
	if err != nil {
		return nil, fmt.Errorf("audit key %q: %w", name, err)
	}
	return signer, nil
}

// AuditVerifier returns the public key of AuditSigner in the format that note.NewVerifier accepts.
func (b *Box) AuditVerifier(name string) (string, error) {
	seed, vkey, err := b.deriveAuditSigningKey(name)
	clear(seed)
	return vkey, err
}

func (b *Box) deriveAuditSigningKey(name string) (seed []byte, vkey string, err error) {
	seed, err = hkdf.Expand(sha256.New, b.keys.Load().auditSigningKeySecret, "bulkhead/audit/v1\x00"+name, ed25519.SeedSize)
	if err != nil {
		return nil, "", fmt.Errorf("derive audit key %q: %w", name, err)
	}
	private := ed25519.NewKeyFromSeed(seed)
	defer clear(private)
	vkey, err = note.NewEd25519VerifierKey(name, private.Public().(ed25519.PublicKey))
	if err == nil {
		_, err = note.NewVerifier(vkey) // validates the name
	}
	if err != nil {
		clear(seed)
		return nil, "", fmt.Errorf("audit key %q: %w", name, err)
	}
	return seed, vkey, nil
}
