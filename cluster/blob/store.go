package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"go.uber.org/zap"
)

// Transport copies blobs between nodes. It is implemented by *transport.Transport.
type Transport interface {
	HandleFiles(class, dir string)
	Fetch(ctx context.Context, class, digest string, limit int64, w io.Writer, nodes ...string) error
}

// Item describes a blob that the cluster state references.
type Item struct {
	Size   int64  // size of the blob in bytes
	Object string // name of the object that uses the blob, as reported by Store.Missing
}

// Config configures a Store.
type Config struct {
	Class         string        // name under which the nodes serve this store's blobs to each other
	Node          string        // ID of this node
	Dir           string        // directory of the blobs; it must exist
	Mode          fs.FileMode   // permissions of the blob files
	ScrubInterval time.Duration // time between two verifications of the same blob
	Transport     Transport     // required by Register and Run
	Log           *zap.Logger   // nil disables logging

	// Retention is the minimum time between the last verification of an unreferenced blob and
	// its deletion. If it is zero, a blob is deleted as soon as the state stops referencing it.
	Retention time.Duration

	// Referenced returns the blobs that the current cluster state references, keyed by their
	// path below Dir. It is required.
	Referenced func() map[string]Item

	// IsCurrent reports whether this node's state is up to date with the cluster. Run deletes
	// orphaned blobs only while it is. It is required.
	IsCurrent func() bool

	// OwnerAllowed reports whether blobs that belong to owner, such as a tenant, may be stored on this node.
	// It is nil if the store's blobs have no owners.
	OwnerAllowed func(owner string) bool

	// Members returns the IDs of the cluster's nodes, with or without this node. It is required.
	Members func() []string

	// CheckSpace returns an error if the disk cannot take that many more bytes. It is required.
	CheckSpace func(bytes int64) error

	// KeepDamaged keeps a damaged blob under the suffix ".damaged" instead of deleting it. Open
	// returns the damaged file until a good replica has been fetched.
	KeepDamaged bool
}

const damagedSuffix = ".damaged"

// Store is a directory of blobs that is replicated to every node. The path of a blob is SHA256
// or OWNER/SHA256, in lowercase hex. A file gets its final name only when its content is
// complete, verified and synced. Its modification time is the time of its last verification.
// A Store is safe for concurrent use.
type Store struct {
	cfg Config

	dirMu     sync.RWMutex  // held for writing while files are committed, renamed or deleted
	repairNow chan struct{} // signaled by MarkDamaged to wake Run

	mu           sync.Mutex
	missingBlobs map[string]Item // referenced blobs that are not on this node; nil before Run's first scan
}

// Open returns the Store in cfg.Dir. It deletes incomplete files that a crash left behind.
func Open(cfg Config) *Store {
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	cfg.Log = cfg.Log.With(zap.String("class", cfg.Class))

	entries, err := filepath.Glob(filepath.Join(cfg.Dir, "*"))
	for _, dir := range append(entries, cfg.Dir) {
		// ENOTDIR means that the entry is a blob without an owner, not an owner's directory.
		if sweepErr := durable.Sweep(dir); !errors.Is(sweepErr, syscall.ENOTDIR) {
			err = errors.Join(err, sweepErr)
		}
	}
	if err != nil { // Incomplete files that remain only waste disk space.
		cfg.Log.Warn("failed to remove incomplete blobs", zap.Error(err))
	}
	return &Store{cfg: cfg, repairNow: make(chan struct{}, 1)}
}

// Register lets other nodes fetch this node's blobs.
func (s *Store) Register() { s.cfg.Transport.HandleFiles(s.cfg.Class, s.cfg.Dir) }

// ErrTooLarge is returned by Put if the content exceeds the size limit.
var ErrTooLarge = errors.New("file exceeds the size limit")

