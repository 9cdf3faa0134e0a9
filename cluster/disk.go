package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// A node's directory has the following layout. Directories have mode 0700 and files 0600.
//
//	lock            locked while the node runs
//	node-id         the node's ID; written last, so its presence means that the directory is complete
//	joining         present while the node waits to be added to a cluster and has no data
//	wal/            raft-wal's log segments and wal-meta.db (term and vote)
//	snapshots/      the two newest snapshots
//	carry.json      log entries that Purge is moving to a new segment; left behind only by a crash
//	peers.info      the members, for operators; if renamed to peers.json, it replaces the voters (see Recover)
const (
	lockFile                = "lock"
	nodeIDFile              = "node-id"
	joinPendingMarkerFile   = "joining"
	walDir                  = "wal"
	snapshotDir             = "snapshots" // this directory name is hard-coded in raft's snapshot store
	snapshotsRetained       = 2
	segmentBytes            = 16 << 20 // size of each preallocated log file; enough for hours of typical load
	logCacheEntries         = 512
	stoppedNodeWriteTimeout = time.Hour // StallTimeout for operator commands on a stopped node
)

// disk holds the open files and stores of a node.
type disk struct {
	dir      string
	lockFile *os.File
	wal      *wal.WAL

	rotatingLog *rotatingLog
	stallGuard  *stallGuard
	stableStore raft.StableStore
	logs        *commitTracker
	snapshots   raft.SnapshotStore
}

// openDisk opens or creates the directory cfg.Dir. onFailure is called at most once, from any
// goroutine, when the log can no longer be written.
func openDisk(cfg *Config, log *raftLogger, onFailure func(error)) (*disk, error) {
	d := &disk{dir: cfg.Dir}
	if err := d.open(cfg, log, onFailure); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func (d *disk) open(cfg *Config, log *raftLogger, onFailure func(error)) (err error) {
	wdir := filepath.Join(cfg.Dir, walDir)
	for _, dir := range []string{cfg.Dir, wdir} {
		if err := ensurePrivateDir(dir); err != nil {
			return err
		}
	}
	if d.lockFile, err = lockDir(cfg.Dir); err != nil {
		return err
	}
	d.wal, err = wal.Open(wdir, wal.WithLogger(log.Named("wal")), wal.WithSegmentSize(segmentBytes),
		wal.WithSegmentFiler(segment.NewFiler(wdir, ownerOnlyFS{walfs.New()})))
	if err != nil {
		return fmt.Errorf("open log %s: %w", wdir, err)
	}
	if err := makeTreePrivate(wdir); err != nil {
		return err
	}
	if err := finishInterruptedRotation(d.wal, cfg.Dir); err != nil {
		return err
	}
	if err := removeUnfinishedSnapshots(cfg.Dir); err != nil {
		return err
	}
	d.rotatingLog = &rotatingLog{logStore: d.wal, dir: cfg.Dir}
	d.stallGuard = &stallGuard{logStore: d.rotatingLog, writeTimeout: cfg.StallTimeout, beforeWrite: cfg.BeforeWrite, onFailure: onFailure}
	d.stableStore = guardedStableStore{d.wal, d.stallGuard}
	cache, err := raft.NewLogCache(logCacheEntries, d.stallGuard)
	if err != nil {
		return fmt.Errorf("open log %s: %w", wdir, err)
	}
	d.logs = &commitTracker{logStore: cache}
	d.snapshots, err = openSnapshots(cfg.Dir, log)
	return err
}

// prepareLogReplay configures the commit tracker before raft starts and returns the last index on disk.
func (d *disk) prepareLogReplay() (last uint64, err error) {
	snap, err := d.usableSnapshotIndex()
	if err != nil {
		return 0, err
	}
	if last, err = d.logs.LastIndex(); err != nil {
		return 0, fmt.Errorf("read last index of the log: %w", err)
	}
	d.logs.lastIndex.Store(last)
	return max(snap, last), d.logs.limitRestoredEntries(snap)
}

// usableSnapshotIndex returns the index of the snapshot that raft will start from: the
// newest undamaged one. It returns 0 if there is none.
func (d *disk) usableSnapshotIndex() (uint64, error) {
	metas, err := d.snapshots.List()
	if err != nil {
		return 0, fmt.Errorf("list snapshots: %w", err)
	}
	for _, m := range metas {
		if _, r, err := d.snapshots.Open(m.ID); err == nil { // Open verifies the checksum
			return m.Index, r.Close()
		}
	}
	return 0, nil
}

// checkIdentity verifies that the directory belongs to the node and reports whether it has no Raft
// state yet. A complete directory that has lost its log is an error, because starting over would undo
// every key revocation. A directory that is still waiting to join has no data to lose.
func (d *disk) checkIdentity(node string) (fresh bool, err error) {
	raw, err := os.ReadFile(filepath.Join(d.dir, nodeIDFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("read node ID: %w", err)
	}
	known := err == nil
	if id := strings.TrimSpace(string(raw)); known && id != node {
		return false, fmt.Errorf("directory %s belongs to node %q, not to %q", d.dir, id, node)
	}
	exists, err := raft.HasExistingState(d.logs, d.wal, d.snapshots)
	if err != nil {
		return false, fmt.Errorf("look for a log in %s: %w", d.dir, err)
	}
	if known && !exists && !d.isJoining() {
		return false, fmt.Errorf("directory %s has lost its log; restore it, or remove the directory to start from scratch", d.dir)
	}
	return !exists, nil
}

// writeNodeID durably writes the node's ID to the directory.
func (d *disk) writeNodeID(node string) error {
	path := filepath.Join(d.dir, nodeIDFile)
	if raw, err := os.ReadFile(path); err == nil && strings.TrimSpace(string(raw)) == node {
		return nil
	}
	return durable.Replace(path, []byte(node+"\n"))
}

// isJoining reports whether the directory is waiting to join a cluster. The marker file survives a
// restart without Config.Join, because such a node must not bootstrap a new cluster.
func (d *disk) isJoining() bool {
	_, err := os.Stat(filepath.Join(d.dir, joinPendingMarkerFile))
	return err == nil
}

func (d *disk) markJoining() error {
	return durable.Replace(filepath.Join(d.dir, joinPendingMarkerFile), []byte("waiting to be added to a cluster\n"))
}

// clearJoining removes the marker file of markJoining, if it exists.
func (d *disk) clearJoining() error {
	return durable.Remove(filepath.Join(d.dir, joinPendingMarkerFile))
}

func (d *disk) close() error {
	var err error
	if d.wal != nil {
		err = d.wal.Close()
	}
	if d.lockFile != nil {
		err = errors.Join(err, d.lockFile.Close())
	}
	d.wal, d.lockFile = nil, nil
	return err
}

// lockDir locks the directory against other processes, because two writers would corrupt the log.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: another process uses it; stop that process or choose another data directory: %w", dir, err)
	}
	return f, nil
}

// ownerOnlyFS creates raft-wal's segment files with mode 0600; raft-wal itself uses 0644.
type ownerOnlyFS struct{ *walfs.FS }

func (p ownerOnlyFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := p.FS.Create(dir, name, size)
	if err == nil {
		err = os.Chmod(filepath.Join(dir, name), 0o600)
	}
	return f, err
}
