package seal

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// ArchiveKey returns the key of a tenant's file in the archive, of KeySize bytes. Whoever destroys
// the file's random salt destroys the key, for the cluster key alone does not lead to it.
func (b *Box) ArchiveKey(tenant bulkhead.TenantID, salt []byte) ([]byte, error) {
	key, err := hkdf.Key(sha256.New, b.ring.Load().audit, salt, "bulkhead/archive/v1\x00"+string(tenant), KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive archive key: %w", err)
	}
	return key, nil
}
