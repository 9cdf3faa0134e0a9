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

// maxPlain bounds the content of a file in bytes: the rows of a month, of which the state allows
// 16,384 a day. Parquet has compressed them.
const maxPlain = 256 << 20

// seal compresses and encrypts the content of a tenant's file. Each file has a salt of its own and
// so a key of its own; the nonce is always zero.
func (a *Archive) seal(tenant bulkhead.TenantID, plain []byte) (sealed, salt []byte, err error) {
	salt = make([]byte, 32)
	rand.Read(salt)
	aead, err := a.cipher(tenant, salt)
	if err != nil {
		return nil, nil, err
	}
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, nil, fmt.Errorf("compress usage: %w", err)
	}
	return aead.Seal(nil, make([]byte, aead.NonceSize()), enc.EncodeAll(plain, nil), nil), salt, nil
}

func (a *Archive) cipher(tenant bulkhead.TenantID, salt []byte) (cipher.AEAD, error) {
	key, err := a.cfg.Keys.ArchiveKey(tenant, salt)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("key of the archive: %w", err)
	}
	return cipher.NewGCM(block)
}

// read returns the content of a file. Whatever keeps it from that is the error usage_not_available.
func (a *Archive) read(c *command.ArchiveUsage) ([]byte, error) {
	plain, err := a.open(c)
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeUsageNotAvailable, "This node is still fetching the usage of "+c.Month+". Try again, or ask another node.").WithCause(err)
	}
	return plain, nil
}

func (a *Archive) open(c *command.ArchiveUsage) ([]byte, error) {
	f, err := a.cfg.Files.Open(path(c))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sealed, err := io.ReadAll(io.LimitReader(f, c.Size+1))
	if err != nil {
		return nil, fmt.Errorf("read usage: %w", err)
	}
	aead, err := a.cipher(c.Tenant, c.Salt)
	if err != nil {
		return nil, err
	}
	packed, err := aead.Open(nil, make([]byte, aead.NonceSize()), sealed, nil)
	if err != nil {
		return nil, fmt.Errorf("decrypt usage: %w", err)
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxPlain))
	if err != nil {
		return nil, fmt.Errorf("decompress usage: %w", err)
	}
	defer dec.Close()
	return dec.DecodeAll(packed, nil)
}

// path returns the path of a file in the stock.
func path(c *command.ArchiveUsage) string { return string(c.Tenant) + "/" + c.File }
