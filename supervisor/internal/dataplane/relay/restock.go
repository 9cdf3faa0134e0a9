package relay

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
	refetchAfter = 5 * time.Second // after a fetch by Run that failed
	lookEvery    = time.Hour       // for files that are lost, damaged, or named by nothing
	unnamedFor   = 24 * time.Hour  // an uploaded file may wait so long for its object
)

// Run follows the state until ctx ends: it fetches the files that the state names and this node
// lacks, and deletes those that it names no longer. changed receives whenever the state changes.
// Files that were not verified for long are read, one at a time, and replaced if damaged.
func (s *Stock) Run(ctx context.Context, changed <-chan struct{}) {
	hourly := time.NewTicker(lookEvery)
	defer hourly.Stop()
	var named map[string]Item
	var retry <-chan time.Time
	for look, all := true, false; ctx.Err() == nil; {
		wanted := s.drop(named, all)
		all = false
		if look || !maps.Equal(wanted, named) {
			s.fetchAll(ctx, wanted)
		}
		named = wanted
		if look = look && s.verifyOne(ctx, wanted); look {
			continue
		}
		if retry == nil && s.cfg.Transport != nil && len(s.Missing()) > 0 {
			retry = time.After(refetchAfter)
		}
		select {
		case <-changed:
		case <-s.rejected:
			look = true
		case <-retry:
			look, retry = true, nil
		case <-hourly.C: // not at the start, when the state may be an old one
			look, all = true, s.cfg.IsCurrent()
		case <-ctx.Done():
		}
	}
}

// drop deletes the files among named that the state names no longer, and with all set those,
// too, that it has not named for long. It returns what the state names now.
func (s *Stock) drop(named map[string]Item, all bool) map[string]Item {
	s.names.Lock()
	defer s.names.Unlock()
	wanted := s.cfg.Referenced()
	var gone []string
	if s.cfg.Retention == 0 {
		gone = slices.Collect(maps.Keys(named))
	}
	if all {
		_ = fs.WalkDir(os.DirFS(s.cfg.Dir), ".", func(p string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !transport.IsDigest(path.Base(p)) {
				return nil
			}
			if info, err := d.Info(); err == nil && time.Since(info.ModTime()) > max(unnamedFor, s.cfg.Retention) {
				gone = append(gone, p)
			}
			return nil
		})
	}
	for _, p := range gone {
		if _, ok := wanted[p]; !ok {
			os.Remove(filepath.Join(s.cfg.Dir, p)) // a failure costs disk space only
		}
	}
	return wanted
}

// fetchAll fetches the wanted files that this node lacks.
func (s *Stock) fetchAll(ctx context.Context, wanted map[string]Item) {
	lacking := maps.Clone(wanted)
	maps.DeleteFunc(lacking, func(p string, _ Item) bool {
		_, err := os.Stat(filepath.Join(s.cfg.Dir, p))
		return err == nil
	})
	s.mu.Lock()
	s.lacking = lacking
	s.mu.Unlock()
	for _, p := range slices.Sorted(maps.Keys(lacking)) {
		item, still := s.cfg.Referenced()[p] // the last one may have taken an hour
		if ctx.Err() != nil {
			return
		}
		if still {
			if err := s.fetch(ctx, p, item.Size); err != nil {
				s.cfg.Log.Warn("a file is missing", zap.String("of", item.Object), zap.Error(err))
				continue
			}
			s.cfg.Log.Info("fetched a file", zap.String("of", item.Object), zap.String("path", p), zap.Int64("bytes", item.Size))
		}
		s.mu.Lock()
		delete(lacking, p)
		s.mu.Unlock()
	}
}

// fetch downloads a file of size bytes from another node.
func (s *Stock) fetch(ctx context.Context, name string, size int64) error {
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
		err := s.store(owner, func(f io.Writer) (string, error) {
			return digest, s.cfg.Transport.Fetch(ctx, path.Join(s.cfg.Class, owner), digest, size, f, nodes...)
		})
		if !errors.Is(err, transport.ErrChecksumMismatch) || len(nodes) == 1 {
			return err
		}
		nodes = nodes[1:]
	}
}

// Missing returns what this node lacked files for at Run's last look, sorted, by the names that
// NodeStatus.Missing uses. Before the first look it returns everything that the state names.
func (s *Stock) Missing() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	lacking := s.lacking
	if lacking == nil {
		lacking = s.cfg.Referenced()
	}
	var names []string
	for _, item := range lacking {
		names = append(names, item.Object)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// verifyOne reads one of the files that were not verified for long, and rejects it if its
// content does not match its SHA-256. It returns false if there was none.
func (s *Stock) verifyOne(ctx context.Context, wanted map[string]Item) bool {
	for name, item := range wanted {
		file := filepath.Join(s.cfg.Dir, name)
		info, err := os.Stat(file)
		if err != nil || time.Since(info.ModTime()) < s.cfg.ScrubInterval {
			continue
		}
		now := time.Now()
		if err := os.Chtimes(file, now, now); err != nil { // otherwise it would be the next one again
			s.cfg.Log.Error("a file cannot be marked as verified", zap.String("path", name), zap.Error(err))
			continue
		}
		got, err := digestOf(ctx, file)
		switch {
		case ctx.Err() != nil:
			_ = os.Chtimes(file, info.ModTime(), info.ModTime())
		case err != nil: // it may be the last copy
			s.cfg.Log.Error("a file cannot be read", zap.String("of", item.Object), zap.String("path", name), zap.Error(err))
		case got != path.Base(name):
			s.cfg.Log.Error("a file is damaged and fetched again", zap.String("of", item.Object), zap.String("path", name), zap.String("is", got))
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
	defer context.AfterFunc(ctx, func() { f.Close() })() // ends the reading
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}
