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

// NewShare returns a new random key share.
func NewShare() []byte {
	share := make([]byte, ShareSize)
	rand.Read(share)
	return share
}

// ShareID returns the id of a key share: its SHA-256.
func ShareID(share []byte) []byte {
	id := sha256.Sum256(share)
	return id[:]
}

// NewDataKey returns a new data key for a tenant, and its wrapped form for the
// replicated state. Unwrapping needs both the cluster key and the share.
func (b *Box) NewDataKey(ctx context.Context, tenant bulkhead.TenantID, share []byte) (key, wrapped []byte, err error) {
	lock, aad, err := b.shareRoot(tenant, share)
	if err != nil {
		return nil, nil, err
	}
	key = make([]byte, KeySize)
	rand.Read(key)
	inner, err := lock.Encrypt(ctx, key, aad)
	if err == nil {
		wrapped, err = b.ring.Load().roots[0].Encrypt(ctx, inner, aad)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("wrap data key of %s: %w", tenant, err)
	}
	return key, wrapped, nil
}

// UnwrapDataKey returns a tenant's data key from its wrapped form.
func (b *Box) UnwrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, share []byte) ([]byte, error) {
	lock, aad, err := b.shareRoot(tenant, share)
	if err != nil {
		return nil, err
	}
	inner, _, err := b.unwrap(ctx, wrapped, aad)
	if err != nil {
		return nil, fmt.Errorf("unwrap data key of %s: %w", tenant, err)
	}
	key, err := lock.Decrypt(ctx, inner, aad)
	if err == nil {
		err = checkKey(key)
	}
	if err != nil {
		return nil, fmt.Errorf("unwrap data key of %s: %w", tenant, err)
	}
	return key, nil
}

// unwrap opens the encryption with the cluster key, and returns the number of the key that did.
func (b *Box) unwrap(ctx context.Context, wrapped, aad []byte) (inner []byte, with int, err error) {
	for with, root := range b.ring.Load().roots {
		if inner, err = root.Decrypt(ctx, wrapped, aad); err == nil {
			return inner, with, nil
		}
	}
	return nil, 0, err
}

// RewrapDataKey wraps a data key that is wrapped with an older cluster key with the present
// one, without its share. It returns nil if it is wrapped with that already.
func (b *Box) RewrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, shareID []byte) ([]byte, error) {
	aad := b.about(tenant, shareID)
	inner, with, err := b.unwrap(ctx, wrapped, aad)
	if err != nil || with == 0 {
		return nil, err
	}
	return b.ring.Load().roots[0].Encrypt(ctx, inner, aad)
}

// about returns the additional data for both encryptions of a data key. It is unambiguous:
// a tenant's name has no NUL and the share's id has a fixed length.
func (b *Box) about(tenant bulkhead.TenantID, shareID []byte) []byte {
	aad := append([]byte("bulkhead/data-key/v1\x00"+string(tenant)+"\x00"), shareID...)
	return append(aad, b.cluster...)
}

// shareRoot returns the cipher derived from a key share, and the additional data for
// both encryptions of the data key. The encryptions are nested instead of using one
// combined key, because a Root never reveals its key.
func (b *Box) shareRoot(tenant bulkhead.TenantID, share []byte) (lock *keyRoot, aad []byte, err error) {
	if !bulkhead.ValidName(string(tenant)) {
		return nil, nil, fmt.Errorf("data key: tenant %q is not a name", tenant)
	}
	if len(share) != ShareSize {
		return nil, nil, fmt.Errorf("data key of %s: a key share has %d bytes, not %d", tenant, ShareSize, len(share))
	}
	key, err := hkdf.Key(sha256.New, share, []byte(b.cluster), "bulkhead/share/v1", KeySize)
	if err != nil {
		return nil, nil, fmt.Errorf("derive key of the share: %w", err)
	}
	defer clear(key)
	if lock, err = newKeyRoot(key); err != nil {
		return nil, nil, err
	}
	return lock, b.about(tenant, ShareID(share)), nil
}
