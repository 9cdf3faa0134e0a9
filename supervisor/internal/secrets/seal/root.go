package seal

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
)

// Root encrypts small secrets with a key that it never reveals. It corresponds to the Wrapper
// interface of go-kms-wrapping with the WithAad option, so it could be implemented with a KMS or an
// HSM. It is safe for concurrent use.
type Root interface {
	// Encrypt encrypts plain and authenticates it together with aad.
	Encrypt(ctx context.Context, plain, aad []byte) ([]byte, error)
	// Decrypt decrypts the result of Encrypt. It fails unless aad is the same.
	Decrypt(ctx context.Context, sealed, aad []byte) ([]byte, error)
}

// ciphertextFormatVersion is the first byte of every ciphertext of an inMemoryRootKey. It identifies the algorithm.
const ciphertextFormatVersion = 1

// inMemoryRootKey implements Root with a key in memory. Random 96-bit nonces are safe for 2^32
// encryptions, and a cluster needs one per tenant.
type inMemoryRootKey struct{ aead cipher.AEAD }

func newInMemoryRootKey(key []byte) (*inMemoryRootKey, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("wrapping key: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, fmt.Errorf("wrapping key: %w", err)
	}
	return &inMemoryRootKey{aead}, nil
}

func (r *inMemoryRootKey) Encrypt(_ context.Context, plain, aad []byte) ([]byte, error) {
	return r.aead.Seal([]byte{ciphertextFormatVersion}, nil, plain, aad), nil
}

func (r *inMemoryRootKey) Decrypt(_ context.Context, sealed, aad []byte) ([]byte, error) {
	if len(sealed) == 0 || sealed[0] != ciphertextFormatVersion {
		return nil, fmt.Errorf("%w: unknown version", ErrOpen)
	}
	plain, err := r.aead.Open(nil, nil, sealed[1:], aad)
	if err != nil {
		return nil, ErrOpen
	}
	return plain, nil
}
