package tenants

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// Limits for the end of a worker.
const (
	exitSlack    = 2 * time.Second        // between the last message and the end of the process, whichever is first
	bookSlack    = 2 * time.Second        // to book the receipts that came before the end
	logSlack     = 500 * time.Millisecond // to read the log to its end
	maxFatalText = 512                    // bytes of a worker's own error message that are shown
)

// worker is one process and the control connection to it. One goroutine (in handshake,
// then in loop) handles the messages. What other goroutines may change is guarded by
// mu.
type worker struct {
	id      bulkhead.TenantID
	dir     string // of the tenant
	env     *launchEnv
	log     *zap.Logger
	process Process
	ch      *channels
	plugins *pluginHost
	begun   func(bulkhead.Epoch)
	helpers sync.WaitGroup // reader, log, egress, booker, copies

	lifetime context.Context // context of egress and copies; ends with the process, not with a request
	cancel   context.CancelFunc

	frames  chan frame
	readErr error       // why frames was closed
	batches chan []byte // to the booker
	failed  chan error  // why the worker must end, from the other goroutines
	stop    chan struct{}
	filling chan struct{} // to archive

	policy    func() (control.TenantConfig, error) // returns the current policy and sets the egress allow-list
	reports   *rate.Limiter                        // of control.Reports, which a worker sends once a second
	sentRev   uint64
	drainSent bool
	drained   bool

	ended  chan struct{}
	endErr error // valid once ended is closed

	kick chan struct{} // makes loop check the policy and want
	mu   sync.Mutex
	want struct { // set by drain
		drain bool
		by    time.Time
		in    time.Duration
	}
	facts   processInfo
	changed chan struct{} // closed and replaced when facts.rev grows
	booked  bool          // everything received so far is in the ledger

	charges map[string]chan<- control.SliceUsageResult // by Held.ID: who waits for the answer; each has room for it
}

type frame struct {
	kind    control.Type
	payload []byte
}

// protocolError means that a worker sent a message that it may not send.
type protocolError struct{ what string }

func (e *protocolError) Error() string { return "worker broke the protocol: " + e.what }

func (w *worker) done() <-chan struct{} { return w.ended }

func (w *worker) err() error { return w.endErr }

func (w *worker) info() processInfo {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.facts
}

// drain implements process. It only records the timeout for loop, because its caller
// holds the tenant's lock.
func (w *worker) drain(timeout time.Duration) {
	w.mu.Lock()
	by := time.Now().Add(timeout)
	if !w.want.drain || by.Before(w.want.by) {
		w.want.drain, w.want.by, w.want.in = true, by, timeout
	}
	w.mu.Unlock()
	w.sync()
}

// kill implements process.
func (w *worker) kill() { w.process.Kill() }

// sync implements process. It makes loop check the policy and the timeout that drain
// recorded.
func (w *worker) sync() {
	select {
	case w.kick <- struct{}{}:
	default: // loop is about to check anyway
	}
}

// applied implements process.
func (w *worker) applied() (uint64, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.facts.rev, w.changed
}

func (w *worker) setApplied(rev uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.facts.rev = rev
	close(w.changed)
	w.changed = make(chan struct{})
}

// loop handles the messages of a worker that serves. It returns nil if the worker was
// told to end and has reported that it is done.
func (w *worker) loop() error {
	var policyAlarm, drainAlarm, goneAlarm <-chan time.Time
	var pending []byte
	gone := w.process.Done()
	for {
		in, out := w.frames, chan<- []byte(nil)
		if pending != nil {
			in, out = nil, w.batches // read nothing more from this worker until the batch is taken
		}
		select {
		case f, ok := <-in:
			if !ok {
				return w.lastWords()
			}
			if f.kind == control.TypeReceipts && !w.drained {
				pending = f.payload
				continue
			}
			if err := w.hear(f); err != nil {
				return err
			}
			if policyAlarm != nil && w.info().rev == w.sentRev {
				policyAlarm = nil
			}
		case out <- pending:
			pending = nil
		case <-w.kick:
			if !w.drainSent {
				sent, err := w.pushPolicy()
				if err != nil {
					return err
				}
				if sent && policyAlarm == nil {
					policyAlarm = time.After(w.env.cfg.ConfigTimeout)
				}
			}
			var err error
			if drainAlarm, err = w.pushDrain(drainAlarm); err != nil {
				return err
			}
		case <-policyAlarm:
			return fmt.Errorf("worker did not apply policy %d within %s", w.sentRev, w.env.cfg.ConfigTimeout)
		case <-drainAlarm:
			return errors.New("worker did not drain in time")
		case err := <-w.failed:
			return err
		case <-gone: // its last messages may still be in the socket
			gone, goneAlarm = nil, time.After(exitSlack)
		case <-goneAlarm:
			return w.lastWords()
		}
	}
}

