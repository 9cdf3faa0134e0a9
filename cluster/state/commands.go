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
	{1, 1, withResult((*tx).applyObjects)},
	{2, 1, withResult((*tx).createKey)},
	{3, 1, withResult((*tx).revokeKey)},
	{4, 1, withoutResult((*tx).setSuspended)},
	{5, 1, withResult((*tx).setDataKey)},
	{6, 1, withResult((*tx).beginEpoch)},
	{7, 1, withResult((*tx).commitReceipts).idempotent()},
	{8, 1, withResult((*tx).initCluster)},
	{9, 1, withoutResult((*tx).createJoinToken).requiringCluster()},
	{10, 1, withResult((*tx).joinNode).requiringCluster()},
	{11, 1, withResult((*tx).startNode).requiringCluster()},
	{12, 1, withoutResult((*tx).recordRaftIndexes).requiringCluster().idempotent()},
	{13, 1, withoutResult((*tx).setDraining).requiringCluster()},
	{14, 1, withoutResult((*tx).removeNode).requiringCluster()},
	{15, 1, withResult((*tx).assign).requiringCluster()},
	{16, 1, withResult((*tx).setReplicas).requiringCluster()},
	{17, 1, withoutResult((*tx).setLevel).requiringCluster()},
	{18, 1, withoutResult((*tx).appendAudit)},
	{19, 1, withoutResult((*tx).anchorAudit)},
	{20, 1, withResult((*tx).rotateKey)},
	{21, 1, withoutResult((*tx).createWrappedKey)},
	{22, 1, withResult((*tx).unwrapKey)},
	{23, 1, withoutResult((*tx).grantAccess)},
	{24, 1, withoutResult((*tx).revokeAccess)},
	{25, 1, withResult((*tx).beginErasure)},
	{26, 1, withResult((*tx).advanceErasure)},
	{27, 1, withoutResult((*tx).cancelErasure)},
	{28, 1, withoutResult((*tx).setLegalHold)},
	{29, 1, withoutResult((*tx).offerSlices)},
	{30, 1, withResult((*tx).bindSlice)},
	{31, 1, withoutResult((*tx).archiveUsage)},
	{32, 1, withoutResult((*tx).archiveReceipts)},
	{33, 1, withoutResult((*tx).setAlerts)},
	{34, 1, withoutResult((*tx).correctUsage)},
	{35, 1, withoutResult((*tx).archiveAudit)},
	{36, 1, withoutResult((*tx).resetLog)},
	{37, 1, withoutResult((*tx).rekeySecrets).idempotent()},
	{38, 1, withoutResult((*tx).shareCosts)},
	{39, 1, withoutResult((*tx).recordLaunchCheck)},
}

// handler holds the functions for one type of command.
type handler struct {
	newCommand func() command.Command
	matches    func(command.Command) bool
	apply      func(*tx, command.Command) (any, error)
	result     func(raw []byte) (any, error) // decodes the JSON of a result of apply

	needsCluster bool // the command is rejected before InitCluster
	isIdempotent bool // applying the command twice has no further effect, so its result is not cached
}

// withResult returns the handler for a command function that returns a result to the proposer.
func withResult[C, R any](fn func(*tx, *C) (R, error)) handler {
	return handler{
		newCommand: func() command.Command { return new(C) },
		matches:    func(cmd command.Command) bool { _, ok := cmd.(*C); return ok },
		apply:      func(t *tx, cmd command.Command) (any, error) { return fn(t, cmd.(*C)) },
		result: func(raw []byte) (any, error) {
			var r R
			err := json.Unmarshal(raw, &r)
			return r, err
		},
	}
}

// withoutResult returns the handler for a command function without a result. The proposer receives
// nil.
func withoutResult[C any](fn func(*tx, *C) error) handler {
	return withResult(func(t *tx, cmd *C) (any, error) { return nil, fn(t, cmd) })
}

// requiringCluster returns a copy of h that rejects its command before InitCluster.
func (h handler) requiringCluster() handler {
	h.needsCluster = true
	return h
}

// idempotent returns a copy of h whose results are not cached, because a retry has no further effect.
func (h handler) idempotent() handler {
	h.isIdempotent = true
	return h
}

// rowForCommand returns the row for the type of cmd, or nil if there is none.
func rowForCommand(cmd command.Command) *commandRow {
	for i := range commands {
		if commands[i].matches(cmd) {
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
	row := rowForCommand(cmd)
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
	row := rowForCommand(cmd)
	if row == nil {
		return nil, fmt.Errorf("decode result: %w: %T", ErrUnknown, cmd)
	}
	result, err := row.result(raw)
	if err != nil {
		return nil, fmt.Errorf("decode result of %T: %w", cmd, err)
	}
	return result, nil
}
