package tenants

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// Time limits for the cleanup when a worker process exits.
const (
	// How long to wait for a worker to exit after its last message, or for its last messages after it has exited.
	workerExitGracePeriod    = 2 * time.Second
	receiptCommitGracePeriod = 2 * time.Second        // time to commit the receipts that arrived before the exit
	logDrainGracePeriod      = 500 * time.Millisecond // time to read the rest of the worker's log
)

const (
	maxErrorTextBytes     = 512 // maximum number of bytes of a worker's own error message that are shown
	receiptBatchQueueSize = 4   // receipt batches that may wait to be committed
	maxMetricReportBurst  = 8   // metric reports that are accepted at once; workers send one per second
)

// worker is one worker process and the supervisor's side of its control protocol. A single goroutine
// handles the messages, first in handshake and then in serve.
type worker struct {
	id      bulkhead.TenantID
	env     *launchEnv
	log     *zap.Logger
	process Process
	conns   *workerConns
	egress  *egress.Tenant
	plugins *pluginHost

	tasks    sync.WaitGroup     // the goroutines that serve the process
	lifetime context.Context    // context of the tasks; ends when the process has exited
	cancel   context.CancelFunc // ends lifetime

	frames               chan frame    // messages from readMessages
	readErr              error         // read error that caused the frames channel to be closed
	receiptBatches       chan []byte   // receipt batches for commitReceiptBatches
	archiveRequested     chan struct{} // wakes archiveReceipts; buffers one signal
	configOrDrainChanged chan struct{} // makes serve check for a new configuration or a drain request; buffers one signal
	taskErrors           chan error    // first error of a task, which ends the worker; buffers one error

	// Only the goroutine that handles messages uses these fields.
	metricReportLimiter *rate.Limiter
	sentConfigRev       uint64 // revision of the last configuration that was sent
	drainSent           bool   // the Drain message was sent
	drainConfirmed      bool   // the Drained message was received

	receiptCommitFailed bool     // a batch was not committed; written by commitReceiptBatches, read after it has returned
	pendingGPUCharges   sync.Map // control.SliceUsage.ID -> buffered channel on which charge awaits the result

	finished chan struct{} // closed when the process has exited and all cleanup is done
	exitErr  error         // result of the worker; valid once finished is closed

	mu               sync.Mutex
	description      processInfo
	configRevChanged chan struct{} // closed and replaced when description.configRev is set
	drainRequest     *drainRequest // nil until drain is called
}

// frame is one message of the control protocol.
type frame struct {
	kind    control.Type
	payload []byte
}

// drainRequest is the request with the earliest deadline so far for a worker to finish its requests and exit. It is
// immutable.
type drainRequest struct {
	timeout  time.Duration
	deadline time.Time
}

func newWorker(env *launchEnv, id bulkhead.TenantID, proc Process, channels *workerConns, broker *egress.Tenant) *worker {
	lifetime, cancel := context.WithCancel(context.Background())
	return &worker{
		id:                   id,
		env:                  env,
		log:                  env.cfg.Log.With(zap.String("tenant", string(id)), zap.Int("pid", proc.PID())),
		process:              proc,
		conns:                channels,
		egress:               broker,
		plugins:              newPluginHost(env.spawner, proc, broker.Target),
		lifetime:             lifetime,
		cancel:               cancel,
		frames:               make(chan frame),
		receiptBatches:       make(chan []byte, receiptBatchQueueSize),
		archiveRequested:     make(chan struct{}, 1),
		configOrDrainChanged: make(chan struct{}, 1),
		taskErrors:           make(chan error, 1),
		metricReportLimiter:  rate.NewLimiter(1, maxMetricReportBurst),
		finished:             make(chan struct{}),
		description:          processInfo{pid: proc.PID(), requestSocket: channels.requestSocket, querySocket: channels.querySocket},
		configRevChanged:     make(chan struct{}),
	}
}

// done implements process.
func (w *worker) done() <-chan struct{} { return w.finished }

// err implements process.
func (w *worker) err() error { return w.exitErr }

// kill implements process.
func (w *worker) kill() { w.process.Kill() }

// notifyChanged implements process.
func (w *worker) notifyChanged() { signal(w.configOrDrainChanged) }

// info implements process.
func (w *worker) info() processInfo {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.description
}

// appliedRev implements process.
func (w *worker) appliedRev() (uint64, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.description.configRev, w.configRevChanged
}

// drain implements process. It only records the request for serve, because its caller holds the
// lifecycle's lock.
func (w *worker) drain(timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	w.mu.Lock()
	if w.drainRequest == nil || deadline.Before(w.drainRequest.deadline) {
		w.drainRequest = &drainRequest{timeout: timeout, deadline: deadline}
	}
	w.mu.Unlock()
	signal(w.configOrDrainChanged)
}

// requestedDrain returns the current drain request, or nil if drain has not been called.
func (w *worker) requestedDrain() *drainRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.drainRequest
}

// signal sends to a channel with one slot, unless a signal is already pending.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// fail makes serve return err, which ends the worker. Only the first error is kept.
func (w *worker) fail(err error) {
	select {
	case w.taskErrors <- err:
	default:
	}
}

