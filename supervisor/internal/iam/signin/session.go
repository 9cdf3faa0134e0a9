package signin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

const (
	maxSessionFileBytes = 256 << 10

	// staleLockAge is the age at which a lock file is assumed to be left over from a crashed process.
	staleLockAge     = time.Minute
	lockPollInterval = 20 * time.Millisecond
)

// ErrNoSession is returned by Load if there is no session file.
var ErrNoSession = errors.New("not signed in")

// Session is the content of a session file: a token, and the settings of the Provider that renews it.
type Session struct {
	Addrs      []string `json:"addrs"` // origins of the admin APIs to which the token may be sent
	Issuer     string   `json:"issuer"`
	ClientID   string   `json:"client_id"`
	Scopes     []string `json:"scopes,omitempty"`
	Audience   string   `json:"audience,omitempty"`
	UseIDToken bool     `json:"use_id_token,omitempty"`
	IssuerCA   string   `json:"issuer_ca,omitempty"` // path of a PEM file with the issuer's CA certificates
	Token      Token    `json:"token"`
}

// Load reads a session file. It fails if other users can access the file.
func Load(path string) (Session, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Session{}, ErrNoSession
	}
	if err != nil {
		return Session{}, fmt.Errorf("open session: %w", err)
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return Session{}, fmt.Errorf("read session: %w", err)
	}
	isPrivate := info.Mode().Perm()&0o077 == 0 || runtime.GOOS == "windows" // Windows has no permission bits.
	if !info.Mode().IsRegular() || !isPrivate {
		return Session{}, fmt.Errorf("session %s has mode %04o; it must be a regular file with mode 0600", path, info.Mode().Perm())
	}

	raw, err := io.ReadAll(io.LimitReader(f, maxSessionFileBytes))
	if err != nil {
		return Session{}, fmt.Errorf("read session: %w", err)
	}
	var session Session
	if err := json.Unmarshal(raw, &session); err != nil {
		return Session{}, fmt.Errorf("read session %s: %w", path, err)
	}
	return session, nil
}

// Save atomically replaces a session file. It creates the file with mode 0600 and its directory with 0700.
func Save(path string, session Session) error {
	raw, err := json.MarshalIndent(session, "", "  ")
	if err != nil {
		return fmt.Errorf("encode session: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("create session directory: %w", err)
	}
	if err := durable.Replace(path, append(raw, '\n')); err != nil {
		return fmt.Errorf("write session: %w", err)
	}
	return nil
}

// Lock waits for exclusive access to a session file, so that two processes do not use the same refresh token.
func Lock(ctx context.Context, path string) (unlock func(), err error) {
	lockPath := path + ".lock"
	for {
		f, err := os.OpenFile(lockPath, os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			f.Close()
			return func() { os.Remove(lockPath) }, nil
		}
		if !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("lock session: %w", err)
		}

		if info, err := os.Stat(lockPath); err == nil && time.Since(info.ModTime()) > staleLockAge {
			os.Remove(lockPath)
		}
		select {
		case <-time.After(lockPollInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for another command that renews the sign-in: %w", ctx.Err())
		}
	}
}

// Remove deletes a session file if it exists.
func Remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove session: %w", err)
	}
	return nil
}
