package invariant

import (
	"fmt"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// KeyAction is the kind of an operation on an API key.
type KeyAction string

// The operations that a test performs on a key.
const (
	CreateKey KeyAction = "create"
	UseKey    KeyAction = "use"
	RevokeKey KeyAction = "revoke"
)

// finishRevocation is the second step of a confirmed revocation. Tests never perform it; CheckKeys adds
// it to mark the moment from which all nodes reject the key.
const finishRevocation KeyAction = "finish"

// KeyOperation is one operation on an API key. A use belongs in a history only if the key was
// either accepted or rejected with status 401.
type KeyOperation struct {
	KeyID  string
	Action KeyAction
	OK     bool  // a use was accepted; a creation or revocation was confirmed
	Begin  int64 // start of the operation, in Unix microseconds
	End    int64 // 0 if the outcome is unknown: the operation may take effect later, or never
	Client int   // identifies the goroutine
}

// keyState is the state of an API key in the linearizability checker's model. A key never returns to an
// earlier state.
type keyState int

const (
	keyAbsent keyState = iota
	keyActive
	keyRevoking // some nodes already reject the key
	keyRevoked
)

// CheckKeys verifies that the operations on each key are linearizable: in some order that respects
// real time, the key is accepted exactly between its creation and its revocation. timeout bounds
// the search for each key.
//
// A revocation must be in effect on every node when it returns, but does not reach all nodes at
// the same instant. The model therefore splits it into two steps, between which one node may
// accept the key while another rejects it.
func CheckKeys(operations []KeyOperation, timeout time.Duration) []error {
	var latest int64
	for _, op := range operations {
		latest = max(latest, op.Begin, op.End)
	}

	histories := map[string][]porcupine.Operation{}
	for _, op := range operations {
		step := porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Begin, Return: op.End}
		if op.End == 0 {
			step.Return = latest + 1
		}
		histories[op.KeyID] = append(histories[op.KeyID], step)
		if op.Action == RevokeKey && op.End != 0 {
			op.Action = finishRevocation
			step.Input = op
			histories[op.KeyID] = append(histories[op.KeyID], step)
		}
	}

	model := porcupine.Model{Init: func() any { return keyAbsent }, Step: applyKeyOperation}
	var violations []error
	for key, history := range histories {
		switch porcupine.CheckOperationsTimeout(model, history, timeout) {
		case porcupine.Illegal:
			violations = append(violations, fmt.Errorf("key %s: %d operations are not linearizable:%s",
				key, len(history), formatHistory(history)))
		case porcupine.Unknown:
			violations = append(violations, fmt.Errorf("key %s: checking %d operations took more than %s", key, len(history), timeout))
		}
	}
	return violations
}

// applyKeyOperation reports whether the KeyOperation in input is legal in a keyState, and returns the next
// state.
func applyKeyOperation(current, input, _ any) (legal bool, next any) {
	state := current.(keyState)
	op := input.(KeyOperation)
	outcomeUnknown := op.End == 0

	switch op.Action {
	case CreateKey:
		return state == keyAbsent || outcomeUnknown, max(state, keyActive)
	case RevokeKey:
		if state == keyAbsent {
			return outcomeUnknown, state // The revocation had no effect.
		}
		return true, max(state, keyRevoking)
	case finishRevocation:
		return state >= keyRevoking, keyRevoked
	default:
		return state == keyRevoking || op.OK == (state == keyActive), state
	}
}

// formatHistory describes the first operations of a history for an error message.
func formatHistory(history []porcupine.Operation) string {
	const maxOperations = 12
	var text strings.Builder
	for _, step := range history[:min(len(history), maxOperations)] {
		op := step.Input.(KeyOperation)
		fmt.Fprintf(&text, " %s ok=%t [%d, %d]", op.Action, op.OK, op.Begin, op.End)
	}
	if len(history) > maxOperations {
		text.WriteString(" ...")
	}
	return text.String()
}
