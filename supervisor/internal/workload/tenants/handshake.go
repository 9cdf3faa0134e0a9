package tenants

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
)

// maxJournalTakeoverAttempts limits how many epochs (fencing numbers for a tenant's journal) one worker start may try.
// Another attempt is needed whenever a replica has already promised a higher epoch. The limit exceeds the
// number of replicas, so each can refuse once.
const maxJournalTakeoverAttempts = 8

// handshake exchanges the first messages with a new process, until the process is ready:
//
//	Start -> Hello -> (Raft: BeginEpoch) -> (replicas: Failover) -> Serve -> Ready
func (w *worker) handshake(ctx context.Context, dataKey []byte, onEpoch func(bulkhead.Epoch)) error {
	if err := w.sendStart(dataKey); err != nil {
		return err
	}
	if err := w.env.dirs.markUncommittedUsage(w.id); err != nil {
		return err
	}
	hello, err := expectMessage[control.Hello](ctx, w, control.TypeHello)
	if err != nil {
		return err
	}
	if len(hello.PublicKey) != ed25519.PublicKeySize {
		return &protocolError{fmt.Sprintf("public key of %d bytes", len(hello.PublicKey))}
	}

	serve, err := w.takeOverJournal(ctx, hello.PublicKey, onEpoch)
	if err != nil {
		return err
	}
	if err := w.conns.control.Send(control.TypeServe, serve); err != nil {
		return w.explainSendError(err)
	}
	ready, err := expectMessage[control.Ready](ctx, w, control.TypeReady)
	if err != nil {
		return err
	}
	if ready.Epoch != serve.Epoch {
		return &protocolError{fmt.Sprintf("ready for epoch %d, not %d", ready.Epoch, serve.Epoch)}
	}

	w.mu.Lock()
	w.description.epoch = serve.Epoch
	w.description.replicated = serve.Replicated
	w.description.sandboxLayers = truncateSandboxLayerReports(hello.Layers)
	w.description.configRev = w.sentConfigRev
	w.mu.Unlock()
	w.process.Ready()
	w.notifyChanged() // the configuration may have changed during the handshake
	return nil
}

// sendStart sends the first message, with the data key and the tenant's configuration.
func (w *worker) sendStart(dataKey []byte) error {
	config, err := w.loadConfig()
	if err != nil {
		return err
	}
	w.sentConfigRev = config.Rev

	caBundle := w.env.cfg.CABundle()
	err = w.conns.control.Send(control.TypeStart, control.Start{
		Tenant:       w.id,
		Node:         w.env.cfg.Node,
		DataKey:      dataKey,
		Sandbox:      w.env.cfg.Sandbox,
		TenantConfig: config,
		CABundle:     caBundle,
		Tuning:       w.env.cfg.Tuning,
	})
	if err != nil {
		return w.explainSendError(err)
	}
	w.tasks.Go(func() { w.monitorDiskUsageAndCABundle(caBundle) })
	return nil
}

// takeOverJournal begins an epoch, fails the journal over to this node and returns the Serve message. If a
// replica has promised a newer epoch, because an older state was restored, it tries again with an epoch
// above that one. The state refuses any epoch that this node may not begin.
func (w *worker) takeOverJournal(ctx context.Context, publicKey []byte, onEpoch func(bulkhead.Epoch)) (control.Serve, error) {
	// If the journal has no replicas, only the tenant's epoch file still has the highest epoch used after an older
	// snapshot was restored.
	after, _ := w.env.dirs.readEpoch(w.id)
	for attempt := 1; ; attempt++ {
		serve, err := w.beginEpoch(ctx, publicKey, after, onEpoch)
		if err != nil {
			return control.Serve{}, err
		}
		serve.Replicated, err = w.startReplication(ctx, serve.Epoch)
		superseded, ok := errors.AsType[*EpochSupersededError](err)
		if !ok || superseded.Promised < serve.Epoch || attempt == maxJournalTakeoverAttempts {
			return serve, err
		}

		after = superseded.Promised
		w.log.Warn("replicas of the journal have promised a newer epoch than the state has; beginning a higher one",
			zap.Uint64("epoch", uint64(serve.Epoch)), zap.Uint64("promised", uint64(after)))
	}
}

