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
	state    *state.State
	applied  func()                // called after every applied command and after a restore
	trip     func(error)           // called when the node cannot apply a command
	reshaped func()                // called when the Raft membership changes
	broken   atomic.Bool           // a command or snapshot could not be applied
	unread   atomic.Pointer[error] // error of a snapshot that could not be restored
	live     atomic.Bool           // raft has finished starting
}

var (
	_ raft.FSM                = (*fsm)(nil)
	_ raft.ConfigurationStore = (*fsm)(nil)
)

// applyResult is the value that Apply returns through raft's future.
type answered struct {
	result any
	err    error // a *bulkhead.Error from the state machine, or errStopped
}

func (f *fsm) Apply(l *raft.Log) any {
	if f.broken.Load() {
		return answered{err: errStopped}
	}
	env, err := state.Decode(l.Data)
	if err != nil {
		return f.stop(fmt.Errorf("command at index %d: %w", l.Index, err))
	}
	result, err := f.state.Apply(l.Index, env)
	var refusal *bulkhead.Error
	if err != nil && !errors.As(err, &refusal) {
		return f.stop(err)
	}
	f.applied()
	return answered{result, err}
}

// fail marks the state machine as broken and stops the node.
func (f *fsm) stop(err error) answered {
	f.broken.Store(true)
	f.trip(err)
	return answered{err: errStopped}
}

// StoreConfiguration implements raft.ConfigurationStore.
func (f *fsm) StoreConfiguration(uint64, raft.Configuration) { f.reshaped() }

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.broken.Load() {
		return nil, errStopped
	}
	return snapshot{f.state.View()}, nil
}

func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	if err := f.state.Restore(r); err != nil {
		err = fmt.Errorf("restore snapshot: %w", err)
		f.unread.Store(&err)
		if f.live.Load() {
			f.stop(err)
		}
		return err
	}
	f.applied()
	return nil
}

// fsmSnapshot is an immutable View that raft writes to disk.
type snapshot struct{ view *state.View }

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := s.view.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (snapshot) Release() {}
