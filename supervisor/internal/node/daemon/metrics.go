package daemon

import (
	"context"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sys/unix"
)

// registerMetrics registers the collectors that components do not register themselves.
func (n *Node) registerMetrics() {
	n.metrics.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		n.agent.Collector(),
		n.alerts.FailingSeconds,
		collectorFunc(n.collectClusterMetrics),
		collectorFunc(func(out metricSink) {
			view := n.view()
			collectWorkerMetrics(out, n.tenants.Statuses())
			collectGPUSliceMetrics(out, n.gpuSliceManager.Loads())
			collectCardinalityMetrics(out, view.TenantsAtCardinalityLimit())
			collectAlertMetrics(out, view.Alerts(""))
		}),
	)
	n.metrics.MustRegister(n.audit.collectors()...)
	if n.certs != nil {
		n.metrics.MustRegister(n.certs.expiryMetric())
	}
}

// collectorFunc is a prometheus.Collector whose set of series is not fixed.
type collectorFunc func(metricSink)

// Describe implements prometheus.Collector. Describing nothing makes the collector unchecked.
func (collectorFunc) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (f collectorFunc) Collect(out chan<- prometheus.Metric) { f(out) }

// metricSink receives the samples of one scrape. Its methods add the prefix bulkhead_ to the name.
type metricSink chan<- prometheus.Metric

func (s metricSink) gauge(name, help string, value float64, labels prometheus.Labels) {
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc("bulkhead_"+name, help, nil, labels), prometheus.GaugeValue, value)
}

func (s metricSink) counter(name, help string, value float64, labels prometheus.Labels) {
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc("bulkhead_"+name, help, nil, labels), prometheus.CounterValue, value)
}

// collectWorkerMetrics exports one set of series for each tenant that was used since the node started.
func collectWorkerMetrics(out metricSink, statuses []tenants.Status) {
	for _, s := range statuses {
		tenant := string(s.Tenant)
		labels := prometheus.Labels{"tenant": tenant}
		out.gauge("worker_state", "1 for the worker's state: hibernating, starting, serving, draining, crashed, backing_off or suspended.",
			1, prometheus.Labels{"tenant": tenant, "state": string(s.State)})
		out.gauge("worker_requests_in_flight", "Running requests that keep the tenant's worker from hibernating.",
			float64(s.InFlight), labels)
		out.gauge("limit_used_ratio", "Utilization of the tenant's most used limit, including reservations, 0 to 1.",
			s.LimitUsedRatio, labels)
		out.gauge("egress_open", "Open upstream connections of the worker.", float64(s.Egress.Open), labels)
		out.counter("worker_starts_total", "Starts of the tenant's worker.", float64(s.Counts.Starts), labels)
		out.counter("worker_start_failures_total", "Worker starts that failed before the worker was ready.",
			float64(s.Counts.StartFailures), labels)
		out.counter("worker_crashes_total", "Unexpected exits of the tenant's worker.", float64(s.Counts.Crashes), labels)
		out.counter("egress_dials_total", "Upstream connections passed to the worker.", float64(s.Egress.Dials), labels)
		out.counter("egress_denied_total", "Upstream connections denied by the allowlist or the address rules.",
			float64(s.Egress.Denied), labels)

		for profile, held := range s.SliceTime {
			out.counter("slice_held_seconds_total",
				"Billed time for which the tenant held GPU slices. Its rate is the number of slices held.",
				held.Seconds(), prometheus.Labels{"tenant": tenant, "profile": profile})
		}
		for _, target := range s.Targets {
			labels := prometheus.Labels{"tenant": tenant, "provider": target.Provider, "model": target.Model}
			out.gauge("provider_target_state", "1 for the circuit breaker state of a provider's model: serving, cooldown or probing.",
				1, prometheus.Labels{"tenant": tenant, "provider": target.Provider, "model": target.Model, "state": string(target.State)})
			out.counter("provider_target_failures_total", "Failed attempts at a provider's model since the tenant's worker started.",
				float64(target.Failures), labels)
			out.counter("provider_target_overruns_total",
				"Responses that used more than their reservation since the tenant's worker started.",
				float64(target.Overruns), labels)
		}
	}
}

