package seal

import (
	"bytes"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
)

// KeySize is the length of the cluster key and of a data key in bytes.
const KeySize = 32

// sealVersion is the first byte of a sealed credential.
const sealVersion = 1

// maxSealed is the maximum size of a sealed credential in bytes. Certificates and
// service account files are the longest credentials.
const maxSealed = 64 << 10

// ErrOpen is returned for a ciphertext that cannot be decrypted. It was damaged,
// belongs to another tenant, provider or cluster, or was encrypted with another key.
var ErrOpen = errors.New("sealed value does not open")

// Box encrypts and decrypts secrets with keys derived from the cluster key. Its methods
// may be called concurrently.
type Box struct {
	cluster string
	ring    atomic.Pointer[ring]
}

// ring holds what is derived from the cluster keys in force. The first key encrypts, the
// others only decrypt.
type ring struct {
	roots    []Root
	privates []hpke.PrivateKey
	audit    []byte // the keys that sign the audit trail are derived from it
}

// New returns a Box for what Source.Load returned. cluster is the cluster's name. It
// separates clusters that use the same key by mistake.
func New(cluster string, key []byte) (*Box, error) {
	if cluster == "" {
		return nil, errors.New("cluster key: the cluster has no name")
	}
	b := &Box{cluster: cluster}
	return b, b.Load(key)
}

// Load replaces the keys by others, which Source.Load returned. It fails, and changes
// nothing, if they sign the audit trail in another way than the present ones.
func (b *Box) Load(key []byte) error {
	keys, err := parseRing(key)
	if err != nil {
		return err
	}
	r := new(ring)
	if was := b.ring.Load(); was != nil {
		r.audit = was.audit
	}
	for _, k := range keys {
		audit, err := r.add(b.cluster, k)
		if err != nil {
			return err
		}
		if r.audit == nil {
			r.audit = audit
		}
		if !bytes.Equal(audit, r.audit) {
			return errors.New("cluster key: the new key is not the successor of the old one: make it with `bulkhead cluster rekey --next`")
		}
	}
	b.ring.Store(r)
	return nil
}

// add derives the keys of one line of a key file, and returns its secret for the audit trail.
func (r *ring) add(cluster string, k []byte) (audit []byte, err error) {
	derive := func(key []byte, what string) (out []byte) {
		if err == nil {
			out, err = hkdf.Key(sha256.New, key, []byte(cluster), "bulkhead/"+what+"/v1", KeySize)
		}
		return out
	}
	wrapping, seed := derive(k[:KeySize], "wrap"), derive(k[:KeySize], "credential")
	if audit = k[KeySize:]; len(audit) == 0 {
		audit = derive(seed, "audit")
	}
	if err != nil {
		return nil, fmt.Errorf("derive from the cluster key: %w", err)
	}
	root, err := newKeyRoot(wrapping)
	if err != nil {
		return nil, err
	}
	private, err := kem().DeriveKeyPair(seed)
	if err != nil {
		return nil, fmt.Errorf("derive credential key: %w", err)
	}
	r.roots, r.privates = append(r.roots, root), append(r.privates, private)
	return audit, nil
}

// NextKeyFile returns the text of a key file with a new key, and with the first of the present
// keys, which Source.Load returned. The new one also has the secret that signs the audit
// trail, so that what was signed can still be verified when the old key is gone.
func (b *Box) NextKeyFile(present []byte) ([]byte, error) {
	keys, err := parseRing(present)
	if err != nil {
		return nil, err
	}
	key := make([]byte, KeySize)
	rand.Read(key)
	return fmt.Appendf(nil, "%x%x\n%x\n", key, b.ring.Load().audit, keys[0]), nil
}

// PublicKey returns the public key for Seal.
func (b *Box) PublicKey() []byte { return b.ring.Load().privates[0].PublicKey().Bytes() }

// Open decrypts the result of Seal for this Box's public key. It fails with ErrOpen
// unless context is the one used for sealing.
func (b *Box) Open(context string, sealed []byte) ([]byte, error) {
	plain, _, err := b.open(context, sealed)
	return plain, err
}

// open also returns the number of the key that decrypted.
func (b *Box) open(context string, sealed []byte) (plain []byte, with int, err error) {
	if len(sealed) > 0 && len(sealed) <= maxSealed && sealed[0] == sealVersion {
		for i, private := range b.ring.Load().privates {
			if plain, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), info(context), sealed[1:]); err == nil {
				return plain, i, nil
			}
		}
	}
	return nil, 0, fmt.Errorf("open %s: %w", context, ErrOpen)
}

// Reseal seals what is sealed to an older key to the present one. It returns nil if it is
// sealed to that already.
func (b *Box) Reseal(context string, sealed []byte) ([]byte, error) {
	plain, with, err := b.open(context, sealed)
	if err != nil || with == 0 {
		return nil, err
	}
	defer clear(plain)
	return Seal(b.PublicKey(), context, plain)
}

// OpenCredential decrypts a provider's credential; see CredentialContext.
func (b *Box) OpenCredential(tenant bulkhead.TenantID, provider string, sealed []byte) ([]byte, error) {
	return b.Open(CredentialContext(tenant, provider), sealed)
}

// Seal encrypts plain to pub, the PublicKey of a Box. Decrypting needs the same
// context.
func Seal(pub []byte, context string, plain []byte) ([]byte, error) {
	key, err := kem().NewPublicKey(pub)
	if err != nil {
		return nil, fmt.Errorf("public key of the cluster: %w", err)
	}
	sealed, err := hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), info(context), plain)
	if err != nil {
		return nil, fmt.Errorf("seal %s: %w", context, err)
	}
	if len(sealed) >= maxSealed {
		return nil, fmt.Errorf("seal %s: %d bytes are more than %d", context, len(sealed)+1, maxSealed)
	}
	return append([]byte{sealVersion}, sealed...), nil
}

// CredentialContext returns the context for sealing a provider's credential. tenant is
// empty for a provider of the platform. Names contain no slash, so every provider has
// its own context.
func CredentialContext(tenant bulkhead.TenantID, provider string) string {
	return "credential/" + string(tenant) + "/" + provider
}

func kem() hpke.KEM { return hpke.MLKEM768X25519() }

func info(context string) []byte { return []byte("bulkhead/seal/v1\x00" + context) }

// checkKey returns an error for a key of the wrong length or with all bytes equal,
// which comes from a mistake.
func checkKey(key []byte) error {
	if len(key) != KeySize {
		return fmt.Errorf("key has %d bytes, want %d", len(key), KeySize)
	}
	if bytes.Count(key, key[:1]) == KeySize {
		return errors.New("key is one byte repeated")
	}
	return nil
}