// Put stores body as a blob of owner, which is empty in a store without owners. The disk must
// have space for limit bytes. Put returns the SHA-256 in hex and the size. If body is longer
// than limit, the size exceeds limit and the error wraps ErrTooLarge. The blob is deleted again
// unless the cluster state references it within a day.
func (s *Store) Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error) {
	if err := s.cfg.CheckSpace(limit); err != nil {
		return "", 0, fmt.Errorf("store file: %w", err)
	}
	err = s.create(owner, func(f io.Writer) (string, error) {
		sum := sha256.New()
		size, err = io.Copy(io.MultiWriter(f, sum), io.LimitReader(body, limit+1))
		if err != nil {
			return "", err
		}
		if size > limit {
			return "", ErrTooLarge
		}
		digest = hex.EncodeToString(sum.Sum(nil))
		return digest, nil
	})
	return digest, size, err
}

// Open opens the blob at path, which is relative to the store's directory, for reading.
func (s *Store) Open(path string) (*os.File, error) {
	f, err := os.OpenInRoot(s.cfg.Dir, path)
	if errors.Is(err, fs.ErrNotExist) && s.cfg.KeepDamaged {
		return os.OpenInRoot(s.cfg.Dir, path+damagedSuffix)
	}
	return f, err
}

// Pin calls f and prevents the deletion of blobs until f returns. This lets f check that a blob
// exists and then propose a command that references it.
func (s *Store) Pin(f func() error) error {
	s.dirMu.RLock()
	defer s.dirMu.RUnlock()
	return f()
}

// DeleteOwner durably deletes all blobs of owner. They are not fetched or stored again unless
// Config.OwnerAllowed permits it.
func (s *Store) DeleteOwner(owner string) error {
	s.dirMu.Lock()
	defer s.dirMu.Unlock()
	if err := os.RemoveAll(filepath.Join(s.cfg.Dir, owner)); err != nil {
		return fmt.Errorf("delete %s of %s: %w", s.cfg.Class, owner, err)
	}
	return durable.SyncDir(s.cfg.Dir)
}

// MarkDamaged removes or renames the blob at path and makes Run fetch it again.
func (s *Store) MarkDamaged(path string) {
	s.dirMu.Lock()
	defer s.dirMu.Unlock()

	file := filepath.Join(s.cfg.Dir, path)
	var err error
	if s.cfg.KeepDamaged {
		err = os.Rename(file, file+damagedSuffix)
	} else {
		err = os.Remove(file)
	}
	// Logging is enough: the next periodic verification detects the damage again.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Log.Warn("failed to remove a damaged blob", zap.Error(err))
	}

	select {
	case s.repairNow <- struct{}{}:
	default:
	}
}

// create atomically adds a blob of owner. fill writes the content and returns its digest.
func (s *Store) create(owner string, fill func(io.Writer) (string, error)) error {
	dir := filepath.Join(s.cfg.Dir, owner)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("store file: %w", err)
	}
	f, err := durable.New(filepath.Join(dir, "unfinished"))
	if err != nil {
		return fmt.Errorf("store file: %w", err)
	}
	defer f.Discard()

	digest, err := fill(&syncingWriter{file: f})
	if err == nil {
		// Sync before taking the lock, because it can be slow.
		err = errors.Join(f.Chmod(s.cfg.Mode), f.Sync())
	}
	if err != nil {
		return fmt.Errorf("store file: %w", err)
	}

	s.dirMu.Lock()
	defer s.dirMu.Unlock()
	if s.cfg.OwnerAllowed != nil && !s.cfg.OwnerAllowed(owner) {
		return fmt.Errorf("store file: owner %s may not store files on this node", owner)
	}
	if err := f.CommitAs(filepath.Join(dir, digest)); err != nil {
		return fmt.Errorf("store file: %w", err)
	}
	return nil
}

// bytesPerSync is the number of bytes of a blob that are written between two syncs. It keeps
// journal syncs on the same disk from waiting behind gigabytes of dirty pages.
const bytesPerSync = 64 << 20

// syncingWriter writes to a file and syncs it after every bytesPerSync bytes.
type syncingWriter struct {
	file          *durable.File
	unsyncedBytes int // bytes written since the last sync
}

// Write implements io.Writer.
func (w *syncingWriter) Write(p []byte) (int, error) {
	n, err := w.file.Write(p)
	w.unsyncedBytes += n
	if err == nil && w.unsyncedBytes >= bytesPerSync {
		w.unsyncedBytes = 0
		err = w.file.Sync()
	}
	return n, err
}
