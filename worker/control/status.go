package control

import "time"

// Size limits of a Status.
const (
	MaxStatus  = 256 << 10 // maximum size of a JSON-encoded Status in bytes
	MaxTargets = 128       // maximum length of Status.Targets
)

// Status is a complete snapshot of a worker's target health and limit usage. The worker sends it
// after a change, at most once a second, and never while idle. It is only displayed to operators: the
// supervisor bases no decision on it.
type Status struct {
	Targets      []TargetStatus `json:"targets"`           // at most MaxTargets, unhealthy targets first
	MostUtilized *LimitStatus   `json:"nearest,omitempty"` // the limit with the highest utilization; nil if no limit applies
}

// LimitStatus describes a limit and its current usage. Amounts are decimal strings. They count money
// if Limit starts with "cost", and otherwise requests or tokens.
type LimitStatus struct {
	Level       string    `json:"level" doc:"kind of object that has the limit: tenant, project, environment, service account, key or policy"`
	Name        string    `json:"name" doc:"name of that object"`
	Limit       string    `json:"limit" doc:"limited quantity, such as cost per day"`
	Max         string    `json:"max" doc:"value of the limit, as a decimal string"`
	Used        string    `json:"used" doc:"amount used by finished requests"`
	Reserved    string    `json:"held" doc:"amount reserved by running requests; the unused part is released when they finish"`
	Remaining   string    `json:"left" doc:"amount that is neither used nor reserved"`
	Utilization float64   `json:"share" doc:"fraction of the limit that is used or reserved, from 0 to 1"`
	ResetsAt    time.Time `json:"resets_at,omitzero" doc:"when the usage returns to zero; absent for concurrency limits"`
}

// TargetStatus is the health of a route target (a provider's model) since the worker started.
type TargetStatus struct {
	Provider string      `json:"provider"`
	Model    string      `json:"model"` // model name at the provider
	State    TargetState `json:"state"`
	Failures uint64      `json:"failures"` // attempts that got no response or a server error
	// Number of responses that used more than the amount reserved against a limit.
	Overruns uint64 `json:"overruns"`
}

// TargetState is the state of a target's circuit breaker.
type TargetState string

// The states of a target.
const (
	TargetServing  TargetState = "serving"
	TargetCooldown TargetState = "cooldown" // the target failed, so requests try it only after all other targets
	TargetProbing  TargetState = "probing"  // the cooldown has ended, and a single request is testing the target
)

// TargetStates returns all states of a target.
func TargetStates() []TargetState { return []TargetState{TargetServing, TargetCooldown, TargetProbing} }
