// Package daemon is the main loop of a worker process, which serves one tenant for one epoch.
//
// The worker is driven by messages on its control socket. After Start, it enters the sandbox and replies
// with Hello. After Serve, it opens the tenant's journal, recovers its state and serves requests. It exits
// after Drain, or when the supervisor closes the socket.
//
// The order of these steps provides three guarantees:
//
//   - The tenant's files are not read before the sandbox is in place and the epoch is committed. Until
//     then, another node may own the journal.
//   - No request is served before the epoch's first record is in the journal and its replicas.
//   - All state that must survive is in the journal, so the process can safely be killed at any time.
package daemon

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/internal/sandbox"

	"go.uber.org/zap"
)

// Grace periods for running requests when the worker stops without a Drain message.
const (
	graceAfterSupervisorExit = 10 * time.Second // grace period after the supervisor has exited
	graceAfterJournalFailure = time.Second      // after a disk error in the journal, requests only need time to report the error
)

// worker is the state of the worker process. Only the control loop writes its fields.
type worker struct {
	// Dependencies on the process environment, which tests replace.
	control         *control.Conn
	applySandbox    func(control.Sandbox) ([]control.Layer, error) // enters the sandbox
	openSockets     func() (sockets, error)
	openReplicaConn func() (io.ReadWriteCloser, error) // called only if the journal has replicas
	mmapNodeLease   func() (*lease.Page, error)        // called before the sandbox is entered
	disk            journal.FS                         // nil for the real file system

	startMessage    control.Start
	log             *zap.Logger
	signingKey      ed25519.PrivateKey // signs receipt batches; generated for each process
	lease           *lease.Page
	accountant      *accounting.Accountant // nil until the Serve message
	responseIDCodec *call.ResponseIDCodec  // nil until the Serve message
	service         *service               // nil until the Serve message, and again after drain

	background sync.WaitGroup
}

// Run runs the worker and returns the exit code of the process. The code is 0 after a drain or the
// supervisor's exit. It is 1 after an error, which Run first reports on the control socket.
func Run() int {
	w := &worker{
		control:         control.NewConn(os.NewFile(control.FDControl, "control")),
		applySandbox:    func(s control.Sandbox) ([]control.Layer, error) { return sandbox.Apply(s, sandbox.Worker) },
		openSockets:     inheritedSockets,
		openReplicaConn: func() (io.ReadWriteCloser, error) { return os.NewFile(control.FDReplica, "replica"), nil },
		mmapNodeLease:   mmapInheritedNodeLease,
	}
	return w.run()
}

// run is like Run, but uses the dependencies in w.
func (w *worker) run() int {
	if err := w.startAndServe(); err != nil {
		var f *fatalError
		if !errors.As(err, &f) {
			f = &fatalError{reason: "internal", err: err}
		}
		_ = w.control.Send(control.TypeFatal, control.Fatal{Reason: f.reason, Detail: f.err.Error()})
		if w.log != nil {
			w.log.Error("worker is exiting", zap.String("reason", f.reason), zap.Error(f.err))
		}
		return 1
	}
	return 0
}

// mmapInheritedNodeLease maps the shared memory page in which the supervisor publishes when this node's lease to serve
// requests expires. The process inherits the page as control.FDLease.
func mmapInheritedNodeLease() (*lease.Page, error) {
	f := os.NewFile(control.FDLease, "lease")
	defer f.Close()
	return lease.Map(f)
}

// fatalError is an error that stops the worker. reason is the short code that operators see.
type fatalError struct {
	reason string
	err    error
}

func (e *fatalError) Error() string { return e.reason + ": " + e.err.Error() }

func (e *fatalError) Unwrap() error { return e.err }

func newFatalError(reason string, err error) error { return &fatalError{reason, err} }

// startAndServe performs the handshake with the supervisor, enters the sandbox and runs the control loop.
func (w *worker) startAndServe() error {
	if err := w.receiveStart(); err != nil {
		return err
	}
	var err error
	if w.lease, err = w.mmapNodeLease(); err != nil {
		return newFatalError("lease", err)
	}
	defer w.lease.Close() // runs after drain, when no request can read the page anymore
	layers, err := w.applySandbox(w.startMessage.Sandbox)
	if err != nil {
		return newFatalError("missing_layer", err)
	}

	defer w.drain(0) // settles running requests even after an error
	public, signer, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return fmt.Errorf("generate receipt key: %w", err)
	}
	w.signingKey = signer
	hello := control.Hello{PublicKey: public, Layers: layers}
	if err := w.control.Send(control.TypeHello, hello); err != nil {
		return fmt.Errorf("send hello: %w", err)
	}
	return w.controlLoop()
}