// collectGPUSliceMetrics exports the load of GPU slices. It skips negative values, which mean that the
// hardware does not report the value.
func collectGPUSliceMetrics(out metricSink, loads []gpuslice.Load) {
	for _, load := range loads {
		labels := prometheus.Labels{"tenant": load.Tenant, "claim": load.Claim}
		if load.MemoryBytes >= 0 {
			out.gauge("slice_gpu_memory_bytes", "GPU memory used by the claim's model server.", float64(load.MemoryBytes), labels)
		}
		if load.Busy >= 0 {
			out.gauge("slice_gpu_busy_ratio", "Fraction of the time in which the claim's GPU slice is computing.", load.Busy, labels)
		}
	}
}

// collectCardinalityMetrics exports a series for each tenant whose usage has more distinct names today
// than the ledger stores.
func collectCardinalityMetrics(out metricSink, atLimit []bulkhead.TenantID) {
	for _, tenant := range atLimit {
		out.gauge("usage_cardinality_limit_reached", "1 if the tenant has reached the ledger's daily limit of usage rows.",
			1, prometheus.Labels{"tenant": string(tenant)})
	}
}

// collectAlertMetrics exports the number of open usage alerts. It is the same on every node.
func collectAlertMetrics(out metricSink, alerts []command.Alert) {
	type series struct{ tenant, rule string }
	open := map[series]float64{}
	now := time.Now().UnixMilli()
	for _, alert := range alerts {
		if alert.Rule != command.DigestRule && alert.Ack == nil && alert.ExpiresAt > now {
			open[series{string(alert.Tenant), alert.Rule}]++
		}
	}
	for s, count := range open {
		out.gauge("alerts", "Today's unacknowledged alerts about a tenant's usage.", count,
			prometheus.Labels{"tenant": s.tenant, "rule": s.rule})
	}
}

// collectClusterMetrics exports the health of the cluster as seen from this node.
func (n *Node) collectClusterMetrics(out metricSink) {
	raft := n.cluster.Status()
	status := n.controller.Status(context.Background())
	diverged := 0
	for _, node := range status.Nodes {
		if len(node.StateDiffers) > 0 {
			diverged++
		}
	}
	leaseLeft := min(n.agent.Lease().Remaining(), lease.TTL) // the lease of a sole member has no deadline
	raftLag := raft.CommitIndex - min(raft.CommitIndex, raft.AppliedIndex)

	out.counter("cluster_leader_changes_total", "Leader changes observed by this node.", float64(raft.LeaderChanges), nil)
	out.gauge("cluster_failure_tolerance", "Voters that may fail without loss of the quorum; negative if there is no leader.",
		float64(status.FailureTolerance), nil)
	out.gauge("cluster_fsync_p99_seconds", "99th percentile of the time for a synced append to the Raft log.", raft.FsyncP99.Seconds(), nil)
	out.gauge("cluster_lease_left_seconds", "Time until the node's lease expires. At 0 it serves no requests.", leaseLeft.Seconds(), nil)
	out.gauge("cluster_raft_lag", "Committed Raft entries that this node has not applied.", float64(raftLag), nil)
	out.gauge("cluster_replica_lag", "Largest lag of a voting journal replica, in records, among the tenants of this node.",
		float64(n.maxReplicaLag()), nil)
	out.gauge("cluster_state_differs", "Nodes whose replicated state differs from the leader's.", float64(diverged), nil)

	var disk unix.Statfs_t
	if err := unix.Statfs(n.cfg.DataDir, &disk); err == nil && disk.Blocks > 0 {
		out.gauge("cluster_disk_free_ratio", "Free fraction of the data directory's file system.",
			float64(disk.Bavail)/float64(disk.Blocks), nil)
	}
}

// maxReplicaLag returns how many records the slowest voting replica is behind, over all tenants
// whose workers run on this node.
func (n *Node) maxReplicaLag() int64 {
	var lag int64
	for _, status := range n.replicas.Statuses() {
		for _, peer := range status.Peers {
			if peer.Voter {
				lag = max(lag, int64(peer.Lag))
			}
		}
	}
	return lag
}
