package controller

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/placement"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// loadAverageWindow is the time constant of the moving average of a tenant's load.
const loadAverageWindow = 10 * time.Minute

// reportStore holds the status that the nodes have reported to the leader in the current term.
type reportStore struct {
	mu                  sync.Mutex
	nodes               map[string]*nodeReport
	averageLoadByTenant map[bulkhead.TenantID]float64 // moving average of each tenant's number of requests in flight
	loadsUpdatedAt      time.Duration
}

// nodeReport is the accumulated status of one node.
type nodeReport struct {
	lastRenewal           renewLeaseRequest // the node's latest lease renewal; its Reports are moved to the field tenants
	tenants               map[bulkhead.TenantID]TenantReport
	divergedStateSections []string // sections of the state whose checksum differed from the leader's
}

func newReportStore() *reportStore {
	return &reportStore{nodes: map[string]*nodeReport{}, averageLoadByTenant: map[bulkhead.TenantID]float64{}}
}

// record merges a renewal into the node's status. A renewal contains only changes, so the stored
// status is discarded if the node has restarted or has sent its earlier reports to another term.
func (s *reportStore) record(node, termID string, req renewLeaseRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.nodes[node]
	if stored == nil || stored.lastRenewal.Boot != req.Boot || req.TermID != termID {
		stored = &nodeReport{tenants: map[bulkhead.TenantID]TenantReport{}}
		s.nodes[node] = stored
	}
	for _, report := range req.Reports {
		stored.tenants[report.Tenant] = report
	}
	req.Reports = nil
	stored.lastRenewal = req
}

// compareChecksums compares the checksums of a node's state with the leader's at the same Raft
// index. It returns the differing sections, or nil if they are unchanged since the last comparison.
func (s *reportStore) compareChecksums(node string, nodeChecksums, leaderChecksums []state.Checksums) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.nodes[node]
	var newlyDiverged []string
	for _, theirs := range nodeChecksums {
		for _, ours := range leaderChecksums {
			if theirs.Index != ours.Index {
				continue
			}
			if diverged := theirs.Diff(ours); !slices.Equal(diverged, stored.divergedStateSections) {
				stored.divergedStateSections = diverged
				newlyDiverged = diverged
			}
		}
	}
	return newlyDiverged
}

// divergedStateSections returns the sections of the state in which the node differs from the leader.
func (s *reportStore) divergedStateSections(node string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stored := s.nodes[node]; stored != nil {
		return stored.divergedStateSections
	}
	return nil
}

// upstreamsInCooldown returns the route targets that the node's workers try last because of recent failures,
// sorted, as TENANT/PROVIDER/MODEL.
func (s *reportStore) upstreamsInCooldown(node string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.nodes[node]
	if stored == nil {
		return nil
	}

	var targets []string
	for id, report := range stored.tenants {
		for _, target := range report.CoolingDown {
			targets = append(targets, string(id)+"/"+target)
		}
	}
	slices.Sort(targets)
	return targets
}

// failingTenants returns the tenants that have a damaged journal or whose worker fails to start on
// the assigned node.
func (s *reportStore) failingTenants(view *state.View) []wire.Unassigned {
	s.mu.Lock()
	defer s.mu.Unlock()
	var failing []wire.Unassigned
	for node, stored := range s.nodes {
		for id, report := range stored.tenants {
			if report.Damage != "" {
				failing = append(failing, wire.Unassigned{Tenant: id, Reason: "log_damaged: " + report.Damage})
			}
			tenant, _ := view.Tenant(id)
			if report.StartError != "" && tenant.Assigned == node {
				failing = append(failing, wire.Unassigned{
					Tenant: id,
					Reason: "its worker on " + node + " does not start: " + report.StartError,
				})
			}
		}
	}
	sortByTenant(failing)
	return failing
}

func sortByTenant(problems []wire.Unassigned) {
	slices.SortStableFunc(problems, func(a, b wire.Unassigned) int { return cmp.Compare(a.Tenant, b.Tenant) })
}

// lastRenewal returns the node's latest renewal, or false if it has sent none in this term.
func (s *reportStore) lastRenewal(node string) (renewLeaseRequest, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.nodes[node]
	if stored == nil {
		return renewLeaseRequest{}, false
	}
	return stored.lastRenewal, true
}

// updateLoads folds the reported numbers of requests in flight into each tenant's moving average.
func (s *reportStore) updateLoads(now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	weight := min(1, float64(now-s.loadsUpdatedAt)/float64(loadAverageWindow))
	s.loadsUpdatedAt = now

	inFlight := map[bulkhead.TenantID]float64{}
	for _, stored := range s.nodes {
		for id, report := range stored.tenants {
			inFlight[id] += float64(report.InFlight)
		}
	}
	for id, current := range inFlight {
		average, ok := s.averageLoadByTenant[id]
		if !ok {
			average = current
		}
		s.averageLoadByTenant[id] = average + (current-average)*weight
	}
	for id := range s.averageLoadByTenant {
		if _, ok := inFlight[id]; !ok {
			delete(s.averageLoadByTenant, id)
		}
	}
}

// addReportedTenantStatus adds the reported load and journal positions to tenant. It returns whether the tenant's
// worker is running on some node.
func (s *reportStore) addReportedTenantStatus(tenant *placement.Tenant) (running bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tenant.Load = s.averageLoadByTenant[tenant.ID]
	tenant.Positions = map[string]placement.Position{}
	for node, stored := range s.nodes {
		report, ok := stored.tenants[tenant.ID]
		if !ok {
			continue
		}
		if report.Position != nil {
			tenant.Positions[node] = *report.Position
		}
		if report.Repairing {
			tenant.Repairing = append(tenant.Repairing, node)
		}
		tenant.Busy = tenant.Busy || report.InFlight > 0
		running = running || report.Running
	}
	return running
}