// serveTimers holds the deadlines that serve enforces. A nil channel means that there is no deadline.
type serveTimers struct {
	configTimeout <-chan time.Time // fires if the worker takes too long to apply the configuration that was sent
	drainTimeout  <-chan time.Time // fires if the worker takes too long to drain
	exitTimeout   <-chan time.Time // fires if reading the last messages of an exited process takes too long
}

// serve handles the messages of a worker that is ready, until it has to end. It returns nil if the
// worker was told to drain and has done so.
func (w *worker) serve() error {
	var timers serveTimers
	var pendingBatch []byte
	exited := w.process.Done()
	for {
		// While a batch waits for room in the queue, nothing more is read from the worker.
		frames, batches := w.frames, chan<- []byte(nil)
		if pendingBatch != nil {
			frames, batches = nil, w.receiptBatches
		}

		select {
		case msg, open := <-frames:
			if !open {
				return w.exitReason()
			}
			if msg.kind == control.TypeReceipts && !w.drainConfirmed {
				pendingBatch = msg.payload
				continue
			}
			if err := w.handleMessage(msg); err != nil {
				return err
			}
			if timers.configTimeout != nil && w.info().configRev == w.sentConfigRev {
				timers.configTimeout = nil
			}
		case batches <- pendingBatch:
			pendingBatch = nil
		case <-w.configOrDrainChanged:
			if err := w.sendNewConfig(&timers); err != nil {
				return err
			}
			if err := w.sendDrain(&timers); err != nil {
				return err
			}
		case <-timers.configTimeout:
			return fmt.Errorf("worker did not apply configuration %d within %s", w.sentConfigRev, w.env.cfg.ConfigTimeout)
		case <-timers.drainTimeout:
			return errors.New("worker did not drain in time")
		case err := <-w.taskErrors:
			return err
		case <-exited: // its last messages may still be in the socket
			exited = nil
			timers.exitTimeout = time.After(workerExitGracePeriod)
		case <-timers.exitTimeout:
			return w.exitReason()
		}
	}
}

// loadConfig builds the tenant's current configuration and applies its egress allowlist.
func (w *worker) loadConfig() (control.TenantConfig, error) {
	config, targets, problems, err := BuildTenantConfig(w.env.cluster.State().View(), w.id, w.env.keys.OpenCredential)
	if err != nil {
		return config, err
	}
	if problems != nil {
		w.log.Warn("the tenant's configuration is incomplete", zap.Error(problems), zap.Uint64("rev", config.Rev))
	}
	w.egress.SetTargets(targets)
	return config, nil
}

// sendNewConfig sends the current configuration if the worker has an older one and is not draining. The
// egress allowlist changes first, so that a removed provider is unreachable whatever the worker does.
func (w *worker) sendNewConfig(timers *serveTimers) error {
	tenant, exists := w.env.cluster.State().View().Tenant(w.id)
	if w.drainSent || !exists || tenant.Rev <= w.sentConfigRev {
		return nil
	}
	config, err := w.loadConfig()
	if errors.Is(err, ErrNoTenant) {
		return nil // the tenant was just deleted, so the worker is about to be drained
	}
	if err != nil {
		return err
	}

	w.sentConfigRev = config.Rev
	if err := w.conns.control.Send(control.TypeTenantConfig, config); err != nil {
		return err
	}
	if timers.configTimeout == nil {
		timers.configTimeout = time.After(w.env.cfg.ConfigTimeout)
	}
	return nil
}

// sendDrain tells the worker to drain if drain was called. It sets the timer to a little after the
// worker's own deadline, or to now if the timeout is 0.
func (w *worker) sendDrain(timers *serveTimers) error {
	request := w.requestedDrain()
	if request == nil {
		return nil
	}
	limit := time.Until(request.deadline)
	if request.timeout > 0 {
		limit += workerExitGracePeriod
	}
	timers.drainTimeout = time.After(limit)

	if w.drainSent {
		return nil
	}
	w.drainSent = true
	return w.conns.control.Send(control.TypeDrain, control.Drain{Timeout: request.timeout})
}

// exitReason is called when the worker sends no more messages. It returns nil if the worker has drained,
// and otherwise an error that describes how it ended.
func (w *worker) exitReason() error {
	if errors.Is(w.readErr, control.ErrFrame) {
		return &protocolError{w.readErr.Error()}
	}
	var reason error
	select {
	case <-w.process.Done():
		reason = fmt.Errorf("worker ended: %s", w.process.Exit())
	case <-time.After(workerExitGracePeriod):
		reason = errors.New("worker closed its control socket")
	}
	if w.drainConfirmed {
		return nil
	}
	return reason
}

// finish kills the process, stops its tasks and plugins, and makes err the worker's result. It is called
// exactly once.
func (w *worker) finish(err error) {
	w.process.Kill()
	<-w.process.Done()
	w.cancel()
	w.conns.control.Close()
	close(w.receiptBatches)
	w.plugins.close()
	_ = w.conns.log.SetReadDeadline(time.Now().Add(logDrainGracePeriod))
	w.tasks.Wait()
	w.conns.close()

	if err == nil && !w.receiptCommitFailed {
		err = w.env.dirs.clearUncommittedUsageMarker(w.id)
	}
	w.exitErr = err
	close(w.finished)
}
