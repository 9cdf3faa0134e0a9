package seal

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// ArchiveKey returns the encryption key, of KeySize bytes, for a tenant's file of archived usage data. The key
// depends on the file's random salt, so destroying the salt makes the file unreadable even with the cluster key.
func (b *Box) ArchiveKey(tenant bulkhead.TenantID, salt []byte) ([]byte, error) {
	key, err := hkdf.Key(sha256.New, b.keys.Load().auditSigningKeySecret, salt, "bulkhead/archive/v1\x00"+string(tenant), KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive archive key: %w", err)
	}
	return key, nil
}
