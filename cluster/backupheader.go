package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// A saved snapshot consists of this header followed by the state's snapshot. Integers are big endian,
// and the CRC-32C covers all preceding bytes of the header.
//
//	+----------+---------+----------------+------------+-------+---------+------+---------+-----+
//	| BHBACKUP | version | length of id   | cluster id | index | time ms | size | SHA-256 | CRC |
//	| 8        | 2       | 2              | ...        | 8     | 8       | 8    | 32      | 4   |
//	+----------+---------+----------------+------------+-------+---------+------+---------+-----+
//
// The id field holds the cluster ID, a NUL byte and the version of the build.
const (
	backupMagic             = "BHBACKUP"
	backupVersion           = 4
	backupHeaderPrefixBytes = 12                 // size of the fields before the cluster ID
	backupHeaderSuffixBytes = 8 + 8 + 8 + 32 + 4 // size of the fields after the cluster ID
	maxClusterIDBytes       = 256
)

// ErrOldSnapshot is returned for a snapshot that an earlier build saved in another format.
var ErrOldSnapshot = bulkhead.NewError(bulkhead.CodeSnapshotDamaged,
	"The snapshot was saved by an earlier build of Bulkhead, whose format this build cannot read. Nothing was changed. "+
		"Restore it with the build that saved it, or apply your manifests to a new cluster.")

// SnapshotError converts an error of OpenSnapshot to an error for API clients.
func SnapshotError(err error) error {
	if errors.Is(err, ErrOldSnapshot) {
		return ErrOldSnapshot
	}
	return bulkhead.NewError(bulkhead.CodeSnapshotDamaged, "The file is damaged or is not a snapshot.").WithCause(err)
}

type backupHeader struct {
	clusterID     string
	buildVersion  string // version of the build that saved the snapshot
	logIndex      uint64
	savedAtMillis int64    // Unix milliseconds
	stateBytes    int64    // size of the state in bytes
	stateSHA256   [32]byte // SHA-256 of the state
}

func (h *backupHeader) encode() []byte {
	b, id := []byte(backupMagic), h.clusterID+"\x00"+h.buildVersion
	b = binary.BigEndian.AppendUint16(b, backupVersion)
	b = binary.BigEndian.AppendUint16(b, uint16(len(id)))
	b = append(b, id...)
	b = binary.BigEndian.AppendUint64(b, h.logIndex)
	b = binary.BigEndian.AppendUint64(b, uint64(h.savedAtMillis))
	b = binary.BigEndian.AppendUint64(b, uint64(h.stateBytes))
	b = append(b, h.stateSHA256[:]...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

func readBackupHeader(r io.Reader) (h backupHeader, err error) {
	b := make([]byte, backupHeaderPrefixBytes, backupHeaderPrefixBytes+maxClusterIDBytes+backupHeaderSuffixBytes)
	if _, err := io.ReadFull(r, b); err != nil {
		return h, fmt.Errorf("read header: %w", err)
	}
	if string(b[:8]) != backupMagic {
		return h, errors.New("not a Bulkhead snapshot")
	}
	switch version := binary.BigEndian.Uint16(b[8:]); {
	case version < backupVersion:
		return h, ErrOldSnapshot
	case version > backupVersion:
		return h, fmt.Errorf("version %d is not known to this build", version)
	}
	id := int(binary.BigEndian.Uint16(b[10:]))
	if id > maxClusterIDBytes {
		return h, fmt.Errorf("cluster ID of %d bytes is too long", id)
	}
	b = b[:backupHeaderPrefixBytes+id+backupHeaderSuffixBytes]
	if _, err := io.ReadFull(r, b[backupHeaderPrefixBytes:]); err != nil {
		return h, fmt.Errorf("read header: %w", err)
	}
	end := len(b) - 4
	if crc32.Checksum(b[:end], crc32.MakeTable(crc32.Castagnoli)) != binary.BigEndian.Uint32(b[end:]) {
		return h, errors.New("the header is damaged")
	}
	f := b[backupHeaderPrefixBytes+id:]
	h.clusterID, h.buildVersion, _ = strings.Cut(string(b[backupHeaderPrefixBytes:backupHeaderPrefixBytes+id]), "\x00")
	h.logIndex = binary.BigEndian.Uint64(f)
	h.savedAtMillis = int64(binary.BigEndian.Uint64(f[8:]))
	h.stateBytes = int64(binary.BigEndian.Uint64(f[16:]))
	h.stateSHA256 = [32]byte(f[24:56])
	if h.stateBytes < 0 {
		return h, errors.New("negative size")
	}
	return h, nil
}
