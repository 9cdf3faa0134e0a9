package controller

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// If only one live node still has a replicated item, such as a key share, the status must report that the
// cluster tolerates no further node failure.
func TestClusterStatusCountsAndListsReplicatedDataMissingOnNodes(t *testing.T) {
	many := make([]string, maxReportedMissingItems+1)
	for i := range many {
		many[i] = fmt.Sprintf("share/t%04d", i)
	}
	for _, c := range []struct {
		n1, n2, n3                 []string
		underReplicated, tolerance int
	}{
		{nil, nil, nil, 0, 1},
		{nil, []string{"share/a"}, nil, 1, 1},
		{nil, []string{"share/a"}, []string{"share/b"}, 2, 1},
		{nil, []string{"share/a", "plugin/x"}, []string{"share/a"}, 2, 0},
		// All nodes lack the item, so another node failure would lose nothing more.
		{[]string{"share/a"}, []string{"share/a"}, []string{"share/a"}, 1, 1},
		{nil, many, nil, 1, 1},
		{nil, many, []string{"share/t0000"}, 2, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(t, 3, 0)
			f.nodes["n1"].missingReplicatedItems = c.n1
			f.nodes["n2"].missingReplicatedItems = c.n2
			f.nodes["n3"].missingReplicatedItems = c.n3
			f.run()
			time.Sleep(10 * time.Second)
			st := f.nodes["n2"].controller.Status(t.Context())
			if st.UnderReplicated != c.underReplicated || st.FailureTolerance != c.tolerance {
				t.Errorf("%.40q %.40q %.40q: %d under-replicated, tolerance %d; want %d, %d", c.n1, c.n2, c.n3, st.UnderReplicated, st.FailureTolerance, c.underReplicated, c.tolerance)
			}
			want := c.n2
			if len(want) > maxReportedMissingItems {
				want = []string{wire.MissingAll}
			}
			if !slices.Equal(st.Nodes[1].Missing, want) {
				t.Errorf("n2 is missing %.80q, want %.80q", st.Nodes[1].Missing, want)
			}
		})
	}
}
