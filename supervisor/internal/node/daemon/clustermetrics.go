package daemon

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

// clusterMetrics exports what a member knows of its cluster's health without asking another node.
type clusterMetrics struct{ *Node }

// Describe implements prometheus.Collector.
func (clusterMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (n clusterMetrics) Collect(out chan<- prometheus.Metric) {
	gauge := func(name, help string, v float64) {
		out <- prometheus.MustNewConstMetric(describe("cluster_"+name, help), prometheus.GaugeValue, v)
	}
	raft, leaders, differ := n.cluster.Status(), n.member.steward.Status(context.Background()), 0
	for _, other := range leaders.Nodes {
		differ += min(len(other.StateDiffers), 1)
	}
	out <- prometheus.MustNewConstMetric(describe("cluster_leader_changes_total", "Changes of the leader that this node saw."), prometheus.CounterValue, float64(raft.LeaderChanges))
	gauge("failure_tolerance", "Live voters that may still die before the cluster decides nothing; below 0 where nobody leads.", float64(leaders.FailureTolerance))
	gauge("fsync_p99_seconds", "99th percentile of a synced append to the Raft log.", raft.FsyncP99.Seconds())
	gauge("lease_left_seconds", "How long this node may still serve without a word from the leader.", n.member.agent.Lease().Remaining().Seconds())
	gauge("raft_lag", "Committed commands that this node has not applied.", float64(raft.CommitIndex-min(raft.CommitIndex, raft.AppliedIndex)))
	gauge("replica_lag", "Journal records that the slowest voting copy lacks, of tenants served here.", float64(n.replicaLag()))
	gauge("state_differs", "Nodes whose replicated state is not the leader's.", float64(differ))
	if st, err := fileSystem(n.cfg.DataDir); err == nil && st.Blocks > 0 {
		gauge("disk_free_ratio", "Free share of the data directory's file system.", float64(st.Bavail)/float64(st.Blocks))
	}
}

// replicaLag returns how many records the slowest voting copy lacks, over all tenants
// whose workers run on this node.
func (n *Node) replicaLag() (most int64) {
	for _, s := range n.member.keeper.Statuses() {
		for _, p := range s.Peers {
			if p.Voter {
				most = max(most, int64(p.Lag))
			}
		}
	}
	return most
}
