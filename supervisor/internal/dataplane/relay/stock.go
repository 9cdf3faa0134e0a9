package relay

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

// Transport copies files, which are named by their SHA-256, between nodes; see
// cluster/transport.
type Transport interface {
	HandleFiles(class, dir string)
	Fetch(ctx context.Context, class, digest string, limit int64, w io.Writer, nodes ...string) error
}

// Item is a file that every node must have.
type Item struct {
	Size   int64  // in bytes
	Object string // what needs it, by the name that NodeStatus.Missing uses
}

// StockConfig configures a Stock.
type StockConfig struct {
	Class         string                  // name under which nodes serve the files to each other
	Node          string                  // this one
	Dir           string                  // existing folder
	Mode          fs.FileMode             // of the files
	ScrubInterval time.Duration           // a file is verified again so long after the last time
	Retention     time.Duration           // how long a file stays that the state names no longer
	Referenced    func() map[string]Item  // required: what the current state names, by path below Dir
	IsCurrent     func() bool             // required: whether this node follows its cluster, so that its state is not an old one
	OwnerAllowed  func(owner string) bool // whether an owner's files may be here; nil = there are no owners
	Transport     Transport               // required in a cluster
	Members       func() []string         // required: the nodes of the cluster, this one may be among them
	CheckSpace    func(bytes int64) error // required: returns an error if the disk is too full for so many bytes more
	Log           *zap.Logger             // nil = none

	KeepDamaged bool // a damaged file stays, with the suffix .damaged, and is opened until there is a good one
}

const damaged = ".damaged"

// Stock is a folder of files that every node of the cluster has. Their paths are SHA256, or
// OWNER/SHA256, in lower-case hex. A file gets its name when its content is complete, verified
// and on the disk; its modification time is that of its last verification. Methods may be
// called concurrently.
type Stock struct {
	cfg StockConfig

	names    sync.RWMutex  // held for writing while files get or lose their names
	rejected chan struct{} // has a value after Reject

	mu      sync.Mutex
	lacking map[string]Item // what the state names and this node has not; nil: Run has not looked yet
}

// OpenStock returns a Stock. It first deletes incomplete files that a crash has left.
func OpenStock(cfg StockConfig) *Stock {
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	cfg.Log = cfg.Log.With(zap.String("class", cfg.Class))
	owners, err := filepath.Glob(filepath.Join(cfg.Dir, "*"))
	for _, dir := range append(owners, cfg.Dir) {
		if e := durable.Sweep(dir); !errors.Is(e, syscall.ENOTDIR) { // else it is a file without an owner
			err = errors.Join(err, e)
		}
	}
	if err != nil { // costs disk space only
		cfg.Log.Warn("remove unfinished files", zap.Error(err))
	}
	return &Stock{cfg: cfg, rejected: make(chan struct{}, 1)}
}

// Register makes this node's files available to others.
func (s *Stock) Register() { s.cfg.Transport.HandleFiles(s.cfg.Class, s.cfg.Dir) }

// ErrTooLarge means that a body has more bytes than it may have.
var ErrTooLarge = errors.New("the file is longer than it may be")

// Put stores the content of body, at most limit bytes, as a file of owner, which is empty where
// there are no owners. The disk must have room for limit bytes. It returns the SHA-256 in hex and
// the size, which is more than limit if body has more. A file that the state does not name within
// a day is deleted.
func (s *Stock) Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error) {
	if err := s.cfg.CheckSpace(limit); err != nil {
		return "", 0, fmt.Errorf("store file: %w", err)
	}
	err = s.store(owner, func(f io.Writer) (string, error) {
		sum := sha256.New()
		if size, err = io.Copy(io.MultiWriter(f, sum), io.LimitReader(body, limit+1)); err != nil {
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

// Open opens a file for reading.
func (s *Stock) Open(path string) (*os.File, error) {
	f, err := os.OpenInRoot(s.cfg.Dir, path)
	if errors.Is(err, fs.ErrNotExist) && s.cfg.KeepDamaged {
		return os.OpenInRoot(s.cfg.Dir, path+damaged)
	}
	return f, err
}

// Pin calls f, and deletes no files until it returns. So what f finds is there when a command
// that f proposes names it.
func (s *Stock) Pin(f func() error) error {
	s.names.RLock()
	defer s.names.RUnlock()
	return f()
}

// DeleteOwner deletes all files of an owner, durably. None comes back unless Owned allows it.
func (s *Stock) DeleteOwner(owner string) error {
	s.names.Lock()
	defer s.names.Unlock()
	if err := os.RemoveAll(filepath.Join(s.cfg.Dir, owner)); err != nil {
		return fmt.Errorf("delete %s of %s: %w", s.cfg.Class, owner, err)
	}
	return durable.SyncDir(s.cfg.Dir)
}

// MarkDamaged takes a damaged file out of use and has Run fetch it again.
func (s *Stock) MarkDamaged(path string) {
	s.names.Lock()
	defer s.names.Unlock()
	file := filepath.Join(s.cfg.Dir, path)
	var err error
	if s.cfg.KeepDamaged {
		err = os.Rename(file, file+damaged)
	} else {
		err = os.Remove(file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // it shows at the next verification
		s.cfg.Log.Warn("take a damaged file out of use", zap.Error(err))
	}
	select {
	case s.rejected <- struct{}{}:
	default:
	}
}

// store makes a file of an owner. fill writes the content and returns the name.
func (s *Stock) store(owner string, fill func(io.Writer) (string, error)) error {
	dir := filepath.Join(s.cfg.Dir, owner)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("store file: %w", err)
	}
	f, err := durable.New(filepath.Join(dir, "unfinished"))
	if err != nil {
		return fmt.Errorf("store file: %w", err)
	}
	defer f.Discard()
	name, err := fill(&steady{file: f})
	if err == nil {
		err = errors.Join(f.Chmod(s.cfg.Mode), f.Sync()) // before the lock, for it may take long
	}
	if err != nil {
		return fmt.Errorf("store file: %w", err)
	}
	s.names.Lock()
	defer s.names.Unlock()
	if s.cfg.OwnerAllowed != nil && !s.cfg.OwnerAllowed(owner) {
		return fmt.Errorf("store file: %s may have none here", owner)
	}
	if err := f.CommitAs(filepath.Join(dir, name)); err != nil {
		return fmt.Errorf("store file: %w", err)
	}
	return nil
}

// syncEvery is how many bytes of a file are written between two syncs, so that the syncs of
// journals do not wait for gigabytes.
const syncEvery = 64 << 20

// steady syncs a file while it is written.
type steady struct {
	file   *durable.File
	behind int // bytes since the last sync
}

// Write implements io.Writer.
func (s *steady) Write(p []byte) (int, error) {
	n, err := s.file.Write(p)
	if s.behind += n; err == nil && s.behind >= syncEvery {
		s.behind, err = 0, s.file.Sync()
	}
	return n, err
}
