package replica

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"

	"github.com/bulkhead-ai/bulkhead"
)

// epochPromise is a store's durable metadata about one tenant's replica, above all its promise to reject
// requests from older epochs. Each tenant has one promise file, next to the file with the disk ID. Integers
// are big-endian:
//
//	 0        4           12      13    16            24    28
//	+--------+-----------+-------+------+-------------+-----+
//	| "BHP1" | epoch (8) | flags | zero | firstSeqAfterReset (8) | CRC |
//	+--------+-----------+-------+------+-------------+-----+
type epochPromise struct {
	epoch bulkhead.Epoch // requests of older epochs are rejected
	// missingRecords means that the replica has lost acknowledged records. It does not count toward a quorum until
	// the node that runs the tenant confirms that it has all records again.
	missingRecords bool
	// firstSeqAfterReset is the sequence number at which the replica restarted when all its records were last
	// discarded, or 0 if that never happened. Segment files before this number are expected to be missing,
	// so their absence is not reported as damage.
	firstSeqAfterReset uint64
}

const (
	promiseMagic  = "BHP1"
	promiseSize   = 28
	promiseSuffix = ".promise"
	diskIDFile    = "disk-id"
	diskIDBytes   = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (p epochPromise) encode() []byte {
	b := append(make([]byte, 0, promiseSize), promiseMagic...)
	b = binary.BigEndian.AppendUint64(b, uint64(p.epoch))
	b = append(b, packFlags(p.missingRecords), 0, 0, 0)
	b = binary.BigEndian.AppendUint64(b, p.firstSeqAfterReset)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func parsePromise(b []byte) (epochPromise, error) {
	if len(b) != promiseSize || string(b[:4]) != promiseMagic ||
		binary.BigEndian.Uint32(b[24:]) != crc32.Checksum(b[:24], castagnoli) || b[12] > 1 {
		return epochPromise{}, fmt.Errorf("%w: promise file is malformed", ErrDamaged)
	}
	return epochPromise{bulkhead.Epoch(binary.BigEndian.Uint64(b[4:])), b[12] == 1, binary.BigEndian.Uint64(b[16:])}, nil
}

// loadPromise reads the file that records the oldest epoch that a tenant's replica still accepts. It returns
// the zero promise if there is no file.
func loadPromise(dir Dir, tenant bulkhead.TenantID) (epochPromise, error) {
	b, err := readSmallFile(dir, string(tenant)+promiseSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return epochPromise{}, nil
	}
	if err != nil {
		return epochPromise{}, fmt.Errorf("read promise: %w", err)
	}
	return parsePromise(b)
}

// save atomically writes p to the tenant's promise file in dir and syncs it.
func (p epochPromise) save(dir Dir, tenant bulkhead.TenantID) error {
	if err := writeFileAtomic(dir, string(tenant)+promiseSuffix, p.encode()); err != nil {
		return fmt.Errorf("save promise: %w", err)
	}
	return nil
}

// loadDiskID reads the disk ID. If there is none yet, it generates and saves a random one.
func loadDiskID(dir Dir, random io.Reader) (string, error) {
	b, err := readSmallFile(dir, diskIDFile)
	if errors.Is(err, fs.ErrNotExist) {
		id := make([]byte, diskIDBytes)
		if _, err := io.ReadFull(random, id); err != nil {
			return "", fmt.Errorf("generate disk ID: %w", err)
		}
		text := hex.EncodeToString(id)
		if err := writeFileAtomic(dir, diskIDFile, []byte(text)); err != nil {
			return "", fmt.Errorf("save disk ID: %w", err)
		}
		return text, nil
	}
	if err != nil {
		return "", fmt.Errorf("read disk ID: %w", err)
	}
	if _, err := hex.DecodeString(string(b)); err != nil || len(b) != 2*diskIDBytes {
		return "", fmt.Errorf("%w: file %s is malformed; remove it to give this disk a new ID", ErrDamaged, diskIDFile)
	}
	return string(b), nil
}

func readSmallFile(dir Dir, name string) ([]byte, error) {
	f, err := dir.Open(name, false)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, 256)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b[:n], nil
}

// writeFileAtomic replaces a file durably. After a crash the file has either the old or the
// new content.
func writeFileAtomic(dir Dir, name string, b []byte) error {
	f, err := dir.Create(name + ".new")
	if err != nil {
		return err
	}
	if _, err := f.WriteAt(b, 0); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := f.Datasync(); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := f.Close(); err != nil {
		return err
	}
	if err := dir.Rename(name+".new", name); err != nil {
		return err
	}
	return dir.Sync()
}
