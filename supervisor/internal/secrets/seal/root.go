package seal

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
)

// Root encrypts small secrets with a key that it never reveals. It corresponds to the
// Wrapper of go-kms-wrapping with the option WithAad, so an adapter can use a KMS or an
// HSM. Its methods may be called concurrently.
type Root interface {
	// Encrypt encrypts plain and authenticates it together with aad.
	Encrypt(ctx context.Context, plain, aad []byte) ([]byte, error)
	// Decrypt decrypts the result of Encrypt. It fails unless aad is the same.
	Decrypt(ctx context.Context, sealed, aad []byte) ([]byte, error)
}

// rootVersion is the first byte of every ciphertext of a keyRoot, so that the
// algorithm can change without guessing.
const rootVersion = 1

// keyRoot implements Root with a key in memory. Random 96-bit nonces are safe for 2^32
// encryptions, and a cluster needs one per tenant.
type keyRoot struct{ aead cipher.AEAD }

func newKeyRoot(key []byte) (*keyRoot, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("wrapping key: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, fmt.Errorf("wrapping key: %w", err)
	}
	return &keyRoot{aead}, nil
}

func (r *keyRoot) Encrypt(_ context.Context, plain, aad []byte) ([]byte, error) {
	return r.aead.Seal([]byte{rootVersion}, nil, plain, aad), nil
}

func (r *keyRoot) Decrypt(_ context.Context, sealed, aad []byte) ([]byte, error) {
	if len(sealed) == 0 || sealed[0] != rootVersion {
		return nil, fmt.Errorf("%w: unknown version", ErrOpen)
	}
	plain, err := r.aead.Open(nil, nil, sealed[1:], aad)
	if err != nil {
		return nil, ErrOpen
	}
	return plain, nil
}
