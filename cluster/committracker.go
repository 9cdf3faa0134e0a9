package cluster

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// commitTracker persists the commit index in the Raft log itself, in the Extensions of the last entry
// of every write. Entries and commit index thus become durable together, and a node that restarts
// without a quorum can apply every entry that is known to be committed.
//
// It must be the top layer of the log store, because raft's LogCache does not forward its methods.
// GetLog clears the Extensions so that they are not replicated.
type commitTracker struct {
	logStore
	stagedCommitIndex atomic.Uint64 // commit index to store with the next write
	lastIndex         atomic.Uint64 // index of the last entry written; not lowered when the log is truncated
	// highest commit index that raft may restore at startup; set once before raft starts
	maxRestoredIndex uint64
}

var (
	_ raft.CommitTrackingLogStore = (*commitTracker)(nil)
	_ raft.MonotonicLogStore      = (*commitTracker)(nil)
)

// commitIndexExtensionTag is the first byte of the Extensions that commitTracker writes. The
// commit index follows, 8 bytes big endian.
const commitIndexExtensionTag = 'c'

// maxCommitIndexScanEntries is how many entries GetCommitIndex reads backward to find a commit index. The last entry
// lacks one only if the log's suffix was truncated, and a write has at most maxAppendEntries entries.
const maxCommitIndexScanEntries = 4 * maxAppendEntries

func (t *commitTracker) StoreLog(l *raft.Log) error { return t.StoreLogs([]*raft.Log{l}) }

func (t *commitTracker) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	last := *logs[len(logs)-1] // modify a copy, because raft keeps using the entries
	last.Extensions = binary.BigEndian.AppendUint64([]byte{commitIndexExtensionTag}, t.stagedCommitIndex.Load())
	logs = slices.Clone(logs)
	logs[len(logs)-1] = &last
	err := t.logStore.StoreLogs(logs)
	if err == nil {
		t.lastIndex.Store(last.Index)
	}
	return err
}

func (t *commitTracker) GetLog(index uint64, l *raft.Log) error {
	err := t.logStore.GetLog(index, l)
	l.Extensions = nil
	return err
}

// StageCommitIndex implements raft.CommitTrackingLogStore.
func (t *commitTracker) StageCommitIndex(index uint64) error {
	t.stagedCommitIndex.Store(index)
	return nil
}

// GetCommitIndex implements raft.CommitTrackingLogStore.
func (t *commitTracker) GetCommitIndex() (uint64, error) {
	first, last, err := logBounds(t.logStore)
	if err != nil || last == 0 {
		return 0, err
	}
	for i := last; i >= first && last-i < maxCommitIndexScanEntries; i-- {
		var l raft.Log
		if err := t.logStore.GetLog(i, &l); err != nil {
			return 0, fmt.Errorf("read log entry %d: %w", i, err)
		}
		if len(l.Extensions) == 9 && l.Extensions[0] == commitIndexExtensionTag {
			return min(binary.BigEndian.Uint64(l.Extensions[1:]), last, t.maxRestoredIndex), nil
		}
	}
	return 0, nil
}

// limitRestoredEntries caps the number of committed entries that raft restores at startup, to work
// around two bugs in raft v1.8.0. First, raft ignores configuration changes among the restored
// entries, so the node would have the wrong voters. Second, raft queues the entries before the state
// machine runs, so more than 128 batches would block startup forever.
//
// Entries above the cap are applied after an election. The node takes a snapshot after each
// configuration change, which raises the cap. snapshot is the index of the snapshot that raft will
// start from.
func (t *commitTracker) limitRestoredEntries(snapshot uint64) error {
	t.maxRestoredIndex = snapshot + 120*maxAppendEntries
	first, last, err := logBounds(t.logStore)
	if err != nil {
		return err
	}
	for i := max(first, snapshot+1); i <= min(last, t.maxRestoredIndex); i++ {
		var l raft.Log
		if err := t.logStore.GetLog(i, &l); err != nil {
			return fmt.Errorf("read log entry %d: %w", i, err)
		}
		if l.Type == raft.LogConfiguration {
			t.maxRestoredIndex = i - 1
			return nil
		}
	}
	return nil
}

// logBounds returns the first and last index of s. For an empty log, first is 1 and last is 0.
func logBounds(s raft.LogStore) (first, last uint64, err error) {
	if first, err = s.FirstIndex(); err != nil {
		return 0, 0, fmt.Errorf("read first index of the log: %w", err)
	}
	if last, err = s.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("read last index of the log: %w", err)
	}
	return max(first, 1), last, nil
}
