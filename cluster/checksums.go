package cluster

import (
	"slices"
	"sync"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

const (
	sumEvery = 4096 // distance between two sums, in log entries
	sumsKept = 4
)

// sums holds the checksums of this node's state at the last few multiples of sumEvery.
type sums struct {
	mu    sync.Mutex
	taken []state.Checksums // oldest first
}

// sumUp computes the checksums of the current state in the background, if its index is
// a multiple of sumEvery.
func (n *Node) sumUp() {
	view := n.fsm.state.View()
	if at := view.Index(); at == 0 || at%sumEvery != 0 {
		return
	}
	n.running.Go(func() {
		s, err := view.Checksums()
		if err != nil {
			n.cfg.Log.Warn("sum up the state", zap.Error(err))
			return
		}
		n.sums.mu.Lock()
		defer n.sums.mu.Unlock()
		n.sums.taken = append(n.sums.taken, s)
		slices.SortFunc(n.sums.taken, func(a, b state.Checksums) int { return int(int64(a.Index - b.Index)) })
		n.sums.taken = n.sums.taken[max(0, len(n.sums.taken)-sumsKept):]
	})
}

// StateChecksums returns checksums of this node's state, oldest first. They are taken at log
// indexes that are multiples of 4096, if that entry is a command; the last four are
// kept. Nodes with different sums at the same index have different states.
func (n *Node) StateChecksums() []state.Checksums {
	n.sums.mu.Lock()
	defer n.sums.mu.Unlock()
	return slices.Clone(n.sums.taken)
}
