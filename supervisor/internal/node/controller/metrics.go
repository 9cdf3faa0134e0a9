package controller

import "github.com/prometheus/client_golang/prometheus"

// metrics exports what an Agent knows of the cluster. It reads all values from memory.
type metrics struct{ *Agent }

// Collector returns a collector for the state of the cluster.
func (a *Agent) Collector() prometheus.Collector { return metrics{a} }

// Describe implements prometheus.Collector: the leader has more series than others.
func (metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (a metrics) Collect(out chan<- prometheus.Metric) {
	gauge := func(name, help string, v float64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("bulkhead_cluster_"+name, help, nil, nil), prometheus.GaugeValue, v)
	}
	l := a.present.Load()
	gauge("has_leader", "1 while this node knows the cluster's leader.", bit(a.raft.Status().Leader != ""))
	gauge("is_leader", "1 while this node leads the cluster.", bit(l != nil))
	if l != nil {
		members := ids(a.raft.State().View().Nodes())
		gauge("nodes", "Members; leader only.", float64(len(members)))
		gauge("nodes_alive", "Members that may hold a lease; leader only.", float64(len(members)-len(l.table.Expired(a.cfg.Clock.Now(), members))))
		gauge("unplaced_tenants", "Tenants that no node can take; leader only.", float64(len(l.unassigned())))
	}
}

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
