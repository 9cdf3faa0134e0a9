package tenants

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
)

const (
	archiveRetryDelay            = 10 * time.Second // pause after archiving has failed
	diskAndCABundleCheckInterval = 10 * time.Second // how often a worker's disk usage and the CA bundle are checked

	diskLimitHeadroomBytes = 256 << 20 // disk space that a tenant may use beyond twice its journal quota
	fileCountLimitHeadroom = 10_000    // files that a tenant may have beyond one per MiB of its disk limit
)

// readMessages passes messages from the control socket to w.frames, and closes that at the first error.
func (w *worker) readMessages() {
	defer close(w.frames)
	for {
		kind, payload, err := w.conns.control.Receive()
		if err != nil {
			w.readErr = err
			return
		}
		select {
		case w.frames <- frame{kind, payload}:
		case <-w.lifetime.Done():
			return
		}
	}
}

// commitReceiptBatches commits the receipt batches in order and acknowledges them to the worker. A rejected
// batch ends the worker: it is forged or out of order, and the worker would resend it forever.
func (w *worker) commitReceiptBatches() {
	// Batches that are queued when the process exits get receiptCommitGracePeriod more time.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w.tasks.Go(func() {
		<-w.lifetime.Done()
		select {
		case <-ctx.Done():
		case <-time.After(receiptCommitGracePeriod):
			cancel()
		}
	})

	for batch := range w.receiptBatches {
		seq, err := w.env.ledger.Commit(ctx, w.id, batch)
		if err != nil {
			w.receiptCommitFailed = true
			w.fail(fmt.Errorf("commit receipts: %w", err))
			continue
		}
		// A lost acknowledgment is harmless, because the next worker process gets the last committed sequence
		// number in its Serve message.
		_ = w.conns.control.Send(control.TypeAck, control.Ack{Seq: seq})
	}
}

// serveEgress serves the worker's requests for upstream connections and plugins.
func (w *worker) serveEgress() {
	if err := w.egress.Serve(w.lifetime, w.conns.broker, w.plugins); err != nil {
		w.fail(&protocolError{err.Error()})
	}
}

// archiveReceipts archives receipts whenever the worker asks for it, until the worker ends.
func (w *worker) archiveReceipts() {
	for {
		select {
		case <-w.archiveRequested:
		case <-w.lifetime.Done():
			return
		}
		for {
			err := w.env.cfg.Archive(w.lifetime, w.id, queryClient(w))
			if err == nil || w.lifetime.Err() != nil {
				break
			}
			w.log.Warn("archiving receipts failed; the journal cannot delete them yet", zap.Error(err))
			select {
			case <-time.After(archiveRetryDelay):
			case <-w.lifetime.Done():
			}
		}
	}
}

// queryClient returns a client for the query socket of proc. It does not prevent hibernation.
func queryClient(proc process) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives:      true,
		MaxResponseHeaderBytes: 64 << 10,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var dialer net.Dialer
			return dialer.DialContext(ctx, "unix", proc.info().querySocket)
		},
	}}
}

// monitorDiskUsageAndCABundle ends the worker if its files exceed their disk limit, because a compromised worker could
// ignore its quota. It also sends the host's CA certificates whenever they differ from caBundle.
func (w *worker) monitorDiskUsageAndCABundle(caBundle []byte) {
	ticker := time.NewTicker(diskAndCABundleCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-w.lifetime.Done():
			return
		}

		if err := checkDiskUsage(w.env.dirs.path(w.id, dataSubdir), w.env.cfg.Tuning.MaxJournalBytes); err != nil {
			w.fail(err)
			return
		}
		if current := w.env.cfg.CABundle(); !bytes.Equal(current, caBundle) {
			caBundle = current
			_ = w.conns.control.Send(control.TypeRootCAs, control.RootCAs{CABundle: caBundle}) // fails only if the worker is exiting
		}
	}
}

// checkDiskUsage returns an error if the files below dir exceed the limit that follows from journalQuota:
// twice the quota, because the request log holds the same data again, plus diskLimitHeadroomBytes. A quota of 0
// means no limit.
func checkDiskUsage(dir string, journalQuota int64) error {
	if journalQuota <= 0 {
		return nil
	}
	const statBlockSize = 512
	maxBytes := 2*journalQuota + diskLimitHeadroomBytes
	maxFiles := maxBytes>>20 + fileCountLimitHeadroom

	var usedBytes, files int64
	return filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, walkErr error) error {
		if walkErr == nil { // otherwise the file was just removed
			files++
			if info, err := entry.Info(); err == nil {
				usedBytes += info.Sys().(*syscall.Stat_t).Blocks * statBlockSize
			}
		}
		if files > maxFiles || usedBytes > maxBytes {
			return fmt.Errorf("the tenant's data takes more of the disk than journal.quota allows: over %d MiB or %d files",
				maxBytes>>20, maxFiles)
		}
		return nil
	})
}
