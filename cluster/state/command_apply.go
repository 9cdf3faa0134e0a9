package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// ApplyResult lists the objects that command.Apply created, updated, left unchanged and
// deleted, each list in the order of the command.
type ApplyResult struct {
	Created   []manifest.Ref `json:"created,omitempty"`
	Updated   []manifest.Ref `json:"updated,omitempty"`
	Unchanged []manifest.Ref `json:"unchanged,omitempty"`
	Deleted   []manifest.Ref `json:"deleted,omitempty"`
}

// tx builds the next View from a copy of the current one. The current View does not
// change, so an abandoned tx has no effect.
type tx struct {
	View
	nowMillis                 int64 // time of this command in Unix milliseconds; never earlier than that of a previous command
	change                    commandChanges
	tenantWithSecretsInResult bulkhead.TenantID // tenant whose secrets are in the command's result, if any
	// set to (*cachedResult).decode; calling that directly would form an initialization cycle with the table
	// commands
	decodeResult func(*cachedResult) (any, error)
}

// Apply applies the command at a log index and returns its result. The result is nil if the command
// has none, or if it is an unknown command that may be skipped.
//
// A command whose ID was applied before changes nothing and returns the cached result. The cache
// holds the last 4096 results, up to 16 MiB.
//
// A *bulkhead.Error means that the command was rejected and changed nothing. Any other error means
// that this node must stop; the state is then unchanged.
func (s *State) Apply(index uint64, env Envelope) (result any, err error) {
	v := s.view.Load()
	if index <= v.appliedIndex {
		return nil, fmt.Errorf("apply index %d: the state is already at index %d", index, v.appliedIndex)
	}
	next := v.beginTx(index, env)
	result, err = next.execute(env)
	if err != nil {
		var rejection *bulkhead.Error
		if !errors.As(err, &rejection) {
			return nil, fmt.Errorf("apply index %d: %w", index, err)
		}
		result, err = nil, rejection
		next = v.beginTx(index, env)
	}
	s.view.Store(&next.View)
	return result, err
}

// DryRun returns the View that cmd would produce, or the error with which it would be rejected. It
// does not modify v.
func (v *View) DryRun(cmd command.Command) (*View, error) {
	next := v.beginTx(v.appliedIndex+1, Envelope{At: time.UnixMilli(v.clockMillis)})
	_, err := commandDefFor(cmd).apply(next, cmd)
	return &next.View, err
}

// beginTx starts a transaction for the command env at the given log index.
func (v *View) beginTx(index uint64, env Envelope) *tx {
	next := &tx{View: *v, decodeResult: (*cachedResult).decode}
	next.appliedIndex = index
	next.clockMillis = max(v.clockMillis, env.At.UnixMilli())
	next.nowMillis = next.clockMillis
	return next
}

// execute applies the command, or returns its cached result if it was applied before.
func (t *tx) execute(env Envelope) (any, error) {
	if env.Command == nil {
		return nil, nil // the command comes from a newer build and is marked as safe to skip
	}
	row := commandDefFor(env.Command)
	if row == nil {
		return nil, fmt.Errorf("%w: %T", ErrUnknown, env.Command)
	}
	if !row.isIdempotent {
		if result, known, err := t.commandResults.lookup(row, &env); known {
			return result, err
		}
	}
	if row.needsCluster && t.cluster == nil {
		return nil, noClusterError()
	}
	result, err := row.apply(t, env.Command)
	if err != nil || row.isIdempotent {
		return result, err
	}
	raw, err := json.Marshal(result)
	if err != nil {
		return nil, fmt.Errorf("cache the result of command %s: %w", env.ID, err)
	}
	t.commandResults = t.commandResults.add(&cachedResult{
		ID: env.ID, Index: t.appliedIndex, Type: row.number, Sum: slices.Clone(env.Sum[:]), Result: raw,
		Tenant: t.tenantWithSecretsInResult,
	})
	touched := t.change // copy, so that the change feed does not keep the whole tx alive
	t.changes = t.changes.add(t.appliedIndex, &touched)
	return result, nil
}