// hear handles one message of any type but receipts.
func (w *worker) hear(f frame) error {
	switch {
	case w.drained:
		return &protocolError{fmt.Sprintf("message type %d after drained", f.kind)}
	case f.kind == control.TypeFatal:
		return fatal(f.payload)
	case f.kind == control.TypeTenantConfigApplied:
		m, err := control.Decode[control.TenantConfigApplied](f.payload)
		if err != nil {
			return &protocolError{err.Error()}
		}
		if have := w.info().rev; m.Rev < have || m.Rev > w.sentRev {
			return &protocolError{fmt.Sprintf("policy %d applied, between %d and %d expected", m.Rev, have, w.sentRev)}
		}
		w.setApplied(m.Rev)
		return nil
	case f.kind == control.TypeStatus:
		if len(f.payload) > control.MaxStatus {
			return &protocolError{fmt.Sprintf("status of %d bytes", len(f.payload))}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.facts.measured = f.payload
		return nil
	case f.kind == control.TypeReport && w.env.cfg.Tuning.ReportMetrics:
		if len(f.payload) <= control.MaxReport && w.reports.Allow() {
			w.env.cfg.Report(w.id, f.payload)
		}
		return nil
	case f.kind == control.TypeArchiveDue:
		select {
		case w.filling <- struct{}{}:
		default: // archive is about to look anyway
		}
		return nil
	case f.kind == control.TypeSliceUsageResult:
		return w.charged(f.payload)
	case f.kind == control.TypeDrained && w.drainSent:
		if _, err := control.Decode[control.Drained](f.payload); err != nil {
			return &protocolError{err.Error()}
		}
		w.drained = true
		return nil
	}
	return &protocolError{fmt.Sprintf("message type %d while serving", f.kind)}
}

// fatal returns the error that a worker reports before it ends. The text is quoted and
// cut, because it comes from the sandbox.
func fatal(payload []byte) error {
	m, err := control.Decode[control.Fatal](payload)
	if err != nil {
		return &protocolError{err.Error()}
	}
	cut := func(s string) string { return s[:min(len(s), maxFatalText)] }
	err = fmt.Errorf("worker cannot serve: %q: %q", cut(m.Reason), cut(m.Detail))
	if m.Reason == string(bulkhead.CodeLogDamaged) {
		return bulkhead.NewError(bulkhead.CodeLogDamaged, bulkhead.CodeLogDamaged.Message()).WithCause(err)
	}
	return err
}

// pushPolicy sends the current policy if the worker has an older one, and reports
// whether it did. It changes the egress allow-list first, so that a removed provider is
// out of reach whatever the worker does.
func (w *worker) pushPolicy() (sent bool, err error) {
	rev, ok := w.env.rev(w.id)
	if !ok || rev <= w.sentRev {
		return false, nil
	}
	p, err := w.policy()
	if err != nil {
		if errors.Is(err, ErrNoTenant) {
			return false, nil // deleted: it is about to be drained
		}
		return false, err
	}
	w.sentRev = p.Rev
	return true, w.ch.control.Send(control.TypeTenantConfig, p)
}

// pushDrain tells the worker to drain if drain was called. It returns a timer for when
// the worker must have ended: a little after the worker's own deadline, or at once if
// the timeout is 0.
func (w *worker) pushDrain(alarm <-chan time.Time) (<-chan time.Time, error) {
	w.mu.Lock()
	want := w.want
	w.mu.Unlock()
	if !want.drain {
		return alarm, nil
	}
	slack := exitSlack
	if want.in <= 0 {
		slack = 0 // end the worker at once
	}
	alarm = time.After(time.Until(want.by) + slack)
	if w.drainSent {
		return alarm, nil
	}
	w.drainSent = true
	return alarm, w.ch.control.Send(control.TypeDrain, control.Drain{Timeout: want.in})
}

// lastWords returns nil if the worker had drained before it closed the connection, and
// otherwise an error that says how the worker ended.
func (w *worker) lastWords() error {
	if errors.Is(w.readErr, control.ErrFrame) {
		return &protocolError{w.readErr.Error()}
	}
	select {
	case <-w.process.Done():
	case <-time.After(exitSlack):
		if w.drained {
			return nil
		}
		return errors.New("worker closed its control socket")
	}
	if w.drained {
		return nil
	}
	return fmt.Errorf("worker ended: %s", w.process.Exit())
}

// finish kills the process, ends everything that serves it, and makes err the result of
// the worker. It is called once.
func (w *worker) finish(err error) {
	w.process.Kill()
	<-w.process.Done()
	close(w.stop)
	w.ch.control.Close()
	close(w.batches)
	w.cancel()
	w.plugins.close()
	_ = w.ch.logs.SetReadDeadline(time.Now().Add(logSlack))
	w.helpers.Wait()
	w.ch.close()
	if err == nil && w.booked {
		err = w.env.dirs.clearUnbooked(w.id)
	}
	w.endErr = err
	close(w.ended)
}

// read passes messages from the control socket to loop.
func (w *worker) read() {
	defer close(w.frames)
	for {
		kind, payload, err := w.ch.control.Receive()
		if err != nil {
			w.readErr = err
			return
		}
		select {
		case w.frames <- frame{kind, payload}:
		case <-w.stop:
			return
		}
	}
}

// book books the batches in order and acknowledges them to the worker. If a batch is
// refused, the worker is ended: the batch is forged or out of order, and the worker
// would send it again for ever.
func (w *worker) book() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w.helpers.Go(func() {
		select {
		case <-ctx.Done():
			return
		case <-w.stop:
		}
		select {
		case <-ctx.Done():
		case <-time.After(bookSlack):
			cancel()
		}
	})
	for raw := range w.batches {
		seq, err := w.env.books.Commit(ctx, w.id, raw)
		if err != nil {
			w.booked = false
			w.fail(fmt.Errorf("book receipts: %w", err))
			continue
		}
		// An error does no harm: if the worker misses this, Serve tells
		// the next one.
		_ = w.ch.control.Send(control.TypeAck, control.Ack{Seq: seq})
	}
}

// queryClient returns a client for the query socket of p that does not keep p awake.
func queryClient(p process) *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", p.info().queries)
	}}}
}

// archivePause is how long archive waits after an error.
const archivePause = 10 * time.Second

// archive has receipts archived whenever the worker's journal fills with them, until the worker ends.
func (w *worker) archive() {
	for {
		select {
		case <-w.filling:
		case <-w.lifetime.Done():
			return
		}
		for {
			err := w.env.cfg.Archive(w.lifetime, w.id, queryClient(w))
			if err == nil || w.lifetime.Err() != nil {
				break
			}
			w.log.Warn("archive receipts: the journal cannot drop them", zap.Error(err))
			select {
			case <-time.After(archivePause):
			case <-w.lifetime.Done():
			}
		}
	}
}

// fail makes loop return err and so ends the worker. Only the first error counts.
func (w *worker) fail(err error) {
	select {
	case w.failed <- err:
	default:
	}
}

// serveEgress serves the broker socket.
func (w *worker) serveEgress(ctx context.Context, e *egress.Tenant) {
	if err := e.Serve(ctx, w.ch.broker, w.plugins); err != nil {
		w.fail(&protocolError{err.Error()})
	}
}
