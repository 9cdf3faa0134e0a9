package testbed

import "encoding/json"

// ClusterStatus is what tests read of `bulkhead cluster status -o json`.
type ClusterStatus struct {
	Leader           string
	Level            uint32
	FailureTolerance int `json:"failure_tolerance"`
	LackCopies       int `json:"under_replicated"`
	Unassigned       []json.RawMessage
	Nodes            []struct {
		ID                     string
		Voter, Alive, Draining bool
		Lacks                  []string
		Tenants                int
		ReplicaLag             int64 `json:"replica_lag"`
	}
}
