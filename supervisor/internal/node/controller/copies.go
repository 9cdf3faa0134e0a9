package controller

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// copies fills in which data each node lacks. It also lowers the failure tolerance: if
// only one living node still has some data, no further node may fail.
func (l *leadership) copies(st *wire.ClusterStatus, facts placement.Input) {
	lacking := map[string]bool{}
	for i := range st.Nodes {
		n := &st.Nodes[i]
		r, heard := l.reports.node(n.ID)
		if n.Missing = slices.Clone(r.Lacks); n.Alive && !heard {
			n.Missing = []string{wire.MissingAll}
			continue
		}
		for _, what := range r.Lacks {
			lacking[what] = true
		}
	}
	for what := range lacking {
		good := 0
		for i := range st.Nodes {
			if st.Nodes[i].Holds(what) {
				good++
			}
		}
		if good > 0 {
			st.FailureTolerance = min(st.FailureTolerance, good-1)
		}
	}
	st.UnderReplicated = placement.UnderReplicated(facts) + len(lacking)
	for _, t := range facts.Tenants {
		for i := range st.Nodes {
			n := &st.Nodes[i]
			if slices.Contains(t.Repairing, n.ID) && slices.ContainsFunc(t.Voters, func(v command.Replica) bool { return v.Node == n.ID }) {
				n.Missing = append(n.Missing, wire.JournalItem(t.ID))
			}
		}
	}
	for i := range st.Nodes {
		if n := &st.Nodes[i]; len(n.Missing) > maxLacks {
			n.Missing = []string{wire.MissingAll}
		}
	}
}
