package accounting

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"

	"go.uber.org/zap"
)

// view runs the logbook in the background. Requests need only the journal, so a slow or
// damaged logbook delays nobody but its readers.
type view struct {
	cfg    requestlog.Config
	cancel context.CancelFunc
	ctx    context.Context // ends the goroutine of open; not the context of a request
	opened chan struct{}   // closed when book or err is set
	once   sync.Once
	book   *requestlog.Log
	err    error
	done   sync.WaitGroup
}

func newView(cfg requestlog.Config) *view {
	ctx, cancel := context.WithCancel(context.Background())
	return &view{cfg: cfg, ctx: ctx, cancel: cancel, opened: make(chan struct{})}
}

// open starts a goroutine that opens the logbook and keeps it up to date with the
// journal.
func (v *view) open() {
	v.once.Do(func() {
		v.done.Go(func() {
			v.book, v.err = requestlog.Open(v.cfg)
			close(v.opened)
			if v.err == nil {
				v.err = v.book.Run(v.ctx)
			}
			if v.err != nil {
				v.cfg.Log.Error("logbook stopped", zap.Error(v.err))
			}
		})
	})
}

// ready returns the logbook, or nil if it is not open.
func (v *view) ready() *requestlog.Log {
	select {
	case <-v.opened:
		return v.book
	default:
		return nil
	}
}

// notify tells the logbook that the journal has new records. One that is not open yet reads them all.
func (v *view) notify() {
	if book := v.ready(); book != nil {
		book.Notify()
	}
}

// texts returns logbook.Logbook.Texts, or zeros if the logbook is not open.
func (v *view) texts() (size int64, seq uint64) {
	if book := v.ready(); book != nil {
		return book.ContentSize()
	}
	return 0, 0
}

// rebuild builds the logbook anew in the background.
func (v *view) rebuild() {
	v.done.Go(func() {
		if <-v.opened; v.book == nil {
			return
		}
		if err := v.book.Rebuild(v.ctx); err != nil && v.ctx.Err() == nil {
			v.cfg.Log.Warn("rebuild the logbook", zap.Error(err))
		}
	})
}

// query waits until the logbook is open, and then queries it: see logbook.Query.
func (v *view) query(ctx context.Context, f requestlog.Filter, fn func(line []byte) error) error {
	select {
	case <-v.opened:
	case <-ctx.Done():
		return fmt.Errorf("wait for the logbook: %w", ctx.Err())
	}
	if v.book == nil {
		return errors.New("the logbook could not be opened")
	}
	return v.book.Query(ctx, f, fn)
}

func (v *view) close() error {
	v.once.Do(func() { close(v.opened) }) // never opened: nothing to end
	v.cancel()
	v.done.Wait()
	if v.book == nil {
		return nil
	}
	return v.book.Close()
}
