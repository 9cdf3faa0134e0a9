package seal

import (
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// ShareSize is the length of a key share in bytes.
const ShareSize = 32

// NewShare returns a new random key share: a per-tenant secret that is needed, in addition to the cluster key, to
// decrypt the tenant's data key.
func NewShare() []byte {
	share := make([]byte, ShareSize)
	rand.Read(share)
	return share
}

// ShareID returns the ID of a key share, which is its SHA-256 hash.
func ShareID(share []byte) []byte {
	id := sha256.Sum256(share)
	return id[:]
}

// NewDataKey returns a new key for encrypting a tenant's data, and its wrapped (encrypted) form for the replicated
// state. Unwrapping needs both the cluster key and the key share.
func (b *Box) NewDataKey(ctx context.Context, tenant bulkhead.TenantID, share []byte) (key, wrapped []byte, err error) {
	innerCipher, aad, err := b.cipherFromKeyShare(tenant, share)
	if err != nil {
		return nil, nil, err
	}
	key = make([]byte, KeySize)
	rand.Read(key)
	inner, err := innerCipher.Encrypt(ctx, key, aad)
	if err == nil {
		wrapped, err = b.keys.Load().dataKeyWrappingKeys[0].Encrypt(ctx, inner, aad)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("wrap data key of %s: %w", tenant, err)
	}
	return key, wrapped, nil
}

// UnwrapDataKey returns a tenant's data key from its wrapped form.
func (b *Box) UnwrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, share []byte) ([]byte, error) {
	innerCipher, aad, err := b.cipherFromKeyShare(tenant, share)
	if err != nil {
		return nil, err
	}
	inner, _, err := b.decryptWithClusterKey(ctx, wrapped, aad)
	if err != nil {
		return nil, fmt.Errorf("unwrap data key of %s: %w", tenant, err)
	}
	key, err := innerCipher.Decrypt(ctx, inner, aad)
	if err == nil {
		err = checkKey(key)
	}
	if err != nil {
		return nil, fmt.Errorf("unwrap data key of %s: %w", tenant, err)
	}
	return key, nil
}

// decryptWithClusterKey removes the outer of the two encryptions of a tenant's data key; the inner one uses the
// tenant's key share. It also returns the index of the cluster key that succeeded; 0 is the current key.
func (b *Box) decryptWithClusterKey(ctx context.Context, wrapped, aad []byte) (inner []byte, keyIndex int, err error) {
	for i, root := range b.keys.Load().dataKeyWrappingKeys {
		if inner, err = root.Decrypt(ctx, wrapped, aad); err == nil {
			return inner, i, nil
		}
	}
	return nil, 0, err
}

// RewrapDataKey re-encrypts the outer layer of a wrapped data key with the current cluster key. The key
// share is not needed. It returns nil if the data key is already wrapped with the current key.
func (b *Box) RewrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, shareID []byte) ([]byte, error) {
	aad := b.dataKeyAAD(tenant, shareID)
	inner, keyIndex, err := b.decryptWithClusterKey(ctx, wrapped, aad)
	if err != nil || keyIndex == 0 {
		return nil, err
	}
	return b.keys.Load().dataKeyWrappingKeys[0].Encrypt(ctx, inner, aad)
}

// dataKeyAAD returns the additional authenticated data for both encryptions of a data key. The encoding is
// unambiguous because a tenant name contains no NUL and a key share ID has a fixed length.
func (b *Box) dataKeyAAD(tenant bulkhead.TenantID, shareID []byte) []byte {
	aad := append([]byte("bulkhead/data-key/v1\x00"+string(tenant)+"\x00"), shareID...)
	return append(aad, b.cluster...)
}

// cipherFromKeyShare returns the cipher derived from a key share, and the additional authenticated data for
// both encryptions of the data key. The encryptions are nested instead of using one combined key,
// because a Root never reveals its key.
func (b *Box) cipherFromKeyShare(tenant bulkhead.TenantID, share []byte) (innerCipher *inMemoryRootKey, aad []byte, err error) {
	if !bulkhead.ValidName(string(tenant)) {
		return nil, nil, fmt.Errorf("data key: invalid tenant name %q", tenant)
	}
	if len(share) != ShareSize {
		return nil, nil, fmt.Errorf("data key of %s: a key share must have %d bytes, not %d", tenant, ShareSize, len(share))
	}
	key, err := hkdf.Key(sha256.New, share, []byte(b.cluster), "bulkhead/share/v1", KeySize)
	if err != nil {
		return nil, nil, fmt.Errorf("derive key of the share: %w", err)
	}
	defer clear(key)
	if innerCipher, err = newInMemoryRootKey(key); err != nil {
		return nil, nil, err
	}
	return innerCipher, b.dataKeyAAD(tenant, ShareID(share)), nil
}
