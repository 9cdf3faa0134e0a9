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

// Destroy makes a key share permanently unreadable on this node. It first stores a tombstone (a record of the
// destruction), after which the share is no longer returned. It then clears the share in memory and overwrites and
// deletes its file. Each step is durable before the next begins, and Destroy can be repeated after an error or a
// crash. A share that is not on this node also gets a tombstone, so that it cannot arrive later from a peer or a
// backup (escrow) file.
func (s *Store) Destroy(tenant bulkhead.TenantID, id []byte) error {
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writeTombstone(k); err != nil {
		return fmt.Errorf("destroy key share %s: %w", k, err)
	}
	if err := s.erase(k); err != nil {
		return fmt.Errorf("destroy key share %s: %w", k, err)
	}
	return nil
}

// writeTombstone durably stores the tombstone of a key share, a file that records that the share was destroyed.
func (s *Store) writeTombstone(k tenantShareID) error {
	if _, destroyed := s.tombstones[k]; destroyed {
		return s.dir.Sync()
	}
	at := s.clock()
	if err := s.createAtomically(k.tombstoneFile(), encodeTombstone(k, at)); err != nil {
		return fmt.Errorf("write the tombstone: %w", err)
	}
	s.tombstones[k] = at
	s.log.Warn("destroying a key share", zap.Stringer("share", k))
	return nil
}

// Forget deletes a key share like Destroy, but without leaving a record of the destruction (a tombstone). It is for
// shares that were never used.
func (s *Store) Forget(tenant bulkhead.TenantID, id []byte) error {
	k, err := newTenantShareID(tenant, id)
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

// erase deletes a key share from memory and disk.
func (s *Store) erase(k tenantShareID) error {
	if share := s.shares[k]; share != nil {
		clear(share)
		s.shares[k] = nil
	}
	for _, name := range []string{k.shareFile() + tempSuffix, k.shareFile()} {
		if err := s.overwriteAndDeleteFile(name); err != nil {
			return err
		}
	}
	if err := s.dir.Sync(); err != nil {
		return err
	}
	delete(s.shares, k)
	return nil
}

// overwriteAndDeleteFile overwrites a file in place and deletes it. It returns nil if the file does not
// exist. It writes random bytes first, which disks cannot compress or deduplicate.
func (s *Store) overwriteAndDeleteFile(name string) error {
	noise := make([]byte, shareFileBytes)
	rand.Read(noise)
	for _, b := range [][]byte{noise, make([]byte, shareFileBytes)} {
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

// Destroyed reports whether this node has a tombstone for the key share, and when the destruction began. The time
// is zero if the tombstone is damaged.
func (s *Store) Destroyed(tenant bulkhead.TenantID, id []byte) (time.Time, bool) {
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return time.Time{}, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at, destroyed := s.tombstones[k]
	return at, destroyed
}
