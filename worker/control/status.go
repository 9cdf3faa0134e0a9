package control

import "time"

// The bounds of a Status.
const (
	MaxStatus  = 256 << 10 // bytes of its JSON
	MaxTargets = 128
)

// Status is what a worker measures of itself, always the whole. The worker sends it
// when something has changed, at most once a second, and never while it is idle. It
// serves operators only: the supervisor decides nothing by it.
type Status struct {
	Targets      []TargetStatus `json:"targets"`           // at most MaxTargets, those that do not serve first
	MostUtilized *LimitStatus   `json:"nearest,omitempty"` // of all limits in force; nil = there is none
}

// LimitStatus is a limit in force, and how much of it is used. Amounts are decimals: of
// requests, of tokens or, if Limit begins with "cost", of money.
type LimitStatus struct {
	Level       string    `json:"level" doc:"who has it: tenant, project, environment, service account, key or policy"`
	Name        string    `json:"name" doc:"of whoever has it"`
	Limit       string    `json:"limit" doc:"what it bounds, such as cost per day"`
	Max         string    `json:"max" doc:"decimal, as the next three"`
	Used        string    `json:"used"`
	Reserved    string    `json:"held" doc:"reserved by requests that are not over; what they do not use comes back"`
	Remaining   string    `json:"left"`
	Utilization float64   `json:"share" doc:"used and held part of the limit, 0 to 1"`
	ResetsAt    time.Time `json:"resets_at,omitzero" doc:"when nothing will be used; none for requests in flight"`
}

// TargetStatus is how a target, a model of a provider, has answered a worker since the
// worker started.
type TargetStatus struct {
	Provider string      `json:"provider"`
	Model    string      `json:"model"` // the provider's name for it
	State    TargetState `json:"state"`
	Failures uint64      `json:"failures"` // attempts without an answer, or with one that says that the server failed
	Overruns uint64      `json:"overruns"` // answers charged with more than was reserved for a limit
}

// TargetState says whether requests are sent to a target.
type TargetState string

// The states of a target.
const (
	TargetServing  TargetState = "serving"
	TargetCooldown TargetState = "cooldown" // it failed: requests try it after all others
	TargetProbing  TargetState = "probing"  // its rest is over, and one request tries it
)

// TargetStates returns all states of a target.
func TargetStates() []TargetState { return []TargetState{TargetServing, TargetCooldown, TargetProbing} }
