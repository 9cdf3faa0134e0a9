// Package command defines the commands of the Raft log, one struct for each. Package state assigns
// each command its number in the log and the function that applies it. The types are in a package
// of their own so that code can propose commands without depending on the state machine.
//
// A command may have a Check method, which only the proposing node calls. Validation that could
// differ between builds or become stricter, such as the syntax of a URL, belongs there. Check is
// not called when a command is applied, because every build must compute the same state from the
// same log.
package command

import "errors"

// Command is a pointer to one of the command structs of this package.
type Command any

// ErrUnknownOutcome means that a command may have been applied or may still be applied. After the
// command was sent, the deadline passed or the leader stopped or lost its leadership.
var ErrUnknownOutcome = errors.New("unknown whether the command was applied")
