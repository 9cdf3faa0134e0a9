package tenants

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	watchEvery = 10 * time.Second
	extraBytes = 256 << 20 // what a worker's data may take beyond twice the journal's quota
	extraFiles = 10_000    // how many there may be beyond one for each MiB
)

// watch ends the worker if its files take more of the disk than they may, whatever the worker makes of
// its quota, and tells it when the host's CA certificates have changed.
func (w *worker) watch(data string, roots []byte) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-w.lifetime.Done():
			return
		}
		if err := w.env.cfg.checkDisk(data); err != nil {
			w.fail(err)
			return
		}
		if now := w.env.cfg.CABundle(); !bytes.Equal(now, roots) {
			roots = now
			_ = w.ch.control.Send(control.TypeRootCAs, control.RootCAs{CABundle: roots}) // else the worker is ending
		}
	}
}

// checkDisk returns an error if the files below data take more than the journal's quota allows: twice
// that, since the logbook holds the same again, and extraBytes.
func (c *Config) checkDisk(data string) error {
	if c.Tuning.MaxJournalBytes <= 0 {
		return nil
	}
	var taken, files int64
	most := 2*c.Tuning.MaxJournalBytes + extraBytes
	err := filepath.WalkDir(data, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // it was removed meanwhile
		}
		if info, err := d.Info(); err == nil {
			taken += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		if files++; files > most>>20+extraFiles || taken > most {
			return errors.New("too much")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the tenant's data take more of the disk than journal.quota allows: over %d MiB or %d files", most>>20, most>>20+extraFiles)
	}
	return nil
}
