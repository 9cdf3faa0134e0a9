package controller

import (
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

const (
	// reportCollectInterval is how often an agent collects the reports about its node's tenants.
	reportCollectInterval = 2 * time.Second
	// maxTenantReportsPerLeaseRenewal keeps lease renewals small. Further reports go with later renewals.
	maxTenantReportsPerLeaseRenewal = 500
	// maxReportedMissingItems limits the list of replicated items that are missing on a node. A longer list
	// is replaced by wire.MissingAll.
	maxReportedMissingItems = 100
)

// reportTracker records which tenant reports the leader has received, so that a lease renewal
// carries only the reports that have changed.
type reportTracker struct {
	collect func() (tenants []TenantReport, missing []string)

	mu                     sync.Mutex
	collectedAt            time.Time
	currentReports         map[bulkhead.TenantID]TenantReport
	missingReplicatedItems []string
	// ID of the leader term in which the reports in acknowledgedReports were received.
	leaderTermID        string
	acknowledgedReports map[bulkhead.TenantID]TenantReport // the reports that the leader has received
}

// addChangedReports adds the unacknowledged reports to a renewal, along with the ID of the leader term
// that has received the earlier reports. A tenant that has left the node gets an empty report.
func (t *reportTracker) addChangedReports(req *renewLeaseRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.currentReports == nil || time.Since(t.collectedAt) >= reportCollectInterval {
		t.collectLocked()
	}

	for id, report := range t.currentReports {
		previous, ok := t.acknowledgedReports[id]
		changed := !ok || !previous.equal(report)
		if changed && len(req.Reports) < maxTenantReportsPerLeaseRenewal {
			req.Reports = append(req.Reports, report)
		}
	}
	for id := range t.acknowledgedReports {
		if _, ok := t.currentReports[id]; !ok && len(req.Reports) < maxTenantReportsPerLeaseRenewal {
			req.Reports = append(req.Reports, TenantReport{Tenant: id})
		}
	}
	req.TermID = t.leaderTermID
	req.Missing = t.missingReplicatedItems
}

func (t *reportTracker) collectLocked() {
	t.collectedAt = time.Now()
	reports, missing := t.collect()
	if len(missing) > maxReportedMissingItems {
		missing = []string{wire.MissingAll}
	}
	t.missingReplicatedItems = missing
	t.currentReports = map[bulkhead.TenantID]TenantReport{}
	for _, report := range reports {
		t.currentReports[report.Tenant] = report
	}
}

// acknowledge records that the leader of the given term has received the reports in sent. A new
// leader has no earlier reports, so after a change of term all reports are sent again.
func (t *reportTracker) acknowledge(termID string, sent renewLeaseRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.leaderTermID != termID || t.acknowledgedReports == nil {
		t.leaderTermID = termID
		t.acknowledgedReports = map[bulkhead.TenantID]TenantReport{}
		return
	}

	for _, report := range sent.Reports {
		if _, ok := t.currentReports[report.Tenant]; ok {
			t.acknowledgedReports[report.Tenant] = report
		} else {
			delete(t.acknowledgedReports, report.Tenant)
		}
	}
}
