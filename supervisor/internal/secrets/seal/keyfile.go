package seal

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// Source is the location of the cluster key. Exactly one of File and Credential must be set.
type Source struct {
	File       string // path of the key file, mode 0600 or 0400
	Create     bool   // create File with a new key if it does not exist
	Credential string // name of a systemd credential (LoadCredentialEncrypted=)
}

// maxKeyFileSize is the maximum number of bytes that are read from a key file.
const maxKeyFileSize = 1 << 10

// Load returns the key material for New and WriteKey. The source must contain the key as 32 raw bytes,
// 64 hexadecimal digits or base64. During a key rotation it contains one key per line, as written by
// Box.NextKeyFile: the first is the current key, and the others still decrypt older values.
func (s Source) Load() ([]byte, error) {
	switch {
	case s.File != "" && s.Credential != "":
		return nil, errors.New("cluster key: both a file and a credential are configured")
	case s.Credential != "":
		return loadSystemdCredential(s.Credential)
	case s.File != "":
		return s.loadFile()
	}
	return nil, errors.New("cluster key: neither a file nor a credential is configured")
}

func (s Source) loadFile() ([]byte, error) {
	const forbidden = 0o037 // group read access is allowed, because Kubernetes mounts secrets that way
	key, err := readKey(s.File, forbidden)
	if s.Create && errors.Is(err, fs.ErrNotExist) {
		if err := createKey(s.File); err != nil {
			return nil, fmt.Errorf("create cluster key %s: %w", s.File, err)
		}
		key, err = readKey(s.File, forbidden)
	}
	if err != nil {
		return nil, fmt.Errorf("cluster key %s: %w", s.File, err)
	}
	return key, nil
}

// loadSystemdCredential reads a credential from the directory that systemd provides. systemd
// may grant access by an ACL, which appears as group permissions, so only permissions
// for others are refused.
func loadSystemdCredential(name string) ([]byte, error) {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	if dir == "" {
		return nil, fmt.Errorf("cluster key credential %s: CREDENTIALS_DIRECTORY is not set; is this a systemd service?", name)
	}
	if name != filepath.Base(name) {
		return nil, fmt.Errorf("cluster key credential %q: the name must not be a path", name)
	}
	key, err := readKey(filepath.Join(dir, name), 0o007)
	if err != nil {
		return nil, fmt.Errorf("cluster key credential %s: %w", name, err)
	}
	return key, nil
}

// readKey reads the key in a file. It fails if the file has any of the permissions in forbidden. It
// checks the opened file, not the path, so that the file cannot be replaced after the check.
func readKey(path string, forbidden fs.FileMode) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !st.Mode().IsRegular() {
		return nil, errors.New("not a regular file")
	}
	if st.Mode().Perm()&forbidden != 0 {
		return nil, fmt.Errorf("mode %04o is too permissive; use 0600, or 0440 with a dedicated group", st.Mode().Perm())
	}
	raw, err := io.ReadAll(io.LimitReader(f, maxKeyFileSize))
	if err != nil {
		return nil, err
	}
	return parseKey(raw)
}

// parseKey validates the content of a key file. It returns a single key as raw bytes and a list of keys
// as text.
func parseKey(raw []byte) ([]byte, error) {
	keys, err := parseKeyList(raw)
	if err == nil && len(keys) == 1 && len(keys[0]) == KeySize {
		return keys[0], nil
	}
	return bytes.TrimSpace(raw), err
}

// parseKeyList returns the keys in the key material. Each key has KeySize bytes, optionally followed by a secret of
// the same length from which the audit log's signing key is derived.
func parseKeyList(raw []byte) (keys [][]byte, err error) {
	if len(raw) == KeySize {
		return [][]byte{raw}, checkKey(raw)
	}
	for line := range strings.FieldsSeq(string(raw)) {
		key, err := hex.DecodeString(line)
		if err != nil {
			key, err = base64.StdEncoding.DecodeString(line)
		}
		if err != nil {
			return nil, fmt.Errorf("the key must be %d raw bytes, %d hexadecimal digits or base64", KeySize, 2*KeySize)
		}
		first := key
		if len(key) == 2*KeySize {
			first = key[:KeySize]
		}
		if err := checkKey(first); err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, checkKey(nil)
	}
	return keys, nil
}

// createKey stores a new random key in the file at path. If the file exists, it changes
// nothing.
func createKey(path string) error {
	key := make([]byte, KeySize)
	rand.Read(key)
	defer clear(key)
	if err := WriteKey(path, key); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// WriteKey durably stores key material from Source.Load in a new file that only its owner can read.
// It returns an error that wraps fs.ErrExist if the file exists.
func WriteKey(path string, key []byte) error {
	if _, err := parseKeyList(key); err != nil {
		return fmt.Errorf("store key: %w", err)
	}
	line := append(bytes.Clone(key), '\n')
	if len(key) == KeySize {
		line = append(hex.AppendEncode(nil, key), '\n')
	}
	defer clear(line)
	if err := durable.Create(path, line); err != nil {
		return fmt.Errorf("store key: %w", err)
	}
	return nil
}
