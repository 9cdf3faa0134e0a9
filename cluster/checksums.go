package cluster

import (
	"cmp"
	"slices"
	"sync"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

const (
	logEntriesBetweenChecksums = 4096 // number of log entries between two state checksums
	stateChecksumsKept         = 4
)

// checksumHistory holds the checksums of this node's state at the last few multiples of
// logEntriesBetweenChecksums.
type checksumHistory struct {
	mu     sync.Mutex
	recent []state.Checksums // oldest first
}

// checksumIfDue computes the checksums of the current state in the background if its index is a
// multiple of logEntriesBetweenChecksums.
func (n *Node) checksumIfDue() {
	view := n.fsm.state.View()
	if at := view.Index(); at == 0 || at%logEntriesBetweenChecksums != 0 {
		return
	}
	n.backgroundTasks.Go(func() {
		s, err := view.Checksums()
		if err != nil {
			n.cfg.Log.Warn("compute state checksums", zap.Error(err))
			return
		}
		n.checksums.mu.Lock()
		defer n.checksums.mu.Unlock()
		n.checksums.recent = append(n.checksums.recent, s)
		slices.SortFunc(n.checksums.recent, func(a, b state.Checksums) int { return cmp.Compare(a.Index, b.Index) })
		n.checksums.recent = n.checksums.recent[max(0, len(n.checksums.recent)-stateChecksumsKept):]
	})
}

// StateChecksums returns the last four checksums of this node's state, oldest first. They are computed
// for commands whose log index is a multiple of 4096. Two nodes with different checksums at the same
// index have diverged.
func (n *Node) StateChecksums() []state.Checksums {
	n.checksums.mu.Lock()
	defer n.checksums.mu.Unlock()
	return slices.Clone(n.checksums.recent)
}
