package state

import (
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// commandRow describes one type of command. Later builds replay old logs, so a command's function
// must always compute the same state. It may therefore depend only on the state and on rules that
// never change. A rule that may become stricter belongs in the command's Check method or in a new
// command.
type commandRow struct {
	number byte   // first byte of the command in the log; never reused
	since  uint32 // feature level that the cluster needs before the command is proposed
	handler
}

// commands lists all command types. A new command gets the next number and the next feature level.
var commands = [...]commandRow{
	{1, 1, on((*tx).apply)},
	{2, 1, on((*tx).createKey)},
	{3, 1, on((*tx).revokeKey)},
	{4, 1, do((*tx).setSuspended)},
	{5, 1, on((*tx).setDataKey)},
	{6, 1, on((*tx).beginEpoch)},
	{7, 1, on((*tx).book).repeatable()},
	{8, 1, on((*tx).initCluster)},
	{9, 1, do((*tx).createJoinToken).clustered()},
	{10, 1, on((*tx).joinNode).clustered()},
	{11, 1, on((*tx).startNode).clustered()},
	{12, 1, do((*tx).markNodes).clustered().repeatable()},
	{13, 1, do((*tx).setDraining).clustered()},
	{14, 1, do((*tx).removeNode).clustered()},
	{15, 1, on((*tx).assign).clustered()},
	{16, 1, on((*tx).setReplicas).clustered()},
	{17, 1, do((*tx).setLevel).clustered()},
	{18, 1, do((*tx).appendAudit)},
	{19, 1, do((*tx).anchorAudit)},
	{20, 1, on((*tx).rotateKey)},
	{21, 1, do((*tx).createWrap)},
	{22, 1, on((*tx).openWrap)},
	{23, 1, do((*tx).grantAccess)},
	{24, 1, do((*tx).endAccess)},
	{25, 1, on((*tx).beginErasure)},
	{26, 1, on((*tx).advanceErasure)},
	{27, 1, do((*tx).cancelErasure)},
	{28, 1, do((*tx).setHold)},
	{29, 1, do((*tx).offerSlices)},
	{30, 1, on((*tx).bindSlice)},
	{31, 1, do((*tx).closeUsage)},
	{32, 1, do((*tx).archiveReceipts)},
	{33, 1, do((*tx).setAlerts)},
	{34, 1, do((*tx).correct)},
	{35, 1, do((*tx).closeAudit)},
	{36, 1, do((*tx).renewLog)},
	{37, 1, do((*tx).rekey).repeatable()},
	{38, 1, do((*tx).shareCosts)},
	{39, 1, do((*tx).passLaunch)},
}

// handler holds the functions for one type of command.
type handler struct {
	fresh  func() command.Command
	is     func(command.Command) bool
	apply  func(*tx, command.Command) (any, error)
	result func(raw []byte) (any, error) // decodes the JSON of a result of apply

	needsCluster bool // the command is rejected before InitCluster
	unkept       bool // applying the command twice has no further effect, so its result is not cached
}

// withResult returns the handler for a command function that returns a result to the proposer.
func on[C, R any](fn func(*tx, *C) (R, error)) handler {
	return handler{
		fresh: func() command.Command { return new(C) },
		is:    func(cmd command.Command) bool { _, ok := cmd.(*C); return ok },
		apply: func(t *tx, cmd command.Command) (any, error) { return fn(t, cmd.(*C)) },
		result: func(raw []byte) (any, error) {
			var r R
			err := json.Unmarshal(raw, &r)
			return r, err
		},
	}
}

// withoutResult returns the handler for a command function without a result. The proposer receives
// nil.
func do[C any](fn func(*tx, *C) error) handler {
	return on(func(t *tx, cmd *C) (any, error) { return nil, fn(t, cmd) })
}

func (h handler) clustered() handler  { h.needsCluster = true; return h }
func (h handler) repeatable() handler { h.unkept = true; return h }

// rowFor returns the row for the type of cmd, or nil if there is none.
func rowFor(cmd command.Command) *commandRow {
	for i := range commands {
		if commands[i].is(cmd) {
			return &commands[i]
		}
	}
	return nil
}

// rowOfNumber returns the row with the command number n, or nil if there is none.
func rowOfNumber(n byte) *commandRow {
	for i := range commands {
		if commands[i].number == n {
			return &commands[i]
		}
	}
	return nil
}

// Level returns the highest feature level that this build supports.
func Level() (newest uint32) {
	newest = manifest.MaxLevel()
	for i := range commands {
		newest = max(newest, commands[i].since)
	}
	return newest
}

// LevelOf returns the feature level that the cluster needs before cmd may be proposed. A build that
// does not support that level would have to stop at the command.
func LevelOf(cmd command.Command) uint32 {
	row := rowFor(cmd)
	if row == nil {
		return Level() + 1
	}
	if c, ok := cmd.(interface{ Since() uint32 }); ok {
		return max(row.since, c.Since()) // the level also depends on the command's content
	}
	return row.since
}

// DecodeResult decodes the JSON of a result that Apply returned for cmd. Nodes forward
// results to each other in this form.
func DecodeResult(cmd command.Command, raw []byte) (any, error) {
	row := rowFor(cmd)
	if row == nil {
		return nil, fmt.Errorf("decode result: %w: %T", ErrUnknown, cmd)
	}
	result, err := row.result(raw)
	if err != nil {
		return nil, fmt.Errorf("decode result of %T: %w", cmd, err)
	}
	return result, nil
}
