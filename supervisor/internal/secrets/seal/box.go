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

// encryptedCredentialFormatVersion is the first byte of an encrypted (sealed) credential, and identifies its format.
const encryptedCredentialFormatVersion = 1

// maxEncryptedCredentialBytes is the maximum size of a sealed credential in bytes. Certificates and
// service account files are the longest credentials.
const maxEncryptedCredentialBytes = 64 << 10

// ErrOpen is returned for a ciphertext that cannot be decrypted. It was damaged,
// belongs to another tenant, provider or cluster, or was encrypted with another key.
var ErrOpen = errors.New("sealed value does not open")

// Box encrypts and decrypts secrets with keys derived from the cluster key. It is safe for concurrent use.
type Box struct {
	cluster string
	keys    atomic.Pointer[keyRing]
}

// keyRing holds the keys derived from the loaded cluster keys. The first entry of each list belongs to
// the current cluster key and encrypts; the others belong to earlier keys and only decrypt.
type keyRing struct {
	dataKeyWrappingKeys      []Root            // encrypt the keys with which the tenants' data is encrypted
	credentialDecryptionKeys []hpke.PrivateKey // decrypt sealed credentials
	auditSigningKeySecret    []byte            // secret from which the audit signing keys are derived; unchanged by key rotation
}

// New returns a Box for the key material that Source.Load returned. The cluster's name is mixed into
// the derived keys, which separates clusters that share a key by mistake.
func New(cluster string, key []byte) (*Box, error) {
	if cluster == "" {
		return nil, errors.New("cluster key: the cluster has no name")
	}
	b := &Box{cluster: cluster}
	return b, b.Load(key)
}

// Load replaces the Box's keys with the key material that Source.Load returned. It fails without
// changing anything if the new keys would change the audit signing key.
func (b *Box) Load(key []byte) error {
	keys, err := parseKeyList(key)
	if err != nil {
		return err
	}
	r := new(keyRing)
	if previous := b.keys.Load(); previous != nil {
		r.auditSigningKeySecret = previous.auditSigningKeySecret
	}
	for _, k := range keys {
		audit, err := r.deriveAndAddKeys(b.cluster, k)
		if err != nil {
			return err
		}
		if r.auditSigningKeySecret == nil {
			r.auditSigningKeySecret = audit
		}
		if !bytes.Equal(audit, r.auditSigningKeySecret) {
			return errors.New("cluster key: the new key is not a successor of the old key; create it with `bulkhead cluster rekey --next`")
		}
	}
	b.keys.Store(r)
	return nil
}

// deriveAndAddKeys derives the keys for one line of a key file and appends them to r. It returns the line's audit
// secret, from which the keys that sign audit logs are derived.
func (r *keyRing) deriveAndAddKeys(cluster string, line []byte) (audit []byte, err error) {
	derive := func(key []byte, purpose string) (out []byte) {
		if err == nil {
			out, err = hkdf.Key(sha256.New, key, []byte(cluster), "bulkhead/"+purpose+"/v1", KeySize)
		}
		return out
	}
	wrapping, seed := derive(line[:KeySize], "wrap"), derive(line[:KeySize], "credential")
	audit = line[KeySize:]
	if len(audit) == 0 {
		audit = derive(seed, "audit")
	}
	if err != nil {
		return nil, fmt.Errorf("derive from the cluster key: %w", err)
	}
	root, err := newInMemoryRootKey(wrapping)
	if err != nil {
		return nil, err
	}
	private, err := kem().DeriveKeyPair(seed)
	if err != nil {
		return nil, fmt.Errorf("derive credential key: %w", err)
	}
	r.dataKeyWrappingKeys = append(r.dataKeyWrappingKeys, root)
	r.credentialDecryptionKeys = append(r.credentialDecryptionKeys, private)
	return audit, nil
}

// NextKeyFile returns the content of a key file for a key rotation: a new key, followed by the first key of
// current, which Source.Load returned. The new key's line also carries the secret from which the audit log's
// signing key is derived, so that existing signatures can still be verified after the old key has been removed.
func (b *Box) NextKeyFile(current []byte) ([]byte, error) {
	keys, err := parseKeyList(current)
	if err != nil {
		return nil, err
	}
	key := make([]byte, KeySize)
	rand.Read(key)
	return fmt.Appendf(nil, "%x%x\n%x\n", key, b.keys.Load().auditSigningKeySecret, keys[0]), nil
}

// PublicKey returns the public key for Seal.
func (b *Box) PublicKey() []byte {
	return b.keys.Load().credentialDecryptionKeys[0].PublicKey().Bytes()
}

// Open decrypts the result of Seal for this Box's public key. It fails with ErrOpen
// unless context is the one used for sealing.
func (b *Box) Open(context string, sealed []byte) ([]byte, error) {
	plain, _, err := b.open(context, sealed)
	return plain, err
}

// open is like Open but also returns the index of the key that decrypted sealed; 0 is the current key.
func (b *Box) open(context string, sealed []byte) (plain []byte, keyIndex int, err error) {
	if len(sealed) > 0 && len(sealed) <= maxEncryptedCredentialBytes && sealed[0] == encryptedCredentialFormatVersion {
		for i, private := range b.keys.Load().credentialDecryptionKeys {
			if plain, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), hpkeInfo(context), sealed[1:]); err == nil {
				return plain, i, nil
			}
		}
	}
	return nil, 0, fmt.Errorf("open %s: %w", context, ErrOpen)
}

// Reseal re-encrypts a value that was sealed to an earlier key so that the current key opens it. It
// returns nil if the value is already sealed to the current key.
func (b *Box) Reseal(context string, sealed []byte) ([]byte, error) {
	plain, keyIndex, err := b.open(context, sealed)
	if err != nil || keyIndex == 0 {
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
	sealed, err := hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), hpkeInfo(context), plain)
	if err != nil {
		return nil, fmt.Errorf("seal %s: %w", context, err)
	}
	if len(sealed) >= maxEncryptedCredentialBytes {
		return nil, fmt.Errorf("seal %s: %d bytes exceed the limit of %d", context, len(sealed)+1, maxEncryptedCredentialBytes)
	}
	return append([]byte{encryptedCredentialFormatVersion}, sealed...), nil
}

// CredentialContext returns the context string that binds the encryption (see Seal) of a provider's credential to
// that provider. tenant is empty for a provider of the platform. Names contain no slash, so every provider has its
// own context.
func CredentialContext(tenant bulkhead.TenantID, provider string) string {
	return "credential/" + string(tenant) + "/" + provider
}

func kem() hpke.KEM { return hpke.MLKEM768X25519() }

func hpkeInfo(context string) []byte { return []byte("bulkhead/seal/v1\x00" + context) }

// checkKey rejects a key that has the wrong length or consists of one repeated byte, such as all zeros.
func checkKey(key []byte) error {
	if len(key) != KeySize {
		return fmt.Errorf("the key has %d bytes, but must have %d", len(key), KeySize)
	}
	if bytes.Count(key, key[:1]) == KeySize {
		return errors.New("the key consists of one repeated byte")
	}
	return nil
}
