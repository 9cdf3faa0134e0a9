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

// What callers must tell apart.
var (
	// ErrNotFound means that this node does not have the share.
	ErrNotFound = errors.New("no such key share here")
	// ErrDestroyed means that the share was destroyed. Data encrypted with its help is
	// lost for ever.
	ErrDestroyed = errors.New("the key share was destroyed")
	// ErrDamaged means that the share's file is damaged. Other members or an escrow file
	// may have the share.
	ErrDamaged = errors.New("the file of a key share is damaged")
)

// Store keeps this node's key shares, one file each, and the tombstones of destroyed
// shares. Its methods may be called concurrently. They return copies, which the caller
// should clear after use.
type Store struct {
	log   *zap.Logger
	clock func() time.Time

	mu    sync.Mutex // held while the disk works: destruction excludes all else
	dir   folder
	held  map[key][]byte // of each file; nil until it was read
	tombs map[key]time.Time

	closed bool
}

// folder contains the disk operations of a Store. Tests replace it with one in memory
// that can stop after any step.
type folder interface {
	// List returns the names.
	List() ([]string, error)
	// Read returns a file, at most limit bytes of it.
	Read(name string, limit int64) ([]byte, error)
	// Create makes a file that does not exist, for this user alone, with its
	// content on the disk; its name is durable after Sync only.
	Create(name string, b []byte) error
	// Overwrite writes a file anew, in its place on the disk, and syncs it.
	Overwrite(name string, b []byte) error
	Rename(from, to string) error
	Remove(name string) error
	// Sync makes names durable.
	Sync() error
	Close() error
}

// Ref identifies a share that a Store has.
type Ref struct {
	Tenant bulkhead.TenantID
	ID     []byte // SHA-256 of the share
}

func open(dir folder, clock func() time.Time, log *zap.Logger) (*Store, error) {
	if log == nil {
		log = zap.NewNop()
	}
	s := &Store{log: log, clock: clock, dir: dir, held: map[key][]byte{}, tombs: map[key]time.Time{}}
	if err := dir.Sync(); err != nil { // what is found now stays
		return nil, err
	}
	names, err := dir.List()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := s.take(name); err != nil {
			return nil, err
		}
	}
	for k := range s.held {
		if _, destroyed := s.tombs[k]; !destroyed {
			continue
		}
		if err := s.erase(k); err != nil { // the tombstone keeps it from being used; Destroy tries again
			s.log.Error("a destruction of a key share that was interrupted is not ended yet", zap.Stringer("share", k), zap.Error(err))
		}
	}
	return s, nil
}

// take notes a file that it found.
func (s *Store) take(name string) error {
	if base, unfinished := strings.CutSuffix(name, newSuffix); unfinished {
		if err := s.shred(name); err != nil {
			return fmt.Errorf("remove the unfinished %s: %w", base, err)
		}
		return s.dir.Sync()
	}
	if k, ok := parseName(name, shareSuffix); ok {
		s.held[k] = nil
		return nil
	}
	k, ok := parseName(name, tombSuffix)
	if !ok {
		s.log.Warn("a file in the folder of the key shares is none", zap.String("name", name))
		return nil
	}
	b, err := s.dir.Read(name, fileSize+1)
	if err != nil {
		return err
	}
	at, err := decodeTomb(b, k)
	if err != nil { // that there is one is what counts
		s.log.Warn("a tombstone does not tell its time", zap.Stringer("share", k), zap.Error(err))
	}
	s.tombs[k] = at
	return nil
}

