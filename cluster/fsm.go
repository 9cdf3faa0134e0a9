package cluster

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/hashicorp/raft"
)

// fsm adapts state.State to raft.FSM. After the first command that it cannot apply, it applies no more
// commands and writes no snapshots, so that a newer build can later replay everything from disk.
type fsm struct {
	state              *state.State
	onApply            func()                // called after every applied command and after a restore
	onFailure          func(error)           // called when the node cannot apply a command
	onMembershipChange func()                // called when the Raft membership changes
	broken             atomic.Bool           // a command or snapshot could not be applied
	restoreErr         atomic.Pointer[error] // error of a snapshot that could not be restored
	raftStarted        atomic.Bool           // raft has finished starting
}

var (
	_ raft.FSM                = (*fsm)(nil)
	_ raft.ConfigurationStore = (*fsm)(nil)
)

// applyResult is the value that Apply returns through raft's future.
type applyResult struct {
	result any
	err    error // a *bulkhead.Error from the state machine, or errStopped
}

func (f *fsm) Apply(l *raft.Log) any {
	if f.broken.Load() {
		return applyResult{err: errStopped}
	}
	env, err := state.Decode(l.Data)
	if err != nil {
		return f.fail(fmt.Errorf("command at index %d: %w", l.Index, err))
	}
	result, err := f.state.Apply(l.Index, env)
	var rejection *bulkhead.Error
	if err != nil && !errors.As(err, &rejection) {
		return f.fail(err)
	}
	f.onApply()
	return applyResult{result, err}
}

// fail marks the state machine as broken and stops the node.
func (f *fsm) fail(err error) applyResult {
	f.broken.Store(true)
	f.onFailure(err)
	return applyResult{err: errStopped}
}

// StoreConfiguration implements raft.ConfigurationStore.
func (f *fsm) StoreConfiguration(uint64, raft.Configuration) { f.onMembershipChange() }

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.broken.Load() {
		return nil, errStopped
	}
	return fsmSnapshot{f.state.View()}, nil
}

func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	if err := f.state.Restore(r); err != nil {
		err = fmt.Errorf("restore snapshot: %w", err)
		f.restoreErr.Store(&err)
		if f.raftStarted.Load() {
			f.fail(err)
		}
		return err
	}
	f.onApply()
	return nil
}

// fsmSnapshot is an immutable View that raft writes to disk.
type fsmSnapshot struct{ view *state.View }

func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := s.view.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (fsmSnapshot) Release() {}
