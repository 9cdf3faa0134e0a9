package requestlog

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// Badger's tuning parameters.
const (
	memtableBytes = 4 << 20
	numMemtables  = 2
	vlogBytes     = 16 << 20 // Badger allocates a value log, although no value is large enough to use it
	cacheBytes    = 2 << 20  // must not be 0, which makes Badger panic if encryption is on
	maxValueSize  = 64 << 10 // larger values would go to the value log

	maxLevel0Tables   = 4  // number of level 0 tables at which compactLevel0 compacts them
	stallLevel0Tables = 64 // level 0 tables at which Badger blocks writes; compactLevel0 acts long before
)

// store is an open Badger database with the layout described in layout.go.
type store struct {
	db                        *badger.DB
	log                       *zap.Logger
	aead                      cipher.AEAD
	state                     indexState                 // owned by the single writer; see publish
	publishedState            atomic.Pointer[indexState] // copy of state for readers
	bytesSinceCompactionCheck int64                      // bytes written since compactLevel0 last checked level 0
	// Entries with journal sequence numbers below this have been deleted.
	prunedBeforeSeq uint64

	// Logged prompts and responses whose receipt has not been indexed yet; only the writer uses the map.
	textsAwaitingReceipt map[bulkhead.RequestID][]byte
}

// openStore opens or creates the database. It converts a panic in badger.Open to an error. A panic in
// one of Badger's own goroutines cannot be caught, so the caller must not pass it damaged files.
func openStore(cfg *Config) (s *store, err error) {
	defer func() {
		if r := recover(); r != nil {
			s, err = nil, fmt.Errorf("%w: badger panicked: %v", errDamaged, r)
		}
	}()
	unix.Umask(0o077)
	if err := checkUmask(cfg.Dir); err != nil {
		return nil, err
	}
	key, err := hkdf.Key(sha256.New, cfg.DataKey, nil, "bulkhead requestlog v1 badger\x00"+string(cfg.Tenant), 32)
	if err != nil {
		return nil, fmt.Errorf("derive key: %w", err)
	}

	db, err := badger.Open(badger.DefaultOptions(cfg.Dir).
		WithEncryptionKey(key).
		WithLogger(badgerLog{cfg.Log}).
		WithBypassLockGuard(true). // the lock needs an absolute path that the worker may not be able to reach
		WithMetricsEnabled(false).
		WithSyncWrites(false). // the index can be rebuilt from the journal
		WithDetectConflicts(false).
		WithNumVersionsToKeep(1).
		WithNumCompactors(0). // their tickers would keep an idle worker busy; see pruneAndCompact
		WithNumLevelZeroTables(maxLevel0Tables).
		WithNumLevelZeroTablesStall(stallLevel0Tables).
		WithMemTableSize(memtableBytes).
		WithNumMemtables(numMemtables).
		WithBaseTableSize(memtableBytes).
		WithBlockSize(16 << 10).
		WithBloomFalsePositive(0). // queries mostly iterate instead of looking up keys
		WithCompression(options.None).
		WithBlockCacheSize(cacheBytes).
		WithIndexCacheSize(cacheBytes).
		WithValueLogFileSize(vlogBytes).
		WithValueThreshold(maxValueSize).
		WithChecksumVerificationMode(options.OnBlockRead))
	if err != nil {
		return nil, fmt.Errorf("open badger: %w", err)
	}
	s = &store{
		db: db, log: cfg.Log, textsAwaitingReceipt: map[bulkhead.RequestID][]byte{},
		bytesSinceCompactionCheck: memtableBytes, // check level 0 soon, because each Close may have added a table
	}
	if err := s.load(cfg.DataKey, cfg.Tenant); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// load reads or initializes the state entry and derives the cipher for values.
func (s *store) load(dataKey []byte, tenant bulkhead.TenantID) error {
	err := s.db.View(func(txn *badger.Txn) error {
		item, err := txn.Get([]byte{stateKey})
		if err != nil {
			return err
		}
		return item.Value(s.state.decode)
	})
	if errors.Is(err, badger.ErrKeyNotFound) {
		rand.Read(s.state.salt[:])
		err = s.db.Update(func(txn *badger.Txn) error { return txn.Set([]byte{stateKey}, s.state.encode()) })
	}
	if err != nil {
		return fmt.Errorf("read request log state: %w", err)
	}
	s.publishState(s.state)

	key, err := hkdf.Key(sha256.New, dataKey, s.state.salt[:], "bulkhead requestlog v1 value\x00"+string(tenant), 32)
	if err != nil {
		return fmt.Errorf("derive value key: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return fmt.Errorf("value cipher: %w", err)
	}
	s.aead, err = cipher.NewGCM(block)
	return err
}

func (s *store) appliedSeq() uint64 { return s.publishedState.Load().lastIndexedSeq }

// publishState makes next the current state, for the writer and for readers.
func (s *store) publishState(next indexState) {
	s.state = next
	s.publishedState.Store(&next)
}

// close flushes and closes Badger.
func (s *store) close() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("badger panicked: %v", r)
		}
	}()
	return s.db.Close()
}

// badgerLog forwards Badger's log messages at a lower level, because they are only details for operators.
type badgerLog struct{ log *zap.Logger }

func (b badgerLog) Errorf(f string, a ...any) {
	b.log.Warn("badger", zap.String("detail", fmt.Sprintf(f, a...)))
}
func (b badgerLog) Warningf(f string, a ...any) {
	b.log.Debug("badger", zap.String("detail", fmt.Sprintf(f, a...)))
}
func (b badgerLog) Infof(string, ...any)  {}
func (b badgerLog) Debugf(string, ...any) {}
