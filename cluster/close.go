package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

var errClosed = errors.New("the node is closed")

// These timeouts limit how long shutdown waits for pending raft calls, before and after raft itself
// is shut down. Raft drops some queued calls at shutdown. Their goroutines then block forever, which
// is harmless.
const (
	pendingCallsTimeoutBeforeShutdown = 100 * time.Millisecond
	pendingCallsTimeoutAfterShutdown  = 5 * time.Second
)

// spawn runs fn in a goroutine that Close waits for. It returns false if the node is
// closed.
func (n *Node) spawn(fn func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	n.raftCalls.Go(fn)
	return true
}

// callRaft runs a blocking raft call in a goroutine, so that the caller can return when ctx is done;
// raft calls cannot be canceled. op names the call in errors. The error has kind Unavailable if the
// call had no effect, and wraps ErrUnknownOutcome if it may have had one.
func (n *Node) callRaft(ctx context.Context, op string, call func() error) error {
	result := make(chan error, 1)
	if !n.spawn(func() { result <- call() }) {
		return unavailableError(errClosed)
	}
	select {
	case err := <-result:
		switch {
		case err == nil:
			return nil
		case raftCallHadNoEffect(err):
			return unavailableError(fmt.Errorf("%s: %w", op, err))
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
			return fmt.Errorf("%s: %w: %w", op, ErrUnknownOutcome, err)
		}
		return fmt.Errorf("%s: %w", op, err)
	case <-n.failedCh:
		return fmt.Errorf("%s: %w: %w", op, ErrUnknownOutcome, errStopped)
	case <-n.done: // raft may drop the call
		return fmt.Errorf("%s: %w: %w", op, ErrUnknownOutcome, errClosed)
	case <-ctx.Done():
		return fmt.Errorf("%s: %w: %w", op, ErrUnknownOutcome, ctx.Err())
	}
}

// raftCallHadNoEffect reports whether an error from raft guarantees that the call had no effect.
func raftCallHadNoEffect(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrAbortedByRestore)
}

// Close stops the node gracefully. A leader first transfers its leadership. The node then takes a
// snapshot, so that the next start has few entries to replay. Later calls return the first result.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		if n.raft != nil && n.stopReason() == nil {
			n.stepDown()
			n.trySnapshot()
		}
		n.closeErr = n.close()
	})
	return n.closeErr
}

// Abort stops the node immediately, as in a crash, without a leadership transfer or a snapshot. It is
// for processes that must not continue and for crash tests.
func (n *Node) Abort() error {
	n.closeOnce.Do(func() { n.closeErr = n.close() })
	return n.closeErr
}

// stepDown transfers the leadership to another voter if this node is the leader and there is one.
func (n *Node) stepDown() {
	if _, self := n.Leader(); !self || n.countOtherVoters() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 4*n.cfg.scaleDuration(heartbeatTimeout))
	defer cancel()
	if err := n.TransferLeadership(ctx); err != nil {
		n.cfg.Log.Warn("transfer leadership", zap.Error(err))
	}
}

// close implements Close and Abort. If the node has failed, it waits at most StallTimeout.
func (n *Node) close() error {
	n.mu.Lock()
	n.closed = true
	var timeout <-chan time.Time // stays nil, and so never fires, unless the node has failed
	if n.failureErr != nil {
		timeout = time.After(n.cfg.StallTimeout)
	}
	n.mu.Unlock()
	close(n.done)
	ended := make(chan error, 1)
	go func() { ended <- n.shutdown() }()
	select {
	case err := <-ended:
		if err != nil {
			return fmt.Errorf("close cluster node: %w", err)
		}
		return nil
	case <-timeout: // a write is stuck in the kernel and ends only with the process
		return errors.New("close cluster node: the disk is not responding")
	}
}

// shutdown closes the connections, raft and the disk, in that order.
func (n *Node) shutdown() error {
	var err error
	if n.raftConns != nil { // close the connections first, so that other nodes stop relying on this node
		err = n.raftConns.Close()
	}
	callsDone := make(chan struct{})
	go func() { n.raftCalls.Wait(); close(callsDone) }()
	waitAtMost(callsDone, pendingCallsTimeoutBeforeShutdown)
	if n.raft != nil {
		err = errors.Join(err, n.raft.Shutdown().Error())
	}
	n.backgroundTasks.Wait()
	waitAtMost(callsDone, pendingCallsTimeoutAfterShutdown)
	if n.disk != nil {
		err = errors.Join(err, n.disk.close())
	}
	return err
}

// waitAtMost waits until done is closed or the limit has passed.
func waitAtMost(done <-chan struct{}, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}
