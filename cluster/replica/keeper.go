package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// StoreConfig configures a Keeper.
type StoreConfig struct {
	Node string // required: this node's id
	// Dir returns the folder of a tenant's journal; required. The last two folders of
	// the path may belong to the tenant's worker; missing folders are created.
	Dir func(bulkhead.TenantID) string
	// MetaDir holds the identity of the disk and the promises; required. No worker may
	// be able to write there. It must be on the same disk as the journals, so that both
	// are lost together.
	MetaDir string
	// Open opens a stream to the replica service of another node; required. ctx limits
	// only the opening.
	Open func(ctx context.Context, node string) (net.Conn, error)
	// Fence ends this node's worker of the tenant if its epoch is older than epoch, and
	// returns nil when no such worker runs. It may wait for Own to return, but for no
	// other method of the keeper. It returns true if it has deleted the journal's folder,
	// which was that of a log that the tenant has given up. nil = this node never runs workers.
	Fence func(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) (deleted bool, err error)

	RateLimit RateLimit // limit for each tenant's copy
	MaxBytes  int64     // bytes that one tenant's copy may take, whatever its worker says; 0 = no limit
	MinFree   int64     // bytes that must stay free on the disk when a segment is created; 0 = 256 MiB, < 0 = no limit
	FS        FS        // nil = the disk of the operating system
	Log       *zap.Logger
}

const defaultMinFree = 256 << 20

// Store keeps a node's copies of all tenants' journals. Its methods are safe
// for concurrent use.
type Store struct {
	cfg      StoreConfig
	fs       FS
	meta     Dir
	receiver string
	log      *zap.Logger
	// prefer reports whether a take-over prefers copy a to copy b; the simulator
	// replaces it by a wrong one.
	prefer func(a, b Position) bool

	mu     sync.Mutex
	books  map[bulkhead.TenantID]*book
	conns  map[net.Conn]context.CancelFunc
	closed bool
	tasks  sync.WaitGroup
}

// OpenStore opens the keeper of this node. It reads the identity of the disk, or
// creates one for a new disk. Only one process at a time can open a MetaDir.
func OpenStore(cfg StoreConfig) (*Store, error) {
	if cfg.FS == nil {
		cfg.FS = Disk()
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	if cfg.MinFree == 0 {
		cfg.MinFree = defaultMinFree
	}
	meta, err := cfg.FS.OpenDir(cfg.MetaDir, true)
	if err != nil {
		return nil, fmt.Errorf("open keeper's folder: %w", err)
	}
	err = meta.Lock()
	receiver := ""
	if err == nil {
		receiver, err = loadReceiver(meta, rand.Reader)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open keeper's folder: %w", err), meta.Close())
	}
	return &Store{cfg: cfg, fs: cfg.FS, meta: meta, receiver: receiver, log: cfg.Log, prefer: better,
		books: map[bulkhead.TenantID]*book{}, conns: map[net.Conn]context.CancelFunc{}}, nil
}

// DiskID returns the identity of this node's disk. It is random, created at the
// disk's first use, and lost with the disk's contents.
func (k *Store) DiskID() string { return k.receiver }

// Close ends all streams, waits for their handlers and closes the files. All calls of
// Own and FailoverRequest must have returned before.
func (k *Store) Close() error {
	k.mu.Lock()
	if k.closed {
		k.mu.Unlock()
		k.tasks.Wait()
		return nil
	}
	k.closed = true
	for c, cancel := range k.conns {
		c.Close()
		cancel() // a stream may wait for something that does not come any more
	}
	k.mu.Unlock()
	k.tasks.Wait()
	var errs []error
	for _, b := range k.books {
		b.mu.Lock()
		errs = append(errs, b.shut())
		b.mu.Unlock()
	}
	return errors.Join(append(errs, k.meta.Close())...)
}

// enter registers a stream, so that Close ends it and waits for leave.
func (k *Store) enter(conn net.Conn, cancel context.CancelFunc) (leave func(), err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return nil, ErrClosed
	}
	k.conns[conn] = cancel
	k.tasks.Add(1)
	return func() {
		conn.Close()
		k.mu.Lock()
		delete(k.conns, conn)
		k.mu.Unlock()
		k.tasks.Done()
	}, nil
}

// book returns the state of a tenant, and creates it at the first call.
func (k *Store) book(tenant bulkhead.TenantID) (*book, error) {
	if !bulkhead.ValidName(string(tenant)) {
		return nil, fmt.Errorf("%w: tenant %q", ErrProtocol, tenant)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return nil, ErrClosed
	}
	b := k.books[tenant]
	if b == nil {
		b = &book{k: k, tenant: tenant, bucket: newBucket(k.cfg.RateLimit), streams: map[net.Conn]struct{}{}}
		k.books[tenant] = b
	}
	return b, nil
}

// LocalStatus is the state of this node's copy of one tenant's journal.
type LocalStatus struct {
	Tenant     bulkhead.TenantID
	Promised   bulkhead.Epoch
	Owned      bulkhead.Epoch // epoch of this node's worker that writes the journal; 0 = none
	Incomplete bool           // does not count until it is repaired
	Loaded     bool           // Epoch and Seq are set, because the copy is in use
	Epoch      bulkhead.Epoch // of the last group
	Seq        uint64         // last record
	Err        error          // latest problem: ErrPoisoned, ErrLowSpace or ErrDamaged; nil = none
}

// LocalStatuses returns the state of all copies used since the start, sorted by tenant. It
// skips a copy that is busy with its disk, so it never waits for one.
func (k *Store) LocalStatuses() []LocalStatus {
	k.mu.Lock()
	books := make([]*book, 0, len(k.books))
	for _, b := range k.books {
		books = append(books, b)
	}
	k.mu.Unlock()
	var all []LocalStatus
	for _, b := range books {
		if b.mu.TryLock() {
			all = append(all, b.copyStatus())
			b.mu.Unlock()
		}
	}
	slices.SortFunc(all, func(a, b LocalStatus) int { return strings.Compare(string(a.Tenant), string(b.Tenant)) })
	return all
}

func (b *book) copyStatus() LocalStatus {
	s := LocalStatus{Tenant: b.tenant, Promised: b.promise.epoch, Owned: b.owned, Incomplete: b.promise.incomplete, Err: b.trouble}
	b.ownMu.Lock()
	o := b.own
	b.ownMu.Unlock()
	switch {
	case o != nil:
		o.mu.Lock()
		s.Loaded, s.Epoch, s.Seq = true, o.cfg.Epoch, o.head.Seq
		o.mu.Unlock()
	case b.j != nil:
		s.Loaded, s.Epoch, s.Seq = true, b.j.epoch, b.j.head.Seq
	}
	return s
}
