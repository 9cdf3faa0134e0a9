package tenants

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// handleMessage handles one message of a serving worker, of any type except receipts.
func (w *worker) handleMessage(msg frame) error {
	if w.drainConfirmed {
		return &protocolError{fmt.Sprintf("message type %d after drained", msg.kind)}
	}

	switch {
	case msg.kind == control.TypeFatal:
		return decodeWorkerFatalError(msg.payload)
	case msg.kind == control.TypeTenantConfigApplied:
		return w.handleConfigApplied(msg.payload)
	case msg.kind == control.TypeStatus:
		return w.handleStatus(msg.payload)
	case msg.kind == control.TypeSliceUsageResult:
		return w.handleChargeResult(msg.payload)
	case msg.kind == control.TypeArchiveDue:
		signal(w.archiveRequested)
		return nil
	case msg.kind == control.TypeReport && w.env.cfg.Tuning.ReportMetrics:
		if len(msg.payload) <= control.MaxReport && w.metricReportLimiter.Allow() {
			w.env.cfg.Report(w.id, msg.payload)
		}
		return nil
	case msg.kind == control.TypeDrained && w.drainSent:
		_, err := decodeMessage[control.Drained](msg.payload)
		w.drainConfirmed = err == nil
		return err
	}
	return &protocolError{fmt.Sprintf("message type %d while serving", msg.kind)}
}

// handleConfigApplied records the revision that the worker enforces. It must lie between the previous
// revision and the last one that was sent.
func (w *worker) handleConfigApplied(payload []byte) error {
	applied, err := decodeMessage[control.TenantConfigApplied](payload)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if previous := w.description.configRev; applied.Rev < previous || applied.Rev > w.sentConfigRev {
		return &protocolError{fmt.Sprintf("applied configuration %d, expected %d to %d", applied.Rev, previous, w.sentConfigRev)}
	}
	w.description.configRev = applied.Rev
	close(w.configRevChanged)
	w.configRevChanged = make(chan struct{})
	return nil
}

// handleStatus stores the worker's status. It is decoded only when it is read.
func (w *worker) handleStatus(payload []byte) error {
	if len(payload) > control.MaxStatus {
		return &protocolError{fmt.Sprintf("status of %d bytes", len(payload))}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.description.rawStatus = payload
	return nil
}

// decodeMessage decodes the payload of a worker's message. Its error is a *protocolError.
func decodeMessage[T any](payload []byte) (T, error) {
	msg, err := control.Decode[T](payload)
	if err != nil {
		return msg, &protocolError{err.Error()}
	}
	return msg, nil
}

// decodeWorkerFatalError returns the error that a worker reports before it exits. The text is truncated and quoted,
// because it comes from the sandbox.
func decodeWorkerFatalError(payload []byte) error {
	fatal, err := decodeMessage[control.Fatal](payload)
	if err != nil {
		return err
	}
	err = fmt.Errorf("worker cannot serve: %q: %q", truncateText(fatal.Reason, maxErrorTextBytes),
		truncateText(fatal.Detail, maxErrorTextBytes))
	if fatal.Reason == string(bulkhead.CodeLogDamaged) {
		return bulkhead.CodeLogDamaged.Err().WithCause(err)
	}
	return err
}
