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

// promise holds the durable facts of a keeper about a tenant. Each tenant has one file,
// next to the file with the disk's identity (integers are big endian):
//
//	 0        4           12      13    16          24    28
//	+--------+-----------+-------+------+-----------+-----+
//	| "BHP1" | epoch (8) | flags | zero | begin (8) | CRC |
//	+--------+-----------+-------+------+-----------+-----+
type promise struct {
	epoch bulkhead.Epoch // nothing of an older epoch is accepted
	// incomplete means that the copy lost acknowledged records. It does not count until
	// an owner confirms that it is complete.
	incomplete bool
	// begin is the record with which the copy was begun anew, 0 = never. Its first
	// groups may refer to older segments that retention has removed since.
	begin uint64
}

const (
	promiseMagic  = "BHP1"
	promiseSize   = 28
	promiseSuffix = ".promise"
	receiverName  = "disk-id"
	receiverBytes = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (p promise) encode() []byte {
	b := append(make([]byte, 0, promiseSize), promiseMagic...)
	b = binary.BigEndian.AppendUint64(b, uint64(p.epoch))
	b = append(b, flags(p.incomplete), 0, 0, 0)
	b = binary.BigEndian.AppendUint64(b, p.begin)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func parsePromise(b []byte) (promise, error) {
	if len(b) != promiseSize || string(b[:4]) != promiseMagic ||
		binary.BigEndian.Uint32(b[24:]) != crc32.Checksum(b[:24], castagnoli) || b[12] > 1 {
		return promise{}, fmt.Errorf("%w: promise file is malformed", ErrDamaged)
	}
	return promise{bulkhead.Epoch(binary.BigEndian.Uint64(b[4:])), b[12] == 1, binary.BigEndian.Uint64(b[16:])}, nil
}

// loadPromise reads a tenant's promise. It returns the zero promise if there is no
// file.
func loadPromise(dir Dir, tenant bulkhead.TenantID) (promise, error) {
	b, err := readSmall(dir, string(tenant)+promiseSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return promise{}, nil
	}
	if err != nil {
		return promise{}, fmt.Errorf("read promise: %w", err)
	}
	return parsePromise(b)
}

// save makes the promise durable.
func (p promise) save(dir Dir, tenant bulkhead.TenantID) error {
	if err := writeSmall(dir, string(tenant)+promiseSuffix, p.encode()); err != nil {
		return fmt.Errorf("save promise: %w", err)
	}
	return nil
}

// loadReceiver reads the identity of the disk. A disk without one gets a random one.
func loadReceiver(dir Dir, random io.Reader) (string, error) {
	b, err := readSmall(dir, receiverName)
	if errors.Is(err, fs.ErrNotExist) {
		id := make([]byte, receiverBytes)
		if _, err := io.ReadFull(random, id); err != nil {
			return "", fmt.Errorf("draw receiver identity: %w", err)
		}
		text := hex.EncodeToString(id)
		if err := writeSmall(dir, receiverName, []byte(text)); err != nil {
			return "", fmt.Errorf("save receiver identity: %w", err)
		}
		return text, nil
	}
	if err != nil {
		return "", fmt.Errorf("read receiver identity: %w", err)
	}
	if _, err := hex.DecodeString(string(b)); err != nil || len(b) != 2*receiverBytes {
		return "", fmt.Errorf("%w: receiver identity is malformed; without the file this disk gets a new one", ErrDamaged)
	}
	return string(b), nil
}

func readSmall(dir Dir, name string) ([]byte, error) {
	f, err := dir.Open(name, false)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, 256)
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF {
		return nil, err
	}
	return b[:n], nil
}

// writeSmall replaces a file durably. After a crash the file has either the old or the
// new content.
func writeSmall(dir Dir, name string, b []byte) error {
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
