package daemon

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"github.com/prometheus/client_golang/prometheus"
)

// openWatch sets up the alerts about usage.
func (n *Node) openWatch() error {
	n.watch = alerting.New(alerting.Config{
		Cluster: n.cluster, Usage: n.ledger, RecordAudit: n.trail.recorder.Record, OpenCredential: n.box.OpenCredential, IsLeader: n.leading, Log: n.log.Named("watch"), Egress: wayOut(&n.cfg.Egress),
		Limits: func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error) {
			return admin.QueryLimits(ctx, n.router, tenant, nil)
		},
		KeyNetworks: func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error) {
			return admin.QueryKeyNetworks(ctx, n.router, tenant)
		},
	})
	n.metrics.MustRegister(n.watch.FailingSeconds, &alertMetrics{func() *state.View { return n.cluster.State().View() }})
	return nil
}

// alertMetrics exports the alerts of the day. They are the same on every node.
type alertMetrics struct{ view func() *state.View }

// Describe implements prometheus.Collector: the set of series is not fixed.
func (*alertMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *alertMetrics) Collect(out chan<- prometheus.Metric) {
	now, open := time.Now(), map[[2]string]float64{} // by tenant and rule
	for _, a := range m.view().Alerts("") {
		if a.Rule != command.DigestRule && a.Ack == nil && a.ExpiresAt > now.UnixMilli() {
			open[[...]string{string(a.Tenant), a.Rule}]++
		}
	}
	for of, n := range open {
		out <- prometheus.MustNewConstMetric(describe("alerts", "Alerts of the day about a tenant's usage that nobody has marked as seen.", "tenant", "rule"),
			prometheus.GaugeValue, n, of[:]...)
	}
}