// receiveStart reads the Start message, and sets up the logger and the garbage collector accordingly.
func (w *worker) receiveStart() error {
	t, raw, err := w.control.Receive()
	if err != nil {
		return fmt.Errorf("receive start: %w", err)
	}
	if t != control.TypeStart {
		return fmt.Errorf("first message has type %d instead of Start", t)
	}
	if w.startMessage, err = control.Decode[control.Start](raw); err != nil {
		return fmt.Errorf("decode start: %w", err)
	}
	w.log = newLogger(w.startMessage.Tuning.LogLevel)
	// Leave headroom, so that the garbage collector runs before the kernel enforces the memory limit.
	debug.SetMemoryLimit(cmp.Or(w.startMessage.Tuning.MemoryBytes, defaultMemory) / 3 * 2)
	return nil
}

// openAccountant opens the tenant's journal, which this process owns once it has received Serve. It then
// erases the data key from w.start.
func (w *worker) openAccountant(replicated bool) error {
	var replicaConn io.ReadWriteCloser
	if replicated {
		var err error
		if replicaConn, err = w.openReplicaConn(); err != nil {
			return fmt.Errorf("open replication socket: %w", err)
		}
	}

	dir := sandbox.DataPath(w.startMessage.Sandbox, sandbox.Worker)
	tuning := w.startMessage.Tuning
	accountant, err := accounting.Open(accounting.Config{
		Tenant: w.startMessage.Tenant, Dir: filepath.Join(dir, "journal"), RequestLogDir: filepath.Join(dir, "requestlog"),
		DataKey: w.startMessage.DataKey, SegmentBytes: tuning.SegmentBytes, MaxBytes: tuning.MaxJournalBytes, MinFree: tuning.MinFreeBytes,
		ReplayBytes: tuning.MaxJournalBytes / 4, QueueLen: tuning.QueueLen,
		TenantConfig: &w.startMessage.TenantConfig, ReplicaConn: replicaConn, FS: w.disk, Log: w.log,
	})
	if err == nil {
		w.responseIDCodec, err = call.NewResponseIDCodec(w.startMessage.DataKey, w.startMessage.Tenant)
	}
	clear(w.startMessage.DataKey)
	switch {
	case errors.Is(err, accounting.ErrDamaged):
		return newFatalError("log_damaged", err)
	case errors.Is(err, accounting.ErrLowSpace):
		return newFatalError("low_disk", err)
	case err != nil:
		return newFatalError("journal", err)
	}
	w.accountant = accountant
	return nil
}

// controlMessage is the result of one read from the control socket.
type controlMessage struct {
	kind control.Type
	raw  []byte
	err  error
}

// receiveLoop sends the supervisor's messages to out. It returns after it has sent a read error, or when done
// is closed.
func (w *worker) receiveLoop(out chan<- controlMessage, done <-chan struct{}) {
	for {
		t, raw, err := w.control.Receive()
		select {
		case out <- controlMessage{t, raw, err}:
		case <-done:
			return
		}
		if err != nil {
			return
		}
	}
}

// controlLoop handles the supervisor's messages until the worker has drained, the supervisor has exited, or a disk
// error has made the journal unwritable.
func (w *worker) controlLoop() error {
	messages, done := make(chan controlMessage), make(chan struct{})
	defer close(done)
	go w.receiveLoop(messages, done) // may stay blocked in Receive until the process exits
	for {
		var m controlMessage
		select {
		case <-w.journalFailed():
			err := newFatalError("journal_poisoned", accounting.ErrPoisoned)
			return errors.Join(err, w.drain(graceAfterJournalFailure))
		case m = <-messages:
		}

		switch {
		case errors.Is(m.err, io.EOF), errors.Is(m.err, net.ErrClosed):
			return w.drain(graceAfterSupervisorExit)
		case m.err != nil:
			return fmt.Errorf("receive: %w", m.err)
		case m.kind == control.TypeDrain:
			return w.handleDrain(m.raw)
		}
		if err := w.handleMessage(m); err != nil {
			return err
		}
	}
}

// handleMessage dispatches a message other than Drain.
func (w *worker) handleMessage(m controlMessage) error {
	switch m.kind {
	case control.TypeServe:
		return w.handleServe(m.raw)
	case control.TypeTenantConfig:
		return w.handleTenantConfig(m.raw)
	case control.TypeAck:
		return w.handleAck(m.raw)
	case control.TypeSliceUsage:
		return w.handleSliceUsage(m.raw)
	case control.TypeRootCAs:
		return w.handleRootCAs(m.raw)
	default:
		return fmt.Errorf("unexpected message of type %d", m.kind)
	}
}

