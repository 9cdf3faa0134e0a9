package shares

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// Errors of a Store that callers need to distinguish.
var (
	// ErrNotFound means that this node does not have the key share.
	ErrNotFound = errors.New("the key share is not on this node")
	// ErrDestroyed means that the key share was destroyed. Data that depends on it is permanently unreadable.
	ErrDestroyed = errors.New("the key share was destroyed")
	// ErrDamaged means that the key share's file is damaged. Other members or a backup (escrow) file may have the
	// share.
	ErrDamaged = errors.New("the file of a key share is damaged")
)

// Store holds this node's key shares, one per file, and the tombstones of destroyed shares. It is safe
// for concurrent use. Its methods return copies of shares, which the caller should clear after use.
type Store struct {
	log   *zap.Logger
	clock func() time.Time

	mu         sync.Mutex // held during disk I/O, so that nothing overlaps with a destruction
	dir        directory
	shares     map[tenantShareID][]byte    // one entry per share file; the value is nil until the file has been read
	tombstones map[tenantShareID]time.Time // time of destruction of each destroyed key share

	closed bool
}

// directory is the set of file operations that a Store uses. Tests substitute an in-memory
// implementation that can fail at any step.
type directory interface {
	// List returns the names of all files.
	List() ([]string, error)
	// Read returns up to limit bytes of a file.
	Read(name string, limit int64) ([]byte, error)
	// Create writes and syncs a new file with mode 0600. The file's name is durable only after Sync.
	Create(name string, b []byte) error
	// Overwrite replaces the content of an existing file in place and syncs it.
	Overwrite(name string, b []byte) error
	Rename(from, to string) error
	Remove(name string) error
	// Sync makes earlier creations, renames and removals durable.
	Sync() error
	Close() error
}

// Ref identifies a key share in a Store.
type Ref struct {
	Tenant bulkhead.TenantID
	ID     []byte // SHA-256 of the key share
}

func newStore(dir directory, clock func() time.Time, log *zap.Logger) (*Store, error) {
	if log == nil {
		log = zap.NewNop()
	}
	s := &Store{log: log, clock: clock, dir: dir, shares: map[tenantShareID][]byte{}, tombstones: map[tenantShareID]time.Time{}}
	if err := dir.Sync(); err != nil { // an earlier process may have created files without making their names durable
		return nil, err
	}
	names, err := dir.List()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := s.indexFile(name); err != nil {
			return nil, err
		}
	}
	for k := range s.shares {
		if _, destroyed := s.tombstones[k]; !destroyed {
			continue
		}
		// A failure is not fatal: the tombstone prevents use of the key share, and Destroy tries to delete it
		// again.
		if err := s.erase(k); err != nil {
			s.log.Error("failed to complete an interrupted destruction of a key share", zap.Stringer("share", k), zap.Error(err))
		}
	}
	return s, nil
}

// indexFile records a key share or tombstone file that exists at startup. It overwrites and deletes a partly
// written file.
func (s *Store) indexFile(name string) error {
	if base, unfinished := strings.CutSuffix(name, tempSuffix); unfinished {
		if err := s.overwriteAndDeleteFile(name); err != nil {
			return fmt.Errorf("remove the unfinished %s: %w", base, err)
		}
		return s.dir.Sync()
	}
	if k, ok := parseFileName(name, shareSuffix); ok {
		s.shares[k] = nil
		return nil
	}
	k, ok := parseFileName(name, tombstoneSuffix)
	if !ok {
		s.log.Warn("ignoring an unknown file in the key share directory", zap.String("name", name))
		return nil
	}
	b, err := s.dir.Read(name, shareFileBytes+1)
	if err != nil {
		return err
	}
	at, err := decodeTombstone(b, k)
	if err != nil { // even an unreadable tombstone file marks the key share as destroyed
		s.log.Warn("the tombstone of a key share is damaged", zap.Stringer("share", k), zap.Error(err))
	}
	s.tombstones[k] = at
	return nil
}

