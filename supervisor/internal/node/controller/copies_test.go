package controller

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// TestStatusCountsWhatNodesLack: what nodes lack is counted and named, and a thing
// that one living node alone has is a failure that cannot be tolerated.
func TestStatusCountsWhatNodesLack(t *testing.T) {
	many := make([]string, maxLacks+1)
	for i := range many {
		many[i] = fmt.Sprintf("share/t%04d", i)
	}
	for _, c := range []struct {
		n1, n2, n3      []string
		lack, tolerance int
	}{
		{nil, nil, nil, 0, 1},
		{nil, []string{"share/a"}, nil, 1, 1},
		{nil, []string{"share/a"}, []string{"share/b"}, 2, 1},
		{nil, []string{"share/a", "plugin/x"}, []string{"share/a"}, 2, 0},
		{[]string{"share/a"}, []string{"share/a"}, []string{"share/a"}, 1, 1}, // it is gone already
		{nil, many, nil, 1, 1},
		{nil, many, []string{"share/t0000"}, 2, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, 3, 0)
			f.nodes["n1"].lacks, f.nodes["n2"].lacks, f.nodes["n3"].lacks = c.n1, c.n2, c.n3
			f.run()
			time.Sleep(10 * time.Second)
			st := f.nodes["n2"].steward.Status(t.Context())
			if st.UnderReplicated != c.lack || st.FailureTolerance != c.tolerance {
				t.Errorf("%.40q %.40q %.40q: %d lack, tolerance %d; want %d, %d", c.n1, c.n2, c.n3, st.UnderReplicated, st.FailureTolerance, c.lack, c.tolerance)
			}
			want := c.n2
			if len(want) > maxLacks {
				want = []string{wire.MissingAll}
			}
			if !slices.Equal(st.Nodes[1].Missing, want) {
				t.Errorf("n2 lacks %.80q, want %.80q", st.Nodes[1].Missing, want)
			}
		})
	}
}
