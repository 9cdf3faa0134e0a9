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
	// maxReportsPerRenewal keeps lease renewals small. Further reports go with later renewals.
	maxReportsPerRenewal = 500
	// maxMissingItems limits the list of replicated items that are missing on a node. A longer list
	// is replaced by wire.MissingAll.
	maxMissingItems = 100
)

// reportTracker records which tenant reports the leader has received, so that a lease renewal
// carries only the reports that have changed.
type reportTracker struct {
	collect func() (tenants []TenantReport, missing []string)

	mu           sync.Mutex
	collectedAt  time.Time
	current      map[bulkhead.TenantID]TenantReport
	missingItems []string
	// ID of the leader term in which the reports in the field acknowledged were received.
	termID       string
	acknowledged map[bulkhead.TenantID]TenantReport // the reports that the leader has received
}

// addChanges adds the unacknowledged reports to a renewal, along with the ID of the leader term
// that has received the earlier reports. A tenant that has left the node gets an empty report.
func (t *reportTracker) addChanges(req *renewRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current == nil || time.Since(t.collectedAt) >= reportCollectInterval {
		t.collectLocked()
	}

	for id, report := range t.current {
		previous, ok := t.acknowledged[id]
		changed := !ok || !previous.equal(report)
		if changed && len(req.Reports) < maxReportsPerRenewal {
			req.Reports = append(req.Reports, report)
		}
	}
	for id := range t.acknowledged {
		if _, ok := t.current[id]; !ok && len(req.Reports) < maxReportsPerRenewal {
			req.Reports = append(req.Reports, TenantReport{Tenant: id})
		}
	}
	req.TermID = t.termID
	req.Missing = t.missingItems
}

func (t *reportTracker) collectLocked() {
	t.collectedAt = time.Now()
	reports, missing := t.collect()
	if len(missing) > maxMissingItems {
		missing = []string{wire.MissingAll}
	}
	t.missingItems = missing
	t.current = map[bulkhead.TenantID]TenantReport{}
	for _, report := range reports {
		t.current[report.Tenant] = report
	}
}

// acknowledge records that the leader of the given term has received the reports in sent. A new
// leader has no earlier reports, so after a change of term all reports are sent again.
func (t *reportTracker) acknowledge(termID string, sent renewRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.termID != termID || t.acknowledged == nil {
		t.termID = termID
		t.acknowledged = map[bulkhead.TenantID]TenantReport{}
		return
	}

	for _, report := range sent.Reports {
		if _, ok := t.current[report.Tenant]; ok {
			t.acknowledged[report.Tenant] = report
		} else {
			delete(t.acknowledged, report.Tenant)
		}
	}
}
