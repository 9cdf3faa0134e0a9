package shares

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// A key share file fills exactly one disk block. Integers are big-endian.
//
//	 0        4          36            68          132     4092  4096
//	+--------+----------+-------------+-----------+-------+-----+
//	| "BHS1" | id (32)  | share (32)  | name (64) | zeros | CRC |
//	+--------+----------+-------------+-----------+-------+-----+
//
// A tombstone has the same layout, with the magic "BHD1" and, in place of the key share, the time of the
// destruction in Unix milliseconds (8 bytes). The name is the tenant's.
const (
	shareFileBytes = 4 << 10
	shareMagic     = "BHS1"
	tombstoneMagic = "BHD1"

	shareIDOffset    = 4
	secretOffset     = 36
	tenantNameOffset = 68
	tenantNameEnd    = 132

	shareSuffix     = ".share"
	tombstoneSuffix = ".destroyed"
	tempSuffix      = ".new"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// tenantShareID identifies a key share. The tenant's name is not sufficient, because it can be reused after an erasure.
type tenantShareID struct {
	tenant bulkhead.TenantID
	id     [seal.ShareSize]byte
}

func newTenantShareID(tenant bulkhead.TenantID, id []byte) (tenantShareID, error) {
	k := tenantShareID{tenant: tenant}
	if !bulkhead.ValidName(string(tenant)) || len(tenant) > tenantNameEnd-tenantNameOffset {
		return k, fmt.Errorf("key share: invalid tenant name %q", tenant)
	}
	if len(id) != len(k.id) {
		return k, fmt.Errorf("key share of %s: an ID must have %d bytes, not %d", tenant, len(k.id), len(id))
	}
	copy(k.id[:], id)
	return k, nil
}

// String returns the name used for the key share in messages and file names.
func (k tenantShareID) String() string { return string(k.tenant) + "." + hex.EncodeToString(k.id[:]) }

func (k tenantShareID) shareFile() string     { return k.String() + shareSuffix }
func (k tenantShareID) tombstoneFile() string { return k.String() + tombstoneSuffix }

// verifyShare returns an error unless the hash of share is the ID in k.
func (k tenantShareID) verifyShare(share []byte) error {
	if len(share) != seal.ShareSize || !bytes.Equal(seal.ShareID(share), k.id[:]) {
		return errors.New("the share does not match its ID")
	}
	return nil
}

// parseFileName is the inverse of shareFile and tombstoneFile.
func parseFileName(name, suffix string) (tenantShareID, bool) {
	base, ok := strings.CutSuffix(name, suffix)
	tenant, digits, dot := strings.Cut(base, ".")
	if !ok || !dot {
		return tenantShareID{}, false
	}
	id, err := hex.DecodeString(digits)
	if err != nil {
		return tenantShareID{}, false
	}
	k, err := newTenantShareID(bulkhead.TenantID(tenant), id)
	return k, err == nil && k.String() == base
}

func encodeFile(magic string, k tenantShareID, secret []byte) []byte {
	b := make([]byte, shareFileBytes)
	copy(b, magic)
	copy(b[shareIDOffset:], k.id[:])
	copy(b[secretOffset:tenantNameOffset], secret)
	copy(b[tenantNameOffset:tenantNameEnd], k.tenant)
	binary.BigEndian.PutUint32(b[shareFileBytes-4:], crc32.Checksum(b[:shareFileBytes-4], castagnoli))
	return b
}

// checkFile returns an error unless b is a valid file for k.
func checkFile(b []byte, magic string, k tenantShareID) error {
	switch {
	case len(b) != shareFileBytes:
		return fmt.Errorf("%w: %d bytes instead of %d", ErrDamaged, len(b), shareFileBytes)
	case string(b[:shareIDOffset]) != magic:
		return fmt.Errorf("%w: does not begin with %q", ErrDamaged, magic)
	case binary.BigEndian.Uint32(b[shareFileBytes-4:]) != crc32.Checksum(b[:shareFileBytes-4], castagnoli):
		return fmt.Errorf("%w: wrong checksum", ErrDamaged)
	case !bytes.Equal(b[shareIDOffset:secretOffset], k.id[:]) ||
		string(bytes.TrimRight(b[tenantNameOffset:tenantNameEnd], "\x00")) != string(k.tenant):
		return fmt.Errorf("%w: the content does not match the file name", ErrDamaged)
	}
	return nil
}

// decodeShare returns a copy of the key share in a file.
func decodeShare(b []byte, k tenantShareID) ([]byte, error) {
	if err := checkFile(b, shareMagic, k); err != nil {
		return nil, err
	}
	share := bytes.Clone(b[secretOffset:tenantNameOffset])
	if err := k.verifyShare(share); err != nil {
		clear(share)
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return share, nil
}

func encodeTombstone(k tenantShareID, at time.Time) []byte {
	return encodeFile(tombstoneMagic, k, binary.BigEndian.AppendUint64(nil, uint64(at.UnixMilli())))
}

// decodeTombstone returns when the key share was destroyed.
func decodeTombstone(b []byte, k tenantShareID) (time.Time, error) {
	if err := checkFile(b, tombstoneMagic, k); err != nil {
		return time.Time{}, err
	}
	return time.UnixMilli(int64(binary.BigEndian.Uint64(b[secretOffset:]))), nil
}
