package requestlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/dgraph-io/badger/v4"
	"go.uber.org/zap"
)

// Errors that callers can test for with errors.Is.
var (
	// ErrLowSpace means that the disk has too little free space to use the database safely.
	ErrLowSpace = errors.New("not enough disk space for the request log")
	// ErrClosed means that Close was called.
	ErrClosed = errors.New("request log is closed")

	errDamaged = errors.New("request log is damaged")
)

// Source is the journal that a request log indexes.
type Source interface {
	// Cursor returns a cursor that reads durable records, starting at from or at the oldest record.
	Cursor(from uint64) *journal.Cursor
	// Head returns the newest durable record.
	Head() (seq uint64, hash [32]byte)
	// Oldest returns the first record that retention has kept.
	Oldest() uint64
}

// Config configures a request log.
type Config struct {
	Dir     string            // required; created with mode 0700, and deleted and recreated after damage
	Tenant  bulkhead.TenantID // required; an input of every key derivation
	DataKey []byte            // required, 32 bytes; copied
	Source  Source            // required; must outlive the Log
	MinFree int64             // disk space to leave free beyond Badger's needs; default 256 MiB, negative for none
	Delay   time.Duration     // how long Run collects records before it writes them; default 1 s
	Log     *zap.Logger       // nil disables logging
}

const (
	defaultMinFree    = 256 << 20
	defaultIndexDelay = time.Second // collects more receipts per transaction; queries do not wait for it
)

// Log is an open request log. It is safe for concurrent use.
type Log struct {
	cfg        Config
	log        *zap.Logger
	newRecords chan struct{} // signals Run that the journal has new records; capacity 1

	mu         sync.RWMutex // read-locked while store is used, write-locked while it is replaced
	store      *store       // nil after Close
	indexingMu sync.Mutex   // allows one writer at a time; must be acquired before mu
	cursor     *journal.Cursor

	stateAfterLastIndexing atomic.Pointer[indexState] // state after the last catch-up; nil before the first
}

// Open opens the request log in cfg.Dir, or creates an empty one if the existing files cannot be
// trusted. It does not catch up with the journal; Run, CatchUp and Query do.
func Open(cfg Config) (*Log, error) {
	if cfg.MinFree == 0 {
		cfg.MinFree = defaultMinFree
	}
	if cfg.Delay == 0 {
		cfg.Delay = defaultIndexDelay
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	cfg.DataKey = append([]byte(nil), cfg.DataKey...)
	if len(cfg.DataKey) != 32 {
		return nil, fmt.Errorf("open request log: data key of %d bytes, want 32", len(cfg.DataKey))
	}

	l := &Log{cfg: cfg, log: cfg.Log, newRecords: make(chan struct{}, 1)}
	s, err := l.openOrRecreate()
	if err != nil {
		return nil, fmt.Errorf("open request log: %w", err)
	}
	l.store = s
	return l, nil
}

// openOrRecreate opens the database that a clean Close left behind, or else an empty one.
func (l *Log) openOrRecreate() (*store, error) {
	if err := checkSpace(l.cfg.Dir, l.cfg.MinFree); err != nil {
		return nil, err
	}
	s, err := l.openExisting()
	if err != nil {
		l.log.Info("creating a new request log", zap.NamedError("reason", err))
		return l.openEmpty()
	}
	return s, nil
}

// openExisting opens the existing database if its files match the checksums saved by Close, and it has not indexed
// records that the journal lacks.
func (l *Log) openExisting() (*store, error) {
	if err := verifyAndDeleteManifest(l.cfg.Dir, l.cfg.DataKey); err != nil {
		return nil, err
	}
	s, err := openStore(&l.cfg)
	if err != nil {
		return nil, err
	}
	if head, _ := l.cfg.Source.Head(); s.state.lastIndexedSeq > head {
		return nil, errors.Join(fmt.Errorf("%w: it is ahead of the journal", errDamaged), s.close())
	}
	return s, nil
}

func (l *Log) openEmpty() (*store, error) {
	if err := recreateDir(l.cfg.Dir); err != nil {
		return nil, err
	}
	return openStore(&l.cfg)
}

// ContentSize returns the total size of the logged prompts and responses up to the journal record seq,
// which is the last one that has been indexed. It never blocks.
func (l *Log) ContentSize() (size int64, seq uint64) {
	if s := l.stateAfterLastIndexing.Load(); s != nil {
		return int64(s.loggedTextBytes), s.lastIndexedSeq
	}
	return 0, 0
}

// Notify tells Run that the journal has new records. It never blocks.
func (l *Log) Notify() {
	select {
	case l.newRecords <- struct{}{}:
	default:
	}
}

// Run indexes new journal records after each Notify, until ctx ends. It logs errors of the index and
// recovers from them by rebuilding it. It returns an error if the journal is damaged or l is closed.
func (l *Log) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C: // fires at the start, and Config.Delay after a Notify
		}
		err := l.CatchUp(ctx)
		switch {
		case errors.Is(err, journal.ErrDamaged), errors.Is(err, ErrClosed):
			return err
		case err != nil && ctx.Err() == nil:
			l.log.Warn("request log could not catch up with the journal", zap.Error(err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.newRecords:
			timer.Reset(l.cfg.Delay)
		}
	}
}

