package replica

import (
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// Errors that callers must distinguish. Store.Failover wraps them in a *bulkhead.Error of kind
// Unavailable, with the error code given in parentheses.
var (
	// ErrNoQuorum (no_quorum) means that too few voters responded.
	ErrNoQuorum = errors.New("too few journal replicas responded")
	// ErrDamaged (log_damaged) means that a replica is damaged. From Failover, it means that
	// enough voters responded but too many of their replicas are damaged.
	ErrDamaged = errors.New("journal replica is damaged")
	// ErrBehindLedger (behind_ledger) means that the usage ledger in the Raft state has committed a record that is
	// missing even from the most advanced replica.
	ErrBehindLedger = errors.New("the most advanced journal replica is behind the ledger")
	// ErrFenced (fenced) means that a newer epoch has begun: another worker has taken over the journal, so
	// the caller may no longer write to it.
	ErrFenced = errors.New("a newer epoch has begun")
	// ErrWrongDisk means that the node's disk ID differs from the ID in the request.
	ErrWrongDisk = errors.New("disk ID does not match")
	// ErrPosition means that a request refers to a journal position that is not the replica's end or is not
	// part of the replica's history.
	ErrPosition = errors.New("replica position does not match")
	// ErrLowSpace (low_space) means that there is no space for the next segment.
	ErrLowSpace = errors.New("no space for the replica")
	// ErrPoisoned (log_poisoned) means that a write or sync failed. The tenant's replica is
	// unavailable until the process is restarted.
	ErrPoisoned = errors.New("replica is poisoned by a disk error")
	// ErrBusy (log_busy) means that a worker on this node is using the journal.
	ErrBusy = errors.New("the journal is in use on this node")
	// ErrProtocol means that a frame is malformed or not allowed at this point.
	ErrProtocol = errors.New("protocol violation")
	// ErrExpired means that retention has removed the requested records.
	ErrExpired = errors.New("records were removed by retention")
	// ErrClosed means that the store has been closed.
	ErrClosed = errors.New("replica store is closed")
)

// errDiskWrite means that a write, sync, rename or removal failed, so the disk's contents are unknown.
var errDiskWrite = errors.New("disk error")

// wireErrors maps the codes in error frames to the errors that they stand for.
var wireErrors = map[byte]error{
	1: ErrFenced, 2: ErrWrongDisk, 3: ErrPosition, 4: ErrLowSpace, 5: ErrPoisoned,
	6: ErrBusy, 7: ErrProtocol, 8: ErrExpired, 9: ErrDamaged, 10: ErrClosed,
}

// fencedError wraps ErrFenced and carries the newest epoch (fencing token) that this node has accepted; it
// rejects all requests of older epochs.
type fencedError struct{ promisedEpoch bulkhead.Epoch }

func (f *fencedError) Unwrap() error { return ErrFenced }

func (f *fencedError) Error() string {
	return fmt.Sprintf("%v: %d is promised", ErrFenced, f.promisedEpoch)
}

// PromisedEpoch returns the newer epoch (fencing token) that a replica had already accepted when Failover
// failed with ErrFenced, and 0 for any other error. The epoch can be higher than every epoch in the cluster
// state if that state was restored from an older snapshot.
func PromisedEpoch(err error) bulkhead.Epoch {
	var own *fencedError
	if errors.As(err, &own) {
		return own.promisedEpoch
	}
	var peer *peerError
	if errors.As(err, &peer) && errors.Is(peer, ErrFenced) {
		return peer.promisedEpoch
	}
	return 0
}

const unknownErrorCode = 255

// errOtherPeerError stands for a peer's error that has no code in wireErrors.
var errOtherPeerError = errors.New("request failed on the peer")

// peerError is the error that a peer sent in an error frame.
type peerError struct {
	code          byte
	promisedEpoch bulkhead.Epoch // the peer rejects requests of epochs below this one; 0 if unknown
	text          string         // the peer's error message, for logs
}

func (e *peerError) Unwrap() error {
	if err, ok := wireErrors[e.code]; ok {
		return err
	}
	return errOtherPeerError
}

func (e *peerError) Error() string {
	if e.promisedEpoch > 0 {
		return fmt.Sprintf("%v (epoch %d is promised): %s", e.Unwrap(), e.promisedEpoch, e.text)
	}
	return fmt.Sprintf("%v: %s", e.Unwrap(), e.text)
}

// newPeerError converts err to the contents of an error frame.
func newPeerError(err error, promised bulkhead.Epoch) *peerError {
	peerErr := &peerError{code: unknownErrorCode, promisedEpoch: promised, text: err.Error()}
	for code, sentinel := range wireErrors {
		if errors.Is(err, sentinel) {
			peerErr.code = code
		}
	}
	if len(peerErr.text) > maxErrorLen {
		peerErr.text = peerErr.text[:maxErrorLen]
	}
	return peerErr
}

// unavailableError returns the *bulkhead.Error with which Failover reports err.
func unavailableError(code bulkhead.Code, message string, err error) error {
	return bulkhead.NewError(code, message).WithCause(err)
}
