package cluster

import (
	"cmp"
	"slices"
	"sync"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

const (
	sumEvery = 4096 // number of log entries between two state checksums
	sumsKept = 4
)

// checksumHistory holds the checksums of this node's state at the last few multiples of
// checksumInterval.
type sums struct {
	mu    sync.Mutex
	taken []state.Checksums // oldest first
}

// checksumIfDue computes the checksums of the current state in the background if its index is a
// multiple of checksumInterval.
func (n *Node) sumUp() {
	view := n.fsm.state.View()
	if at := view.Index(); at == 0 || at%sumEvery != 0 {
		return
	}
	n.running.Go(func() {
		s, err := view.Checksums()
		if err != nil {
			n.cfg.Log.Warn("compute state checksums", zap.Error(err))
			return
		}
		n.sums.mu.Lock()
		defer n.sums.mu.Unlock()
		n.sums.taken = append(n.sums.taken, s)
		slices.SortFunc(n.sums.taken, func(a, b state.Checksums) int { return cmp.Compare(a.Index, b.Index) })
		n.sums.taken = n.sums.taken[max(0, len(n.sums.taken)-sumsKept):]
	})
}

// StateChecksums returns the last four checksums of this node's state, oldest first. They are computed
// for commands whose log index is a multiple of 4096. Two nodes with different checksums at the same
// index have diverged.
func (n *Node) StateChecksums() []state.Checksums {
	n.sums.mu.Lock()
	defer n.sums.mu.Unlock()
	return slices.Clone(n.sums.taken)
}
