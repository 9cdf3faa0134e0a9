package controller

import "github.com/prometheus/client_golang/prometheus"

// membershipCollector exports the cluster's leadership and membership as Prometheus gauges. It reads all
// values from memory.
type membershipCollector struct{ *Agent }

// Collector returns a Prometheus collector for the status of the cluster.
func (a *Agent) Collector() prometheus.Collector { return membershipCollector{a} }

// Describe implements prometheus.Collector. It sends no descriptors, which makes the collector
// unchecked, because the set of metrics depends on whether the node is the leader.
func (membershipCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c membershipCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(name, help string, value float64) {
		desc := prometheus.NewDesc("bulkhead_cluster_"+name, help, nil, nil)
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value)
	}
	l := c.currentTerm.Load()
	gauge("has_leader", "1 if this node is following a leader or is the leader.", boolToFloat(c.raft.Status().Leader != ""))
	gauge("is_leader", "1 if this node is the cluster leader.", boolToFloat(l != nil))
	if l == nil {
		return
	}

	members := nodeIDs(c.raft.State().View().Nodes())
	expired := l.leases.Expired(c.cfg.Clock.Now(), members)
	gauge("nodes", "Number of cluster members. Exported only by the leader.", float64(len(members)))
	gauge("nodes_alive", "Members whose lease has not expired. Exported only by the leader.", float64(len(members)-len(expired)))
	gauge("unplaced_tenants", "Tenants that cannot be placed on any node. Exported only by the leader.",
		float64(len(l.placementProblems())))
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
