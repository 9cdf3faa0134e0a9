package state

import (
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// commandDef describes one type of command. Later builds replay old logs, so a command's function
// must always compute the same state. It may therefore depend only on the state and on rules that
// never change. A rule that may become stricter belongs in the command's Check method or in a new
// command.
type commandDef struct {
	number   byte   // first byte of the command in the log; never reused
	minLevel uint32 // feature level that the cluster needs before the command is proposed
	commandHandler
}

// commands lists all command types. A new command gets the next number and the next feature level.
var commands = [...]commandDef{
	{1, 1, withResult((*tx).applyObjects)},
	{2, 1, withResult((*tx).createKey)},
	{3, 1, withResult((*tx).revokeKey)},
	{4, 1, withoutResult((*tx).setSuspended)},
	{5, 1, withResult((*tx).setDataKey)},
	{6, 1, withResult((*tx).beginEpoch)},
	{7, 1, withResult((*tx).commitReceipts).asIdempotent()},
	{8, 1, withResult((*tx).initCluster)},
	{9, 1, withoutResult((*tx).createJoinToken).requiringCluster()},
	{10, 1, withResult((*tx).joinNode).requiringCluster()},
	{11, 1, withResult((*tx).startNode).requiringCluster()},
	{12, 1, withoutResult((*tx).recordRaftIndexes).requiringCluster().asIdempotent()},
	{13, 1, withoutResult((*tx).setDraining).requiringCluster()},
	{14, 1, withoutResult((*tx).removeNode).requiringCluster()},
	{15, 1, withResult((*tx).assignTenants).requiringCluster()},
	{16, 1, withResult((*tx).setReplicas).requiringCluster()},
	{17, 1, withoutResult((*tx).setFeatureLevel).requiringCluster()},
	{18, 1, withoutResult((*tx).appendAudit)},
	{19, 1, withoutResult((*tx).storeAuditCheckpoints)},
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
	{36, 1, withoutResult((*tx).resetTenantJournal)},
	{37, 1, withoutResult((*tx).rekeySecrets).asIdempotent()},
	{38, 1, withoutResult((*tx).shareCosts)},
	{39, 1, withoutResult((*tx).recordLaunchCheck)},
}

// commandHandler holds the functions for one type of command.
type commandHandler struct {
	newCommand   func() command.Command
	matches      func(command.Command) bool
	apply        func(*tx, command.Command) (any, error)
	decodeResult func(raw []byte) (any, error) // decodes the JSON of a result of apply

	needsCluster bool // the command is rejected before InitCluster
	isIdempotent bool // applying the command twice has no further effect, so its result is not cached
}

// withResult returns the handler for a command function that returns a result to the proposer.
func withResult[C, R any](fn func(*tx, *C) (R, error)) commandHandler {
	return commandHandler{
		newCommand: func() command.Command { return new(C) },
		matches:    func(cmd command.Command) bool { _, ok := cmd.(*C); return ok },
		apply:      func(t *tx, cmd command.Command) (any, error) { return fn(t, cmd.(*C)) },
		decodeResult: func(raw []byte) (any, error) {
			var r R
			err := json.Unmarshal(raw, &r)
			return r, err
		},
	}
}

// withoutResult returns the handler for a command function without a result. The proposer receives
// nil.
func withoutResult[C any](fn func(*tx, *C) error) commandHandler {
	return withResult(func(t *tx, cmd *C) (any, error) { return nil, fn(t, cmd) })
}

// requiringCluster returns a copy of h that rejects its command before InitCluster.
func (h commandHandler) requiringCluster() commandHandler {
	h.needsCluster = true
	return h
}

// asIdempotent returns a copy of h whose results are not cached, because a retry has no further effect.
func (h commandHandler) asIdempotent() commandHandler {
	h.isIdempotent = true
	return h
}

// commandDefFor returns the entry of the commands table for the type of cmd, or nil if there is none.
func commandDefFor(cmd command.Command) *commandDef {
	for i := range commands {
		if commands[i].matches(cmd) {
			return &commands[i]
		}
	}
	return nil
}

// commandDefByNumber returns the entry of the commands table with the command number n, or nil if there is none.
func commandDefByNumber(n byte) *commandDef {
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
		newest = max(newest, commands[i].minLevel)
	}
	return newest
}

// LevelOf returns the feature level that the cluster needs before cmd may be proposed. A build that
// does not support that level would have to stop at the command.
func LevelOf(cmd command.Command) uint32 {
	row := commandDefFor(cmd)
	if row == nil {
		return Level() + 1
	}
	if c, ok := cmd.(interface{ Since() uint32 }); ok {
		return max(row.minLevel, c.Since()) // the level also depends on the command's content
	}
	return row.minLevel
}

// DecodeResult decodes the JSON of a result that Apply returned for cmd. Nodes forward
// results to each other in this form.
func DecodeResult(cmd command.Command, raw []byte) (any, error) {
	row := commandDefFor(cmd)
	if row == nil {
		return nil, fmt.Errorf("decode result: %w: %T", ErrUnknown, cmd)
	}
	result, err := row.decodeResult(raw)
	if err != nil {
		return nil, fmt.Errorf("decode result of %T: %w", cmd, err)
	}
	return result, nil
}
