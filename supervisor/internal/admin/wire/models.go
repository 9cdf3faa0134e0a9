package wire

import "time"

// HostedModels lists the hosted models of a tenant.
type HostedModels struct {
	Models []HostedModel `json:"models"`
	Output string        `json:"output,omitempty" doc:"The last 64 KiB of output from the servers of one model."`
}

// HostedModel is the status of one model's server.
type HostedModel struct {
	Model    string    `json:"model"`
	Node     string    `json:"node"`
	State    string    `json:"state" doc:"One of asleep, starting, loading, ready, stopping and failed."`
	Reason   string    `json:"reason,omitempty" doc:"Explains the state."`
	Since    time.Time `json:"since"`
	Requests int       `json:"requests" doc:"Number of requests in progress."`
	Waiting  int       `json:"waiting" doc:"Number of requests that are waiting for the server."`
}
