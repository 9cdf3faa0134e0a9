package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// errStopped means that the node has stopped because of a failure and performs no more writes.
var errStopped = errors.New("the node has stopped itself")

// logStore is the interface of every layer of the log store.
type logStore interface {
	raft.LogStore
	raft.MonotonicLogStore
}

// stallGuard stops the node when a write to the log fails or takes longer than writeTimeout. The other nodes
// would not notice, because Raft's heartbeats do not touch the disk. Afterwards every write returns an
// error, even a slow write that eventually succeeds; the next start determines the state of the disk.
type stallGuard struct {
	logStore
	writeTimeout   time.Duration
	beforeWrite    func() error // Config.BeforeWrite; may be nil
	onFailure      func(error)  // stops the node; called at most once
	nodeStopped    atomic.Bool
	finishedWrites atomic.Uint64 // number of finished writes
	latencies      latencyWindow // durations of the writes of log entries
}

func (g *stallGuard) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

func (g *stallGuard) StoreLogs(logs []*raft.Log) error {
	began := time.Now()
	err := g.write("store log", func() error { return g.logStore.StoreLogs(logs) })
	g.latencies.add(time.Since(began))
	return err
}

func (g *stallGuard) DeleteRange(from, to uint64) error {
	return g.write("truncate log", func() error { return g.logStore.DeleteRange(from, to) })
}

// write calls do, and stops the node if do fails or takes longer than writeTimeout.
func (g *stallGuard) write(op string, do func() error) error {
	if g.nodeStopped.Load() {
		return fmt.Errorf("%s: %w", op, errStopped)
	}
	timer := time.AfterFunc(g.writeTimeout, func() {
		g.stop(fmt.Errorf("%s: the disk has not responded within %s", op, g.writeTimeout))
	})
	var err error
	if g.beforeWrite != nil {
		err = g.beforeWrite()
	}
	if err == nil {
		err = do()
	}
	timer.Stop()
	g.finishedWrites.Add(1)
	if err != nil {
		g.stop(fmt.Errorf("%s: %w", op, err))
		return err
	}
	if g.nodeStopped.Load() {
		return fmt.Errorf("%s: %w", op, errStopped)
	}
	return nil
}

func (g *stallGuard) stop(err error) {
	if g.nodeStopped.CompareAndSwap(false, true) {
		g.onFailure(err)
	}
}

// guardedStableStore routes the writes of Raft's term and vote through the stallGuard.
type guardedStableStore struct {
	raft.StableStore
	guard *stallGuard
}

func (s guardedStableStore) Set(key, val []byte) error {
	return s.guard.write("store vote", func() error { return s.StableStore.Set(key, val) })
}

// SetUint64 stores a term. It returns nil if the node is stopping, because raft would panic on an error.
// The missing term is harmless then, because no vote or entry is written after it.
func (s guardedStableStore) SetUint64(key []byte, val uint64) error {
	err := s.guard.write("store term", func() error { return s.StableStore.SetUint64(key, val) })
	if s.guard.nodeStopped.Load() {
		return nil
	}
	return err
}
