package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"go.uber.org/zap"
)

const (
	fetchRetryDelay             = 5 * time.Second // pause before Run repeats a failed fetch
	scanInterval                = time.Hour       // time between scans for missing, damaged and orphaned blobs
	unreferencedBlobGracePeriod = 24 * time.Hour  // how long an uploaded blob is kept if the cluster state never references it
)

// Run keeps the directory in line with the cluster state until ctx ends. It fetches referenced
// blobs that are missing and deletes blobs that are no longer referenced. It also scrubs blobs,
// one at a time, and replaces damaged ones. changed must receive whenever the state changes.
func (s *Store) Run(ctx context.Context, changed <-chan struct{}) {
	ticker := time.NewTicker(scanInterval)
	defer ticker.Stop()

	var previous map[string]Item
	var retry <-chan time.Time
	scan := true
	// At startup the cluster state may be out of date, so a blob may only appear to be unreferenced.
	deleteOrphans := false
	for ctx.Err() == nil {
		referenced := s.deleteUnreferenced(previous, deleteOrphans)
		deleteOrphans = false
		if scan || !maps.Equal(referenced, previous) {
			s.fetchMissing(ctx, referenced)
		}
		previous = referenced

		// A scan continues until no blob is due for verification.
		scan = scan && s.verifyNextBlobDueForChecksum(ctx, referenced)
		if scan {
			continue
		}

		if retry == nil && s.cfg.Transport != nil && len(s.Missing()) > 0 {
			retry = time.After(fetchRetryDelay)
		}
		select {
		case <-changed:
		case <-s.repairNow:
			scan = true
		case <-retry:
			scan, retry = true, nil
		case <-ticker.C:
			scan, deleteOrphans = true, s.cfg.IsCurrent()
		case <-ctx.Done():
		}
	}
}

// deleteUnreferenced deletes the blobs in previous that the state no longer references, unless
// the store has a retention period. If deleteOrphans is set, it also deletes every unreferenced
// blob that is older than both the retention and the grace period. It returns the blobs that
// are referenced now.
func (s *Store) deleteUnreferenced(previous map[string]Item, deleteOrphans bool) map[string]Item {
	s.dirMu.Lock()
	defer s.dirMu.Unlock()
	referenced := s.cfg.Referenced()
	var candidates []string
	if s.cfg.Retention == 0 {
		candidates = slices.Collect(maps.Keys(previous))
	}
	if deleteOrphans {
		_ = fs.WalkDir(os.DirFS(s.cfg.Dir), ".", func(p string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !transport.IsDigest(path.Base(p)) {
				return nil
			}
			if info, err := d.Info(); err == nil && time.Since(info.ModTime()) > max(unreferencedBlobGracePeriod, s.cfg.Retention) {
				candidates = append(candidates, p)
			}
			return nil
		})
	}
	for _, p := range candidates {
		if _, ok := referenced[p]; !ok {
			os.Remove(filepath.Join(s.cfg.Dir, p)) // A failure only wastes disk space.
		}
	}
	return referenced
}

// fetchMissing downloads the referenced blobs that are not on this node, and updates s.missingBlobs.
func (s *Store) fetchMissing(ctx context.Context, referenced map[string]Item) {
	missing := maps.Clone(referenced)
	maps.DeleteFunc(missing, func(p string, _ Item) bool {
		_, err := os.Stat(filepath.Join(s.cfg.Dir, p))
		return err == nil
	})
	s.mu.Lock()
	s.missingBlobs = missing
	s.mu.Unlock()
	for _, p := range slices.Sorted(maps.Keys(missing)) {
		item, stillReferenced := s.cfg.Referenced()[p] // Check again: the previous fetch may have taken an hour.
		if ctx.Err() != nil {
			return
		}
		if stillReferenced {
			if err := s.fetch(ctx, p, item.Size); err != nil {
				s.cfg.Log.Warn("failed to fetch a missing blob", zap.String("object", item.Object), zap.Error(err))
				continue
			}
			s.cfg.Log.Info("fetched a blob", zap.String("object", item.Object), zap.String("path", p), zap.Int64("bytes", item.Size))
		}
		s.mu.Lock()
		delete(missing, p)
		s.mu.Unlock()
	}
}

// fetch downloads the blob at the path name, which has size bytes, from another node.
func (s *Store) fetch(ctx context.Context, name string, size int64) error {
	owner, digest := path.Split(name)
	if !transport.IsDigest(digest) {
		return fmt.Errorf("fetch file %.80q: not a SHA-256", digest)
	}
	nodes := slices.DeleteFunc(slices.Clone(s.cfg.Members()), func(n string) bool { return n == s.cfg.Node })
	if len(nodes) == 0 {
		return fmt.Errorf("file %s is not on this node, and there is no other", name)
	}
	if err := s.cfg.CheckSpace(size); err != nil {
		return fmt.Errorf("fetch file %s: %w", name, err)
	}
	owner = path.Clean(owner)
	for {
		err := s.create(owner, func(f io.Writer) (string, error) {
			return digest, s.cfg.Transport.Fetch(ctx, path.Join(s.cfg.Class, owner), digest, size, f, nodes...)
		})
		if !errors.Is(err, transport.ErrChecksumMismatch) || len(nodes) == 1 {
			return err
		}
		nodes = nodes[1:]
	}
}

// Missing returns the sorted names of the objects (Item.Object) whose blobs were missing at Run's
// last scan. Before the first scan, it returns all referenced objects.
func (s *Store) Missing() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	missing := s.missingBlobs
	if missing == nil {
		missing = s.cfg.Referenced()
	}
	var names []string
	for _, item := range missing {
		names = append(names, item.Object)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// verifyNextBlobDueForChecksum verifies one blob that is due for verification and calls MarkDamaged if the content
// does not match its SHA-256. It returns false if no blob was due.
func (s *Store) verifyNextBlobDueForChecksum(ctx context.Context, referenced map[string]Item) bool {
	for name, item := range referenced {
		file := filepath.Join(s.cfg.Dir, name)
		info, err := os.Stat(file)
		if err != nil || time.Since(info.ModTime()) < s.cfg.ScrubInterval {
			continue
		}
		now := time.Now()
		// Skip a blob whose verification time cannot be stored, or Run would verify it endlessly.
		if err := os.Chtimes(file, now, now); err != nil {
			s.cfg.Log.Error("failed to mark a blob as verified", zap.String("path", name), zap.Error(err))
			continue
		}
		got, err := digestOf(ctx, file)
		switch {
		case ctx.Err() != nil:
			_ = os.Chtimes(file, info.ModTime(), info.ModTime())
		case err != nil: // Keep the file: it may be the last replica.
			s.cfg.Log.Error("failed to read a blob", zap.String("object", item.Object), zap.String("path", name), zap.Error(err))
		case got != path.Base(name):
			s.cfg.Log.Error("blob is damaged; fetching it again",
				zap.String("object", item.Object), zap.String("path", name), zap.String("actual_sha256", got))
			s.MarkDamaged(name)
		}
		return true
	}
	return false
}

// digestOf returns the SHA-256 of a file in hex.
func digestOf(ctx context.Context, file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { f.Close() })() // Cancellation interrupts the read.
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}
