package daemon

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

const (
	diskCheckInterval = time.Second

	// defaultMinFreeDiskBytes is the default of the setting journal.min_free: the free disk space in bytes below which
	// journals accept no more records. Workers and the replica store have the same default.
	defaultMinFreeDiskBytes = 256 << 20
)

// diskMonitor watches the free space in the data directory. It checks in the background, so that
// isFull returns at once even if the disk hangs.
type diskMonitor struct {
	freeBytes    func() (int64, error)
	minFreeBytes int64 // free bytes below which the workers refuse requests
	log          *zap.Logger
	full         atomic.Bool
}

// isFull reports whether the disk is so full that tenants should move to other nodes while this
// node can still serve them. It becomes true below 1.5 times minFreeBytes and false again at twice
// minFreeBytes, so that tenants do not move back and forth.
func (m *diskMonitor) isFull() bool { return m.full.Load() }

// run checks the disk periodically until ctx ends.
func (m *diskMonitor) run(ctx context.Context) {
	ticker := time.NewTicker(diskCheckInterval)
	defer ticker.Stop()
	for {
		m.check()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// check measures the free space and updates the result of isFull.
func (m *diskMonitor) check() {
	free, err := m.freeBytes()
	if err != nil {
		m.log.Warn("measuring the free disk space failed", zap.Error(err))
		return
	}

	wasFull := m.full.Load()
	threshold := m.minFreeBytes + m.minFreeBytes/2
	if wasFull {
		threshold = 2 * m.minFreeBytes
	}
	full := free < threshold
	if full == wasFull {
		return
	}

	m.full.Store(full)
	if full {
		m.log.Error("the disk is full; tenants will move to nodes with free space, if there are any", zap.Int64("free_bytes", free))
	} else {
		m.log.Info("the disk has free space again", zap.Int64("free_bytes", free))
	}
}

// minFreeBytes returns the free space in bytes below which journals accept no more records.
func (n *Node) minFreeBytes() int64 {
	return cmp.Or(int64(n.cfg.Journal.MinFree), defaultMinFreeDiskBytes)
}

// checkSpace returns an error if writing size more bytes would leave too little space for journals.
func (n *Node) checkSpace(size int64) error {
	free, err := freeBytes(n.cfg.DataDir)
	if err != nil {
		return err
	}
	if free-size < 2*n.minFreeBytes() {
		return bulkhead.NewError(bulkhead.CodeLowSpace, fmt.Sprintf("The node's disk does not have space for another %d MiB.", size>>20))
	}
	return nil
}

// freeBytes returns the space that unprivileged users may still use on the file system of dir.
func freeBytes(dir string) (int64, error) {
	var stat unix.Statfs_t
	err := unix.Statfs(dir, &stat)
	return int64(stat.Bavail) * stat.Bsize, err
}