// Put durably stores a share. If the share is already stored, it only repairs a damaged
// file. It fails if id is not the share's id, and with ErrDestroyed if this node has
// destroyed the share.
func (s *Store) Put(tenant bulkhead.TenantID, id, share []byte) error {
	k, err := newKey(tenant, id)
	if err != nil {
		return err
	}
	if err := k.matches(share); err != nil {
		return fmt.Errorf("store key share %s: %w", k, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, destroyed := s.tombs[k]; destroyed {
		return fmt.Errorf("store key share %s: %w", k, ErrDestroyed)
	}
	if _, exists := s.held[k]; exists {
		damage := s.verify(k)
		if damage == nil {
			return s.dir.Sync() // the one who stored it may have failed at that
		}
		s.log.Error("repairing the file of a key share", zap.Stringer("share", k), zap.Error(damage))
	}
	if err := s.save(k, share); err != nil {
		s.held[k] = nil // what is there now nobody knows
		return fmt.Errorf("store key share %s: %w", k, err)
	}
	s.held[k] = bytes.Clone(share)
	return nil
}

// save writes a share's file. It overwrites a damaged file in place, so that the disk
// keeps no second copy of the share.
func (s *Store) save(k key, share []byte) error {
	b := encode(shareMagic, k, share)
	defer clear(b)
	if _, exists := s.held[k]; exists {
		err := s.dir.Overwrite(k.shareFile(), b)
		if !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(err, s.dir.Sync())
		}
	}
	return s.create(k.shareFile(), b)
}

// create atomically creates a file.
func (s *Store) create(name string, b []byte) error {
	if err := s.shred(name + newSuffix); err != nil {
		return err
	}
	if err := s.dir.Create(name+newSuffix, b); err != nil {
		return err
	}
	if err := s.dir.Rename(name+newSuffix, name); err != nil {
		return err
	}
	return s.dir.Sync()
}

// Get returns a share. It fails with ErrNotFound, ErrDestroyed or ErrDamaged.
func (s *Store) Get(tenant bulkhead.TenantID, id []byte) ([]byte, error) {
	k, err := newKey(tenant, id)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, destroyed := s.tombs[k]; destroyed {
		return nil, fmt.Errorf("key share %s: %w", k, ErrDestroyed)
	}
	share, exists := s.held[k]
	switch {
	case !exists:
		return nil, fmt.Errorf("key share %s: %w", k, ErrNotFound)
	case share != nil:
		return bytes.Clone(share), nil
	}
	if share, err = s.load(k); err != nil {
		return nil, fmt.Errorf("read key share %s: %w", k, err)
	}
	s.held[k] = share
	return bytes.Clone(share), nil
}

// Check reads and verifies a share's file. It repairs a damaged file if the share is in
// memory. Otherwise it returns ErrDamaged or the disk's error, and Put can repair the
// file. It can also return ErrNotFound or ErrDestroyed.
func (s *Store) Check(tenant bulkhead.TenantID, id []byte) error {
	k, err := newKey(tenant, id)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	share, exists := s.held[k]
	if _, destroyed := s.tombs[k]; destroyed {
		err = ErrDestroyed
	} else if !exists {
		err = ErrNotFound
	} else if err = s.verify(k); err != nil && share != nil {
		s.log.Error("repairing the file of a key share from memory", zap.Stringer("share", k), zap.Error(err))
		err = s.save(k, share)
	}
	if err != nil {
		return fmt.Errorf("check key share %s: %w", k, err)
	}
	return nil
}

// verify reads a share's file and checks it.
func (s *Store) verify(k key) error {
	share, err := s.load(k)
	clear(share)
	return err
}

// load reads and verifies a share's file.
func (s *Store) load(k key) ([]byte, error) {
	b, err := s.dir.Read(k.shareFile(), fileSize+1)
	defer clear(b)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: it was there and is gone", ErrDamaged)
	}
	if err != nil {
		return nil, err
	}
	return decodeShare(b, k)
}

// Has reports whether this node has the share's file and has not destroyed the share.
func (s *Store) Has(tenant bulkhead.TenantID, id []byte) bool {
	k, err := newKey(tenant, id)
	if err != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, exists := s.held[k]
	_, destroyed := s.tombs[k]
	return exists && !destroyed
}

// List returns the ids of this node's shares, sorted by tenant.
func (s *Store) List() []Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []Ref
	for k := range s.held {
		if _, destroyed := s.tombs[k]; !destroyed {
			out = append(out, Ref{k.tenant, bytes.Clone(k.id[:])})
		}
	}
	slices.SortFunc(out, func(a, b Ref) int {
		return cmp.Or(strings.Compare(string(a.Tenant), string(b.Tenant)), bytes.Compare(a.ID, b.ID))
	})
	return out
}

// Close clears the shares in memory. The store must not be used afterwards.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	for _, share := range s.held {
		clear(share)
	}
	clear(s.held)
	s.closed = true
	if err := s.dir.Close(); err != nil {
		return fmt.Errorf("close key shares: %w", err)
	}
	return nil
}
