package archive

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"io"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/klauspost/compress/zstd"
)

// maxFileBytes limits the size of a decrypted Parquet file. It is enough for a month of usage at the
// state's limit of 16,384 rows per day.
const maxFileBytes = 256 << 20

// sealFile compresses and encrypts the content of a tenant's usage archive file. Every file has its own salt and
// therefore its own key, which makes the all-zero nonce safe.
func (a *Archive) sealFile(tenant bulkhead.TenantID, plain []byte) (sealed, salt []byte, err error) {
	salt = make([]byte, 32)
	rand.Read(salt)
	aead, err := a.newAEAD(tenant, salt)
	if err != nil {
		return nil, nil, err
	}
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, nil, fmt.Errorf("compress usage: %w", err)
	}
	return aead.Seal(nil, make([]byte, aead.NonceSize()), enc.EncodeAll(plain, nil), nil), salt, nil
}

func (a *Archive) newAEAD(tenant bulkhead.TenantID, salt []byte) (cipher.AEAD, error) {
	key, err := a.cfg.Keys.ArchiveKey(tenant, salt)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("archive key: %w", err)
	}
	return cipher.NewGCM(block)
}

// readFile returns the decrypted content of a usage archive file. It reports every failure with the error code
// usage_not_available.
func (a *Archive) readFile(c *command.ArchiveUsage) ([]byte, error) {
	plain, err := a.decrypt(c)
	if err != nil {
		message := "This node is still fetching the usage of " + c.Month + ". Try again, or use another node."
		return nil, bulkhead.NewError(bulkhead.CodeUsageNotAvailable, message).WithCause(err)
	}
	return plain, nil
}

func (a *Archive) decrypt(c *command.ArchiveUsage) ([]byte, error) {
	f, err := a.cfg.Files.Open(blobPath(c))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sealed, err := io.ReadAll(io.LimitReader(f, c.Size+1))
	if err != nil {
		return nil, fmt.Errorf("read usage: %w", err)
	}
	aead, err := a.newAEAD(c.Tenant, c.Salt)
	if err != nil {
		return nil, err
	}
	compressed, err := aead.Open(nil, make([]byte, aead.NonceSize()), sealed, nil)
	if err != nil {
		return nil, fmt.Errorf("decrypt usage: %w", err)
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxFileBytes))
	if err != nil {
		return nil, fmt.Errorf("decompress usage: %w", err)
	}
	defer dec.Close()
	return dec.DecodeAll(compressed, nil)
}

// blobPath returns the path of an archive file in the blob store.
func blobPath(c *command.ArchiveUsage) string { return string(c.Tenant) + "/" + c.File }
