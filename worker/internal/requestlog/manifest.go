package requestlog

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// manifestFile is the name of the file that a clean Close writes. Its first line is the hex
// HMAC-SHA-256 of the rest, a JSON object that maps each file name to its size and CRC-32C. It is
// deleted before the database is opened, so it exists only while the other files cannot change.
const manifestFile = "CHECKSUMS"

type fileChecksum struct {
	Size int64  `json:"size"`
	CRC  uint32 `json:"crc32c"`
}

// writeManifest records the size and checksum of every file of the closed database in dir.
func writeManifest(dir string, key []byte) error {
	sums, err := checksumFiles(dir)
	if err != nil {
		return err
	}
	body, err := json.Marshal(sums)
	if err != nil {
		return err
	}
	text := fmt.Appendf(nil, "%x\n%s", manifestMAC(key, body), body)
	return os.WriteFile(filepath.Join(dir, manifestFile), text, 0o600)
}

// verifyAndDeleteManifest deletes the manifest in dir and returns an error unless the files match it.
func verifyAndDeleteManifest(dir string, key []byte) error {
	path := filepath.Join(dir, manifestFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("not closed cleanly: %w", err)
	}
	if err := os.Remove(path); err != nil {
		return err
	}

	const macLen = 2 * sha256.Size
	if len(text) <= macLen || string(text[:macLen]) != fmt.Sprintf("%x", manifestMAC(key, text[macLen+1:])) {
		return fmt.Errorf("%w: its manifest is not authentic", errDamaged)
	}
	var want map[string]fileChecksum
	if err := json.Unmarshal(text[macLen+1:], &want); err != nil {
		return fmt.Errorf("%w: manifest: %w", errDamaged, err)
	}

	have, err := checksumFiles(dir)
	if err != nil {
		return err
	}
	for name, sum := range want {
		if have[name] != sum {
			return fmt.Errorf("%w: file %s was changed", errDamaged, name)
		}
		delete(have, name)
	}
	for name := range have {
		return fmt.Errorf("%w: file %s was added", errDamaged, name)
	}
	return nil
}

func manifestMAC(key, body []byte) []byte {
	k, err := hkdf.Key(sha256.New, key, nil, "bulkhead requestlog v1 manifest", 32)
	if err != nil {
		panic("internal error: derive manifest key: " + err.Error())
	}
	m := hmac.New(sha256.New, k)
	m.Write(body)
	return m.Sum(nil)
}

func checksumFiles(dir string) (map[string]fileChecksum, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	sums := make(map[string]fileChecksum, len(entries))
	for _, e := range entries {
		sum, err := checksumFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		sums[e.Name()] = sum
	}
	return sums, nil
}

func checksumFile(path string) (fileChecksum, error) {
	f, err := os.Open(path)
	if err != nil {
		return fileChecksum{}, err
	}
	defer f.Close()
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	n, err := io.CopyBuffer(struct{ io.Writer }{h}, f, make([]byte, 128<<10))
	return fileChecksum{n, h.Sum32()}, err
}

// recreateDir deletes dir with all its contents and creates it again, empty.
func recreateDir(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("delete request log: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make request log directory: %w", err)
	}
	return os.Chmod(dir, 0o700)
}

// checkSpace returns ErrLowSpace if Badger could fill the disk. Badger writes through a sparse memory
// map, where a full disk causes a fatal signal.
func checkSpace(dir string, minFree int64) error {
	if minFree < 0 {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make request log directory: %w", err)
	}
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < 2*(numMemtables*memtableBytes+vlogBytes)+minFree {
		return fmt.Errorf("%w: %d bytes are free", ErrLowSpace, free)
	}
	return nil
}

// checkUmask returns an error if the umask would let other users read Badger's files, which it creates
// with mode 0644 or 0666.
func checkUmask(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, "umask"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o666)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	err = errors.Join(err, f.Close(), os.Remove(f.Name()))
	if err == nil && st.Mode().Perm()&0o077 != 0 {
		err = fmt.Errorf("the umask cannot be set and lets others read the request log: new files get mode %v", st.Mode().Perm())
	}
	return err
}