// beginEpoch begins an epoch above after, which fences every earlier process of the tenant. If the
// outcome is unknown, the start fails. The next process has a new key, so it cannot be mistaken for
// this one.
func (w *worker) beginEpoch(
	ctx context.Context, publicKey []byte, after bulkhead.Epoch, onEpoch func(bulkhead.Epoch),
) (control.Serve, error) {
	cmd := &command.BeginEpoch{Tenant: w.id, Node: w.env.cfg.Node, PublicKey: publicKey, After: after}
	epoch, err := propose[bulkhead.Epoch](ctx, w.env.cluster, cmd)
	if err != nil {
		return control.Serve{}, fmt.Errorf("begin epoch: %w", err)
	}
	onEpoch(epoch)

	previous, exclusiveSince := w.env.dirs.readEpoch(w.id)
	if epoch != previous+1 {
		exclusiveSince = time.Now().UnixMilli() // another node may have run the tenant in between
	}
	if err := w.env.dirs.writeEpoch(w.id, epoch, exclusiveSince); err != nil {
		return control.Serve{}, err
	}

	tenant, ok := w.env.cluster.State().View().Tenant(w.id)
	if !ok || tenant.Epoch != epoch {
		return control.Serve{}, errors.New("begin epoch: another process of the tenant has begun a newer one")
	}
	return control.Serve{Epoch: epoch, AppliedSeq: tenant.AppliedSeq, Frontier: tenant.Frontier, ExclusiveSince: exclusiveSince}, nil
}

// expectMessage waits for a message of the given type during the handshake and decodes it.
func expectMessage[T any](ctx context.Context, w *worker, want control.Type) (T, error) {
	payload, err := w.waitForMessage(ctx, want)
	if err != nil {
		var zero T
		return zero, err
	}
	return decodeMessage[T](payload)
}

// waitForMessage returns the payload of the next message, which must be of the given type. The worker
// replays its journal before it is ready, so receipts and requests to archive them may precede Ready.
func (w *worker) waitForMessage(ctx context.Context, want control.Type) ([]byte, error) {
	for {
		var msg frame
		var open bool
		select {
		case msg, open = <-w.frames:
		case err := <-w.taskErrors:
			return nil, err
		case <-ctx.Done():
			return nil, startAbortedError(ctx)
		}

		switch {
		case !open:
			return nil, fmt.Errorf("before it was ready: %w", w.exitReason())
		case msg.kind == want:
			return msg.payload, nil
		case msg.kind == control.TypeFatal:
			return nil, decodeWorkerFatalError(msg.payload)
		case msg.kind == control.TypeReceipts && want == control.TypeReady:
			if err := w.queueReceiptBatch(ctx, msg.payload); err != nil {
				return nil, err
			}
		case msg.kind == control.TypeArchiveDue && want == control.TypeReady:
			signal(w.archiveRequested)
		default:
			return nil, &protocolError{fmt.Sprintf("message type %d instead of %d", msg.kind, want)}
		}
	}
}

// queueReceiptBatch passes a batch of receipts to commitReceiptBatches during the handshake.
func (w *worker) queueReceiptBatch(ctx context.Context, batch []byte) error {
	select {
	case w.receiptBatches <- batch:
		return nil
	case err := <-w.taskErrors:
		return err
	case <-ctx.Done():
		return startAbortedError(ctx)
	}
}

// startAbortedError returns the error for a start whose context has ended.
func startAbortedError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errors.New("worker was not ready in time")
	}
	return fmt.Errorf("the start was canceled: %w", ctx.Err())
}

// explainSendError returns the exit status of the process, which is more useful than the error of a
// broken socket. It returns sendErr if the process is still running.
func (w *worker) explainSendError(sendErr error) error {
	select {
	case <-w.process.Done():
		return fmt.Errorf("worker ended: %s", w.process.Exit())
	case <-time.After(workerExitGracePeriod):
		return sendErr
	}
}

// truncateSandboxLayerReports limits the number of sandbox layers that a worker reports, and the length of their texts.
func truncateSandboxLayerReports(layers []control.Layer) []control.Layer {
	const maxLayers, maxText = 32, 200
	layers = layers[:min(len(layers), maxLayers)]
	for i := range layers {
		layers[i].Name = truncateText(layers[i].Name, maxText)
		layers[i].Detail = truncateText(layers[i].Detail, maxText)
	}
	return layers
}