// Put durably stores a key share. If the share is already stored, it only repairs a damaged file. It fails if id is
// not the share's ID, and with ErrDestroyed if this node has destroyed the share.
func (s *Store) Put(tenant bulkhead.TenantID, id, share []byte) error {
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return err
	}
	if err := k.verifyShare(share); err != nil {
		return fmt.Errorf("store key share %s: %w", k, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, destroyed := s.tombstones[k]; destroyed {
		return fmt.Errorf("store key share %s: %w", k, ErrDestroyed)
	}
	if _, exists := s.shares[k]; exists {
		damage := s.verifyFile(k)
		if damage == nil {
			return s.dir.Sync() // an earlier Put may have failed before its sync
		}
		s.log.Error("repairing the file of a key share", zap.Stringer("share", k), zap.Error(damage))
	}
	if err := s.save(k, share); err != nil {
		s.shares[k] = nil // the failed write left the file in an unknown state, so it must be read again
		return fmt.Errorf("store key share %s: %w", k, err)
	}
	s.shares[k] = bytes.Clone(share)
	return nil
}

// save writes a key share's file. It overwrites a damaged file in place, so that the disk keeps no second copy of
// the share.
func (s *Store) save(k tenantShareID, share []byte) error {
	b := encodeFile(shareMagic, k, share)
	defer clear(b)
	if _, exists := s.shares[k]; exists {
		err := s.dir.Overwrite(k.shareFile(), b)
		if !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(err, s.dir.Sync())
		}
	}
	return s.createAtomically(k.shareFile(), b)
}

// createAtomically creates the file name with the content b, so that a crash leaves either the whole file or none.
func (s *Store) createAtomically(name string, b []byte) error {
	if err := s.overwriteAndDeleteFile(name + tempSuffix); err != nil {
		return err
	}
	if err := s.dir.Create(name+tempSuffix, b); err != nil {
		return err
	}
	if err := s.dir.Rename(name+tempSuffix, name); err != nil {
		return err
	}
	return s.dir.Sync()
}

// Get returns a key share. It fails with ErrNotFound, ErrDestroyed or ErrDamaged.
func (s *Store) Get(tenant bulkhead.TenantID, id []byte) ([]byte, error) {
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, destroyed := s.tombstones[k]; destroyed {
		return nil, fmt.Errorf("key share %s: %w", k, ErrDestroyed)
	}
	share, exists := s.shares[k]
	switch {
	case !exists:
		return nil, fmt.Errorf("key share %s: %w", k, ErrNotFound)
	case share != nil:
		return bytes.Clone(share), nil
	}
	if share, err = s.load(k); err != nil {
		return nil, fmt.Errorf("read key share %s: %w", k, err)
	}
	s.shares[k] = share
	return bytes.Clone(share), nil
}

// Check reads and verifies a key share's file. It repairs a damaged file if the share is in memory. Otherwise it
// returns ErrDamaged or the disk's error, and Put can repair the file. It can also return ErrNotFound or
// ErrDestroyed.
func (s *Store) Check(tenant bulkhead.TenantID, id []byte) error {
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	share, exists := s.shares[k]
	_, destroyed := s.tombstones[k]
	switch {
	case destroyed:
		err = ErrDestroyed
	case !exists:
		err = ErrNotFound
	default:
		err = s.verifyFile(k)
		if err != nil && share != nil {
			s.log.Error("repairing the file of a key share from memory", zap.Stringer("share", k), zap.Error(err))
			err = s.save(k, share)
		}
	}
	if err != nil {
		return fmt.Errorf("check key share %s: %w", k, err)
	}
	return nil
}

// verifyFile reads a key share's file and checks it.
func (s *Store) verifyFile(k tenantShareID) error {
	share, err := s.load(k)
	clear(share)
	return err
}

// load reads and verifies a key share's file.
func (s *Store) load(k tenantShareID) ([]byte, error) {
	b, err := s.dir.Read(k.shareFile(), shareFileBytes+1)
	defer clear(b)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: the file has disappeared", ErrDamaged)
	}
	if err != nil {
		return nil, err
	}
	return decodeShare(b, k)
}

// Has reports whether this node has the key share's file and has not destroyed the share.
func (s *Store) Has(tenant bulkhead.TenantID, id []byte) bool {
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, exists := s.shares[k]
	_, destroyed := s.tombstones[k]
	return exists && !destroyed
}

// List returns the key shares on this node, sorted by tenant.
func (s *Store) List() []Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []Ref
	for k := range s.shares {
		if _, destroyed := s.tombstones[k]; !destroyed {
			out = append(out, Ref{k.tenant, bytes.Clone(k.id[:])})
		}
	}
	slices.SortFunc(out, func(a, b Ref) int {
		return cmp.Or(strings.Compare(string(a.Tenant), string(b.Tenant)), bytes.Compare(a.ID, b.ID))
	})
	return out
}

// Close clears the key shares in memory. The store must not be used afterward.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	for _, share := range s.shares {
		clear(share)
	}
	clear(s.shares)
	s.closed = true
	if err := s.dir.Close(); err != nil {
		return fmt.Errorf("close key shares: %w", err)
	}
	return nil
}