// handleDrain shuts the worker down and replies with Drained.
func (w *worker) handleDrain(raw []byte) error {
	m, err := control.Decode[control.Drain](raw)
	if err != nil {
		return fmt.Errorf("decode drain: %w", err)
	}
	if err := w.drain(m.Timeout); err != nil {
		return err
	}
	return w.control.Send(control.TypeDrained, control.Drained{HeadSeq: w.lastSeq()})
}

// journalFailed returns a channel that is closed once a disk error has made the journal unwritable, or nil if the
// journal is not open yet.
func (w *worker) journalFailed() <-chan struct{} {
	if w.accountant == nil {
		return nil
	}
	return w.accountant.Poisoned()
}

// lastSeq returns the newest durable journal record, or 0 if the journal is not open yet.
func (w *worker) lastSeq() uint64 {
	if w.accountant == nil {
		return 0
	}
	return w.accountant.LastSeq()
}

// handleServe handles the supervisor's Serve message. It opens the journal, recovers from it, starts accepting
// requests and replies with Ready.
func (w *worker) handleServe(raw []byte) error {
	if w.accountant != nil {
		return errors.New("second serve message")
	}
	m, err := control.Decode[control.Serve](raw)
	if err != nil {
		return fmt.Errorf("decode serve: %w", err)
	}
	if err := w.openAccountant(m.Replicated); err != nil {
		return err
	}

	err = w.accountant.Begin(accounting.Epoch{
		Number: m.Epoch, AppliedSeq: m.AppliedSeq, Frontier: m.Frontier, ExclusiveSince: m.ExclusiveSince,
	})
	switch {
	case errors.Is(err, accounting.ErrDamaged):
		return newFatalError("log_damaged", err)
	case accounting.IsReplicationTimeout(err):
		return newFatalError("replicas_unavailable", err)
	case err != nil:
		return newFatalError("recovery", err)
	}
	if w.service, err = newService(w); err != nil {
		return err
	}
	return w.control.Send(control.TypeReady, control.Ready{Epoch: m.Epoch})
}

// handleTenantConfig applies a new configuration and confirms its revision to the supervisor.
func (w *worker) handleTenantConfig(raw []byte) error {
	cfg, err := control.Decode[control.TenantConfig](raw)
	if err != nil {
		return fmt.Errorf("decode tenant configuration: %w", err)
	}
	if w.service == nil {
		return errors.New("received a tenant configuration before Serve")
	}
	w.accountant.SetTenantConfig(&cfg)
	w.service.setTenantConfig(&cfg)
	return w.control.Send(control.TypeTenantConfigApplied, control.TenantConfigApplied{Rev: cfg.Rev})
}

// handleRootCAs replaces the root certificates for connections to providers.
func (w *worker) handleRootCAs(raw []byte) error {
	m, err := control.Decode[control.RootCAs](raw)
	if err != nil {
		return fmt.Errorf("decode root certificates: %w", err)
	}
	w.startMessage.CABundle = m.CABundle
	if w.service != nil {
		w.service.upstreamConnPool.SetRoots(certPool(m.CABundle))
	}
	return nil
}

// handleAck records that the ledger has committed a batch of receipts.
func (w *worker) handleAck(raw []byte) error {
	a, err := control.Decode[control.Ack](raw)
	if err != nil {
		return fmt.Errorf("decode ack: %w", err)
	}
	if w.accountant == nil {
		return errors.New("received an acknowledgment before Serve")
	}
	return w.accountant.Ack(a.Seq)
}

// handleSliceUsage starts charging the tenant for an interval of GPU slice usage.
func (w *worker) handleSliceUsage(raw []byte) error {
	usage, err := control.Decode[control.SliceUsage](raw)
	if err != nil {
		return fmt.Errorf("decode slice usage: %w", err)
	}
	if w.service == nil {
		return errors.New("received slice usage before Serve")
	}
	w.service.chargeSliceUsage(usage)
	return nil
}

// drain gives running requests up to grace to finish, sends the remaining receipts, and closes the
// Accountant. It is idempotent.
func (w *worker) drain(grace time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	if w.service != nil {
		w.service.close(ctx)
		w.service = nil
	}
	w.background.Wait()
	if w.accountant == nil {
		return nil
	}
	if err := w.accountant.Close(); err != nil {
		return fmt.Errorf("close accountant: %w", err)
	}
	return nil
}
