package accounting

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"

	"go.uber.org/zap"
)

// indexer runs the request log in the background. Requests depend only on the journal, so a slow or damaged
// request log delays only queries.
type indexer struct {
	cfg    requestlog.Config
	cancel context.CancelFunc
	ctx    context.Context // lifetime of the background goroutines
	opened chan struct{}   // closed once log or err is set
	once   sync.Once
	log    *requestlog.Log
	err    error
	done   sync.WaitGroup
}

func newIndexer(cfg requestlog.Config) *indexer {
	ctx, cancel := context.WithCancel(context.Background())
	return &indexer{cfg: cfg, ctx: ctx, cancel: cancel, opened: make(chan struct{})}
}

// start launches the goroutine that opens the request log and keeps it up to date with the journal.
func (ix *indexer) start() {
	ix.once.Do(func() {
		ix.done.Go(func() {
			ix.log, ix.err = requestlog.Open(ix.cfg)
			close(ix.opened)
			if ix.err == nil {
				ix.err = ix.log.Run(ix.ctx)
			}
			if ix.err != nil {
				ix.cfg.Log.Error("the request log has stopped", zap.Error(ix.err))
			}
		})
	})
}

// logIfOpen returns the request log, or nil if it is not open.
func (ix *indexer) logIfOpen() *requestlog.Log {
	select {
	case <-ix.opened:
		return ix.log
	default:
		return nil
	}
}

// notify tells the request log that the journal has new records. It does nothing until the request log is open,
// because the log catches up then anyway.
func (ix *indexer) notify() {
	if log := ix.logIfOpen(); log != nil {
		log.Notify()
	}
}

// contentSize returns the total bytes of logged prompts and responses up to the last indexed journal record, and
// that record's sequence number. Both are 0 if the request log is not open.
func (ix *indexer) contentSize() (size int64, seq uint64) {
	if log := ix.logIfOpen(); log != nil {
		return log.ContentSize()
	}
	return 0, 0
}

// rebuild recreates the request log from the journal, in the background.
func (ix *indexer) rebuild() {
	ix.done.Go(func() {
		<-ix.opened
		if ix.log == nil {
			return
		}
		if err := ix.log.Rebuild(ix.ctx); err != nil && ix.ctx.Err() == nil {
			ix.cfg.Log.Warn("rebuild the request log", zap.Error(err))
		}
	})
}

// query waits until the request log is open and then calls requestlog.Log.Query.
func (ix *indexer) query(ctx context.Context, f requestlog.Filter, fn func(line []byte) error) error {
	select {
	case <-ix.opened:
	case <-ctx.Done():
		return fmt.Errorf("wait for the request log: %w", ctx.Err())
	}
	if ix.log == nil {
		return errors.New("the request log could not be opened")
	}
	return ix.log.Query(ctx, f, fn)
}

func (ix *indexer) close() error {
	ix.once.Do(func() { close(ix.opened) }) // unblock waiters if start was never called
	ix.cancel()
	ix.done.Wait()
	if ix.log == nil {
		return nil
	}
	return ix.log.Close()
}
