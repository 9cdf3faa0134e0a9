package controller

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// reports contains what the nodes have reported to this leader.
type reports struct {
	mu    sync.Mutex
	nodes map[string]*nodeReport
	loads map[bulkhead.TenantID]float64 // requests in flight, averaged over loadMemory
	aged  time.Duration                 // when loads were last averaged
}

type nodeReport struct {
	last    renewal
	tenants map[bulkhead.TenantID]TenantReport
	differs []string // sections of the state in which it differed from the leader when last compared
}

func newReports() *reports {
	return &reports{nodes: map[string]*nodeReport{}, loads: map[bulkhead.TenantID]float64{}}
}

// take stores the reports of a renewal. A renewal contains only changes. So if the
// earlier reports went to another leadership or came from an earlier process, take
// drops what it has of the node.
func (r *reports) take(node, leadership string, in renewal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.nodes[node]
	if n == nil || n.last.Boot != in.Boot || in.Leadership != leadership {
		n = &nodeReport{tenants: map[bulkhead.TenantID]TenantReport{}}
		r.nodes[node] = n
	}
	for _, t := range in.Reports {
		n.tenants[t.Tenant] = t
	}
	in.Reports = nil
	n.last = in
}

// compare compares checksums of a node's state with the leader's at the same index. It
// returns the sections that differ if they are not the same as last time.
func (r *reports) compare(node string, theirs, own []state.Checksums) (news []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.nodes[node]
	for _, a := range theirs {
		for _, b := range own {
			if a.Index != b.Index {
				continue
			}
			if differs := a.Diff(b); !slices.Equal(differs, n.differs) {
				n.differs, news = differs, differs
			}
		}
	}
	return news
}

// differs returns the sections of the state in which the node differs from the leader.
func (r *reports) differs(node string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.nodes[node]; n != nil {
		return n.differs
	}
	return nil
}

// resting returns the targets that rest on the node, as wire.NodeStatus has them.
func (r *reports) resting(node string) (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.nodes[node]; n != nil {
		for id, t := range n.tenants {
			for _, target := range t.CoolingDown {
				list = append(list, string(id)+"/"+target)
			}
		}
	}
	slices.Sort(list)
	return list
}

// failing returns the tenants whose workers do not start on the nodes that should run them.
func (r *reports) failing(view *state.View) (list []wire.Unassigned) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, n := range r.nodes {
		for id, t := range n.tenants {
			if t.Damage != "" {
				list = append(list, wire.Unassigned{Tenant: id, Reason: "log_damaged: " + t.Damage})
			}
			if is, _ := view.Tenant(id); t.StartError != "" && is.Assigned == node {
				list = append(list, wire.Unassigned{Tenant: id, Reason: "its worker on " + node + " does not start: " + t.StartError})
			}
		}
	}
	slices.SortFunc(list, func(a, b wire.Unassigned) int { return strings.Compare(string(a.Tenant), string(b.Tenant)) })
	return list
}

func (r *reports) node(id string) (renewal, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.nodes[id]
	if n == nil {
		return renewal{}, false
	}
	return n.last, true
}

// age updates the average loads of the tenants.
func (r *reports) age(now time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	share := min(1, float64(now-r.aged)/float64(loadMemory))
	r.aged = now
	seen := map[bulkhead.TenantID]float64{}
	for _, n := range r.nodes {
		for id, t := range n.tenants {
			seen[id] += float64(t.InFlight)
		}
	}
	for id, inFlight := range seen {
		old, known := r.loads[id]
		if !known {
			old = inFlight
		}
		r.loads[id] = old + (inFlight-old)*share
	}
	for id := range r.loads {
		if _, ok := seen[id]; !ok {
			delete(r.loads, id)
		}
	}
}

// describe adds to t what the nodes reported about the tenant. It returns whether the
// tenant's worker runs.
func (r *reports) describe(t *placement.Tenant) (running bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t.Load = r.loads[t.ID]
	t.Positions = map[string]placement.Position{}
	for node, n := range r.nodes {
		rep, ok := n.tenants[t.ID]
		if !ok {
			continue
		}
		if rep.Position != nil {
			t.Positions[node] = *rep.Position
		}
		if rep.Repairing {
			t.Repairing = append(t.Repairing, node)
		}
		t.Busy = t.Busy || rep.InFlight > 0
		running = running || rep.Running
	}
	return running
}