// CatchUp indexes all durable records of the journal. If the database fails, CatchUp rebuilds it once.
func (l *Log) CatchUp(ctx context.Context) error {
	l.indexingMu.Lock()
	defer l.indexingMu.Unlock()
	err := l.catchUpOnce(ctx)
	if err == nil || ctx.Err() != nil || !isFixedByRebuild(err) {
		return err
	}
	l.log.Warn("rebuilding the request log", zap.Error(err))
	if err := l.replaceStore(); err != nil {
		return err
	}
	return l.catchUpOnce(ctx)
}

// Rebuild deletes the index and recreates it from the journal.
func (l *Log) Rebuild(ctx context.Context) error {
	l.indexingMu.Lock()
	defer l.indexingMu.Unlock()
	if err := l.replaceStore(); err != nil {
		return err
	}
	return l.catchUpOnce(ctx)
}

// isFixedByRebuild reports whether err can be fixed by rebuilding the index.
func isFixedByRebuild(err error) bool {
	return !errors.Is(err, journal.ErrDamaged) && !errors.Is(err, ErrClosed) && !errors.Is(err, ErrLowSpace)
}

// replaceStore replaces the database by an empty one.
func (l *Log) replaceStore() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.store == nil {
		return ErrClosed
	}
	l.closeCursor()
	if err := l.store.close(); err != nil {
		l.log.Warn("close damaged request log", zap.Error(err))
	}
	if err := checkSpace(l.cfg.Dir, l.cfg.MinFree); err != nil {
		return err
	}
	s, err := l.openEmpty()
	if err != nil {
		return fmt.Errorf("rebuild request log: %w", err)
	}
	l.store = s
	return nil
}

func (l *Log) closeCursor() {
	if l.cursor != nil {
		if err := l.cursor.Close(); err != nil {
			l.log.Warn("close journal cursor", zap.Error(err))
		}
		l.cursor = nil
	}
}

// catchUpOnce indexes the new records. The caller must hold l.catchUpMu.
func (l *Log) catchUpOnce(ctx context.Context) (err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.store == nil {
		return ErrClosed
	}
	defer func() { l.stateAfterLastIndexing.Store(l.store.publishedState.Load()) }()

	head, _ := l.cfg.Source.Head()
	if l.store.appliedSeq() >= head {
		return nil
	}
	if err := checkSpace(l.cfg.Dir, l.cfg.MinFree); err != nil {
		return err
	}
	if l.cursor == nil {
		l.cursor = l.cfg.Source.Cursor(l.store.appliedSeq() + 1)
	}

	b := l.store.newBatch()
	defer func() {
		if err != nil {
			b.discard()
			l.closeCursor() // the next attempt starts after the last committed record
		}
	}()
	var seen uint64
	err = l.cursor.Read(func(r journal.Record) error {
		seen = r.Seq
		if !r.Kind.IsReceipt() {
			return b.addLoggedTextOrScore(r.Seq, ParseNote(r))
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		return b.addReceipt(r.Seq, r.Data, r.Details)
	})
	if err != nil {
		return fmt.Errorf("follow the journal: %w", err)
	}

	if err := b.commit(max(seen, l.store.appliedSeq())); err != nil {
		return fmt.Errorf("write request log: %w", err)
	}
	return l.store.pruneAndCompact(l.cfg.Source.Oldest())
}

// Close closes the database and writes the manifest of its files, so that the next Open can trust them.
func (l *Log) Close() error {
	l.indexingMu.Lock()
	defer l.indexingMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.store == nil {
		return nil
	}
	l.closeCursor()
	s := l.store
	l.store = nil
	if err := s.close(); err != nil {
		return fmt.Errorf("close request log: %w", err)
	}
	if err := writeManifest(l.cfg.Dir, l.cfg.DataKey); err != nil {
		return fmt.Errorf("write request log manifest: %w", err)
	}
	return nil
}

var _ Source = (*journal.Journal)(nil)

var _ badger.Logger = badgerLog{}
