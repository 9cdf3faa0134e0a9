package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

// purgePollInterval is the delay between two checks of a condition that Purge waits for.
const purgePollInterval = 20 * time.Millisecond

// Purge removes deleted data from this node's Raft log and snapshots, so that they contain nothing that
// had left the state before the call. It takes two snapshots to displace the two that are retained,
// truncates the log up to them and starts a new segment file. The old files are unlinked, but their
// blocks on the device are not overwritten.
//
// A lagging member afterwards receives a snapshot instead of the log. Purge can be repeated, and
// concurrent calls are serialized. After an error, no current data is lost but old data may remain.
func (n *Node) Purge(ctx context.Context) error {
	select {
	case n.purgeSemaphore <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("purge: %w", ctx.Err())
	}
	defer func() { <-n.purgeSemaphore }()
	if err := n.stopReason(); err != nil {
		return fmt.Errorf("purge: %w", err)
	}
	began := time.Now()
	if err := n.purge(ctx); err != nil {
		return fmt.Errorf("purge: %w", err)
	}
	n.cfg.Log.Info("cluster log and snapshots purged", zap.Duration("took", time.Since(began)))
	return nil
}

func (n *Node) purge(ctx context.Context) error {
	old, err := n.disk.dataFiles()
	if err != nil {
		return err
	}
	if err := n.setTrailingLogs(0); err != nil {
		return err
	}
	defer func() {
		if err := n.setTrailingLogs(trailingLogs); err != nil {
			n.cfg.Log.Error("restore the number of trailing log entries", zap.Error(err))
		}
	}()
	for range snapshotsRetained {
		if err := n.snapshotWithRetry(ctx); err != nil {
			return err
		}
	}
	if err := n.rotateLog(ctx); err != nil {
		return err
	}
	return n.disk.waitUntilRemoved(ctx, old)
}

// rotateLog moves the remaining log entries to a new segment file. If there are too many
// to move, it takes another snapshot first.
func (n *Node) rotateLog(ctx context.Context) error {
	for {
		var tooManyErr error // kept apart, because an error returned to the stall guard would stop the node
		err := n.disk.stallGuard.write("rotate log", func() error {
			err := n.disk.rotatingLog.rotate()
			if errors.Is(err, errTooManyEntries) {
				tooManyErr, err = err, nil
			}
			return err
		})
		if err != nil || tooManyErr == nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: %w", tooManyErr, err)
		}
		if err := n.snapshotWithRetry(ctx); err != nil {
			return err
		}
	}
}

// setTrailingLogs sets how many log entries raft keeps after a snapshot.
func (n *Node) setTrailingLogs(entries uint64) error {
	rc := n.raft.ReloadableConfig()
	rc.TrailingLogs = entries
	if err := n.raft.ReloadConfig(rc); err != nil {
		return fmt.Errorf("set trailing log entries to %d: %w", entries, err)
	}
	return nil
}

// snapshotWithRetry takes a snapshot. It retries on errors, because raft does not take snapshots during
// a membership change.
func (n *Node) snapshotWithRetry(ctx context.Context) error {
	for {
		err := n.callRaft(ctx, "take a snapshot", func() error { return n.raft.Snapshot().Error() })
		if err == nil || errors.Is(err, raft.ErrRaftShutdown) || ctx.Err() != nil || n.stopReason() != nil {
			return err
		}
		n.cfg.Log.Debug("cluster snapshot", zap.Error(err))
		if err := waitPollInterval(ctx); err != nil {
			return fmt.Errorf("take a snapshot: %w", err)
		}
	}
}

// dataFiles returns the paths of the current log segments and snapshots.
func (d *disk) dataFiles() ([]string, error) {
	segments, err := filepath.Glob(filepath.Join(d.dir, walDir, "*.wal"))
	if err != nil {
		return nil, fmt.Errorf("list the log's files: %w", err)
	}
	snapshots, err := filepath.Glob(filepath.Join(d.dir, snapshotDir, "*"))
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	return slices.Concat(segments, snapshots), nil
}

// waitUntilRemoved waits until none of the paths exists. raft-wal removes a segment only after its last
// reader has finished.
func (d *disk) waitUntilRemoved(ctx context.Context, paths []string) error {
	for _, path := range paths {
		for {
			_, err := os.Lstat(path)
			if errors.Is(err, os.ErrNotExist) {
				break
			}
			if err != nil {
				return fmt.Errorf("check for purged file: %w", err)
			}
			if waitPollInterval(ctx) != nil {
				return fmt.Errorf("%s has not been removed: %w", filepath.Base(path), ctx.Err())
			}
		}
	}
	return syncAll(filepath.Join(d.dir, walDir), filepath.Join(d.dir, snapshotDir))
}

// removeUnfinishedSnapshots removes the files of snapshots whose writing or restoring was
// interrupted by a crash.
func removeUnfinishedSnapshots(dir string) error {
	for _, pattern := range []string{filepath.Join(snapshotDir, "*.tmp"), restoreFilePattern} {
		leftovers, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			return fmt.Errorf("list unfinished files: %w", err)
		}
		for _, path := range leftovers {
			if err := os.RemoveAll(path); err != nil {
				return fmt.Errorf("remove %s: %w", strings.TrimPrefix(path, dir), err)
			}
		}
	}
	return durable.Sweep(dir)
}

func syncAll(dirs ...string) error {
	for _, dir := range dirs {
		if err := durable.SyncDir(dir); err != nil {
			return fmt.Errorf("sync %s: %w", dir, err)
		}
	}
	return nil
}

// waitPollInterval sleeps for purgePollInterval. It returns an error if ctx is done first.
func waitPollInterval(ctx context.Context) error {
	timer := time.NewTimer(purgePollInterval)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
