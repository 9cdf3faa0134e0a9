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

// StoreConfig configures a Store.
type StoreConfig struct {
	Node string // ID of this node; required
	// Dir returns the directory of a tenant's journal. It is required. The last two directories
	// of the path may belong to the tenant's worker. Missing directories are created.
	Dir func(bulkhead.TenantID) string
	// MetaDir holds the disk ID and, for each tenant, the oldest epoch that its replica still accepts. It is
	// required, and no worker may be able to write to it. It must be on the same disk as the journals, so
	// that both are lost together.
	MetaDir string
	// Open opens a stream to the replica service of another node; required. ctx limits
	// only the opening.
	Open func(ctx context.Context, node string) (net.Conn, error)
	// Fence stops this node's worker of the tenant if its epoch is older than epoch, and returns
	// when no such worker is running. It may wait for Replicate to return, but not for any other
	// method of the store. deleted is true if Fence removed the journal's directory because the
	// tenant has abandoned that journal. Fence is nil if this node never runs workers.
	Fence func(ctx context.Context, tenant bulkhead.TenantID, epoch bulkhead.Epoch) (deleted bool, err error)

	RateLimit RateLimit // write rate limit of each tenant's replica
	MaxBytes  int64     // maximum size of one tenant's replica, enforced independently of its worker; 0 is unlimited
	MinFree   int64     // bytes that must stay free when a segment is created; 0 means 256 MiB, negative disables the check
	FS        FS        // nil selects the operating system's file system
	Log       *zap.Logger
}

const defaultMinFreeBytes = 256 << 20

// Store manages a node's replicas of all tenants' journals. It is safe for concurrent use.
type Store struct {
	cfg         StoreConfig
	fs          FS
	metadataDir Dir
	diskID      string
	log         *zap.Logger
	// prefersReplica reports whether a failover prefers replica a to replica b. The simulation test
	// replaces it with a wrong rule, to check that it detects the resulting data loss.
	prefersReplica func(a, b Position) bool

	mu       sync.Mutex
	replicas map[bulkhead.TenantID]*tenantReplica
	conns    map[net.Conn]context.CancelFunc // incoming streams, which Close ends
	closed   bool
	tasks    sync.WaitGroup
}

// OpenStore opens this node's replica store. It reads the disk ID, or creates one for a new disk.
// Only one process at a time can open a MetaDir.
func OpenStore(cfg StoreConfig) (*Store, error) {
	if cfg.FS == nil {
		cfg.FS = Disk()
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	if cfg.MinFree == 0 {
		cfg.MinFree = defaultMinFreeBytes
	}
	meta, err := cfg.FS.OpenDir(cfg.MetaDir, true)
	if err != nil {
		return nil, fmt.Errorf("open replica store directory: %w", err)
	}
	err = meta.Lock()
	diskID := ""
	if err == nil {
		diskID, err = loadDiskID(meta, rand.Reader)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open replica store directory: %w", err), meta.Close())
	}
	return &Store{cfg: cfg, fs: cfg.FS, metadataDir: meta, diskID: diskID, log: cfg.Log, prefersReplica: isMoreUpToDate,
		replicas: map[bulkhead.TenantID]*tenantReplica{}, conns: map[net.Conn]context.CancelFunc{}}, nil
}

// DiskID returns the ID of this node's disk. It is chosen at random when the disk is first used,
// and is lost together with the disk's contents.
func (st *Store) DiskID() string { return st.diskID }

// Close ends all streams, waits for their handlers and closes the files. All calls of Replicate
// and Failover must have returned.
func (st *Store) Close() error {
	st.mu.Lock()
	if st.closed {
		st.mu.Unlock()
		st.tasks.Wait()
		return nil
	}
	st.closed = true
	for c, cancel := range st.conns {
		c.Close()
		cancel() // The handler may be waiting for the rate limit or for Fence.
	}
	st.mu.Unlock()
	st.tasks.Wait()
	var errs []error
	for _, tr := range st.replicas {
		tr.mu.Lock()
		errs = append(errs, tr.close())
		tr.mu.Unlock()
	}
	return errors.Join(append(errs, st.metadataDir.Close())...)
}

// trackStream registers a stream, so that Close ends it and waits until untrack is called.
func (st *Store) trackStream(conn net.Conn, cancel context.CancelFunc) (untrack func(), err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return nil, ErrClosed
	}
	st.conns[conn] = cancel
	st.tasks.Add(1)
	return func() {
		conn.Close()
		st.mu.Lock()
		delete(st.conns, conn)
		st.mu.Unlock()
		st.tasks.Done()
	}, nil
}

// replicaFor returns the state of a tenant's replica, and creates it on the first call.
func (st *Store) replicaFor(tenant bulkhead.TenantID) (*tenantReplica, error) {
	if !bulkhead.ValidName(string(tenant)) {
		return nil, fmt.Errorf("%w: tenant %q", ErrProtocol, tenant)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return nil, ErrClosed
	}
	tr := st.replicas[tenant]
	if tr == nil {
		tr = &tenantReplica{store: st, tenant: tenant, limiter: newByteLimiter(st.cfg.RateLimit), streams: map[net.Conn]struct{}{}}
		st.replicas[tenant] = tr
	}
	return tr, nil
}

// LocalStatus is the state of this node's replica of one tenant's journal.
type LocalStatus struct {
	Tenant     bulkhead.TenantID
	Promised   bulkhead.Epoch // newest epoch that the replica has accepted; it rejects older ones
	Owned      bulkhead.Epoch // epoch of the local worker that writes the journal; 0 if there is none
	Incomplete bool           // the replica lost records and does not count toward a quorum until it is repaired
	Loaded     bool           // the replica is in use, so Epoch and Seq are set
	Epoch      bulkhead.Epoch // epoch in which the last record was written
	Seq        uint64         // sequence number of the last record
	Err        error          // most recent problem: ErrPoisoned (disk error), ErrLowSpace, ErrDamaged or nil
}

// LocalStatuses returns the state of all replicas used since startup, sorted by tenant. It never
// waits for disk I/O: a replica that is busy is omitted.
func (st *Store) LocalStatuses() []LocalStatus {
	st.mu.Lock()
	replicas := make([]*tenantReplica, 0, len(st.replicas))
	for _, tr := range st.replicas {
		replicas = append(replicas, tr)
	}
	st.mu.Unlock()
	var all []LocalStatus
	for _, tr := range replicas {
		if tr.mu.TryLock() {
			all = append(all, tr.localStatus())
			tr.mu.Unlock()
		}
	}
	slices.SortFunc(all, func(a, tr LocalStatus) int { return strings.Compare(string(a.Tenant), string(tr.Tenant)) })
	return all
}

func (tr *tenantReplica) localStatus() LocalStatus {
	s := LocalStatus{
		Tenant:     tr.tenant,
		Promised:   tr.promise.epoch,
		Owned:      tr.localWriterEpoch,
		Incomplete: tr.promise.missingRecords,
		Err:        tr.lastErr,
	}
	tr.ownerMu.Lock()
	o := tr.owner
	tr.ownerMu.Unlock()
	switch {
	case o != nil:
		o.mu.Lock()
		s.Loaded = true
		s.Epoch, s.Seq = o.cfg.Epoch, o.head.Seq
		o.mu.Unlock()
	case tr.journal != nil:
		s.Loaded = true
		s.Epoch, s.Seq = tr.journal.epoch, tr.journal.head.Seq
	}
	return s
}
