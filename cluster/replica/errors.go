package replica

import (
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// Errors that callers must distinguish. FailoverRequest wraps them in a *bulkhead.Error of
// kind Unavailable with the code in parentheses.
var (
	// ErrNoQuorum (no_quorum): too few voters answered.
	ErrNoQuorum = errors.New("too few copies of the journal answer")
	// ErrDamaged (log_damaged): enough voters answered, but too many of their copies
	// are damaged.
	ErrDamaged = errors.New("a copy of the journal is damaged")
	// ErrBehindLedger (behind_ledger): the ledger contains a record that even the best
	// copy lacks.
	ErrBehindLedger = errors.New("the best copy of the journal is behind the ledger")
	// ErrFenced (fenced): a newer epoch has begun.
	ErrFenced = errors.New("a newer epoch has begun")
	// ErrWrongDisk: the node's disk is not the one named in the request.
	ErrWrongDisk = errors.New("another disk than the one that was asked for")
	// ErrPosition: the data does not continue the copy.
	ErrPosition = errors.New("does not continue the copy")
	// ErrLowSpace: there is no room for the next segment.
	ErrLowSpace = errors.New("no space for the copy")
	// ErrPoisoned: a write or sync failed; the tenant's copy is unavailable until the
	// process is restarted.
	ErrPoisoned = errors.New("the copy is poisoned by a disk error")
	// ErrBusy: a worker of this node uses the journal.
	ErrBusy = errors.New("the journal is in use on this node")
	// ErrProtocol: a frame is malformed or not allowed at this point.
	ErrProtocol = errors.New("protocol violation")
	// ErrExpired: retention has removed the requested records.
	ErrExpired = errors.New("older than what is kept")
	// ErrClosed: the keeper was closed.
	ErrClosed = errors.New("keeper is closed")
)

// errDisk: a write, sync, rename or removal failed, so the contents of the disk are
// unknown.
var errDisk = errors.New("disk error")

// refusalCodes maps the numbers of errors in error frames to the errors.
var refusalCodes = map[byte]error{
	1: ErrFenced, 2: ErrWrongDisk, 3: ErrPosition, 4: ErrLowSpace, 5: ErrPoisoned,
	6: ErrBusy, 7: ErrProtocol, 8: ErrExpired, 9: ErrDamaged, 10: ErrClosed,
}

// fenced is ErrFenced together with the epoch that this node has promised.
type fenced struct{ promised bulkhead.Epoch }

func (f *fenced) Unwrap() error { return ErrFenced }

func (f *fenced) Error() string { return fmt.Sprintf("%v: %d is promised", ErrFenced, f.promised) }

// PromisedEpoch returns the epoch that a copy had promised when FailoverRequest failed with
// ErrFenced, and 0 for any other error. The epoch may be higher than every epoch in the
// replicated state, if that state was restored from an older snapshot.
func PromisedEpoch(err error) bulkhead.Epoch {
	var own *fenced
	if errors.As(err, &own) {
		return own.promised
	}
	var peer *refusal
	if errors.As(err, &peer) && errors.Is(peer, ErrFenced) {
		return peer.promised
	}
	return 0
}

const codeOther = 255

// errOther stands for a peer's error that has no number.
var errOther = errors.New("peer could not do it")

// refusal is the error that a peer sent in an error frame.
type refusal struct {
	code     byte
	promised bulkhead.Epoch // epoch that the peer has promised; 0 = not known
	text     string         // for the operator
}

func (r *refusal) Unwrap() error {
	if err, ok := refusalCodes[r.code]; ok {
		return err
	}
	return errOther
}

func (r *refusal) Error() string {
	if r.promised > 0 {
		return fmt.Sprintf("%v (epoch %d is promised): %s", r.Unwrap(), r.promised, r.text)
	}
	return fmt.Sprintf("%v: %s", r.Unwrap(), r.text)
}

// refuse converts err to the contents of an error frame.
func refuse(err error, promised bulkhead.Epoch) *refusal {
	r := &refusal{code: codeOther, promised: promised, text: err.Error()}
	for code, is := range refusalCodes {
		if errors.Is(err, is) {
			r.code = code
		}
	}
	if len(r.text) > maxText {
		r.text = r.text[:maxText]
	}
	return r
}

// unavailable returns the *bulkhead.Error with which FailoverRequest reports err.
func unavailable(code bulkhead.Code, message string, err error) error {
	return bulkhead.NewError(code, message).WithCause(err)
}
