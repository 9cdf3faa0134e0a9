package controller

import (
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

const (
	readEvery  = 2 * time.Second // how often the node's reports are gathered
	maxReports = 500             // per renewal, which must stay quick
	maxLacks   = 100             // per renewal
)

// deltas computes which reports a renewal must contain: only those that the leader does
// not have yet.
type deltas struct {
	read func() (tenants []TenantReport, lacks []string)

	mu         sync.Mutex
	at         time.Time
	current    map[bulkhead.TenantID]TenantReport
	lacks      []string
	leadership string
	known      map[bulkhead.TenantID]TenantReport // reports that this leadership has
}

// next adds the reports to a renewal, and the id of the leadership that has the earlier
// ones.
func (d *deltas) next(in *renewal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := time.Now(); d.current == nil || now.Sub(d.at) >= readEvery {
		d.at, d.current = now, map[bulkhead.TenantID]TenantReport{}
		tenants, lacks := d.read()
		if len(lacks) > maxLacks {
			lacks = []string{wire.MissingAll}
		}
		d.lacks = lacks
		for _, r := range tenants {
			d.current[r.Tenant] = r
		}
	}
	for id, r := range d.current {
		if old, ok := d.known[id]; (!ok || !old.equal(r)) && len(in.Reports) < maxReports {
			in.Reports = append(in.Reports, r)
		}
	}
	for id := range d.known {
		if _, ok := d.current[id]; !ok && len(in.Reports) < maxReports {
			in.Reports = append(in.Reports, TenantReport{Tenant: id})
		}
	}
	in.Leadership, in.Lacks = d.leadership, d.lacks
}

// took records that the leadership has received the reports in sent. A new leadership
// knows no earlier reports, so it gets all with the next renewal.
func (d *deltas) took(leadership string, sent renewal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.leadership != leadership || d.known == nil {
		d.leadership, d.known = leadership, map[bulkhead.TenantID]TenantReport{}
		return
	}
	for _, r := range sent.Reports {
		if _, ok := d.current[r.Tenant]; ok {
			d.known[r.Tenant] = r
		} else {
			delete(d.known, r.Tenant)
		}
	}
}
