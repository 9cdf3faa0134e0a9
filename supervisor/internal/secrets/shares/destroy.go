package shares

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// Destroy makes a share permanently unreadable on this node. It stores a tombstone,
// after which the share is no longer returned, clears the share in memory, overwrites
// its file and deletes it. Each step is durable before the next. After an error or a
// crash it can be repeated. A share that is not on this node gets a tombstone, too, so
// that no peer and no escrow file can bring it.
func (s *Store) Destroy(tenant bulkhead.TenantID, id []byte) error {
	k, err := newKey(tenant, id)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.bury(k); err != nil {
		return fmt.Errorf("destroy key share %s: %w", k, err)
	}
	if err := s.erase(k); err != nil {
		return fmt.Errorf("destroy key share %s: %w", k, err)
	}
	return nil
}

// bury durably stores the tombstone of a share.
func (s *Store) bury(k key) error {
	if _, destroyed := s.tombs[k]; destroyed {
		return s.dir.Sync()
	}
	at := s.clock()
	if err := s.create(k.tombFile(), encodeTomb(k, at)); err != nil {
		return fmt.Errorf("note the destruction: %w", err)
	}
	s.tombs[k] = at
	s.log.Warn("a key share is destroyed", zap.Stringer("share", k))
	return nil
}

// Forget deletes a share like Destroy, but without a tombstone. It is for shares that
// were never used.
func (s *Store) Forget(tenant bulkhead.TenantID, id []byte) error {
	k, err := newKey(tenant, id)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.erase(k); err != nil {
		return fmt.Errorf("forget key share %s: %w", k, err)
	}
	return nil
}

// erase deletes a share from memory and disk.
func (s *Store) erase(k key) error {
	if share := s.held[k]; share != nil {
		clear(share)
		s.held[k] = nil
	}
	for _, name := range []string{k.shareFile() + newSuffix, k.shareFile()} {
		if err := s.shred(name); err != nil {
			return err
		}
	}
	if err := s.dir.Sync(); err != nil {
		return err
	}
	delete(s.held, k)
	return nil
}

// shred overwrites a file in place and deletes it. It returns nil if the file does not
// exist. It writes random bytes first, which disks cannot compress or deduplicate.
func (s *Store) shred(name string) error {
	noise := make([]byte, fileSize)
	rand.Read(noise)
	for _, b := range [][]byte{noise, make([]byte, fileSize)} {
		err := s.dir.Overwrite(name, b)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("overwrite: %w", err)
		}
	}
	return s.dir.Remove(name)
}

// Destroyed reports whether this node has destroyed the share, and when that began: the zero time
// where the note of it is damaged.
func (s *Store) Destroyed(tenant bulkhead.TenantID, id []byte) (time.Time, bool) {
	k, err := newKey(tenant, id)
	if err != nil {
		return time.Time{}, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at, destroyed := s.tombs[k]
	return at, destroyed
}
