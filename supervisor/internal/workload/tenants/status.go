package tenants

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Status describes a tenant's worker for operators.
type Status struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	State     State             `json:"state"`
	Since     time.Time         `json:"since"`
	PID       int               `json:"pid,omitempty"`
	Epoch     bulkhead.Epoch    `json:"epoch,omitempty"`
	Rev       uint64            `json:"policy_rev,omitempty"` // revision of the policy that the worker has applied
	Leases    int               `json:"leases"`
	Waiting   int               `json:"waiting"`
	RetryAt   time.Time         `json:"retry_at,omitzero"`    // while backing off
	LastError string            `json:"last_error,omitempty"` // of the last crash or failed start
	Layers    []control.Layer   `json:"layers,omitempty"`     // layers of the sandbox, as the worker reports them
	Counts    Counts            `json:"counts"`
	Egress    egress.Stats      `json:"egress"`

	// Targets are the targets of the tenant's routes that the worker has used, as the
	// worker reports them: bounded, each once.
	Targets []control.TargetStatus `json:"targets,omitempty"`

	// LimitUsedRatio is the used part of the tenant's nearest limit, 0 to 1, as the worker reported
	// it last; 0 if the window is over.
	LimitUsedRatio float64 `json:"nearest_limit,omitempty"`

	// Held is the charged time for which the tenant held slices since the supervisor
	// started, by control.SliceUsage.Slice.
	Held map[string]time.Duration `json:"-"`
}

// FailureReason returns why the worker has ended or does not start, "" if nothing is wrong with it.
func (s *Status) FailureReason() string {
	const longest = 300 // bytes
	if s.State != Crashed && s.State != BackingOff {
		return ""
	}
	return strings.ToValidUTF8(s.LastError[:min(len(s.LastError), longest)], "")
}

// maxResting is how many targets Resting returns at most.
const maxResting = 8

// TargetsInCooldown returns PROVIDER/MODEL of the first targets that requests try last.
func (s *Status) TargetsInCooldown() (names []string) {
	for _, t := range s.Targets {
		if t.State != control.TargetServing && len(names) < maxResting {
			names = append(names, t.Provider+"/"+t.Model)
		}
	}
	return names
}

// Counts holds totals since the supervisor started.
type Counts struct {
	Starts        uint64 `json:"starts"`
	StartFailures uint64 `json:"start_failures"`
	Crashes       uint64 `json:"crashes"`
}

// processInfo describes a running process. Only rev and measured change while the
// process runs.
type processInfo struct {
	pid               int
	epoch             bulkhead.Epoch
	rev               uint64
	layers            []control.Layer
	replicated        bool   // the process sends its journal to replicas
	requests, queries string // paths of the sockets
	measured          []byte // the last control.Status, not decoded; nil = none
}

func (t *tenant) status() Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := Status{
		Tenant: t.id, State: t.state, Since: t.since, Waiting: t.waiting,
		LastError: t.lastErr, Counts: t.counts, Held: maps.Clone(t.held),
	}
	if t.state == BackingOff {
		s.RetryAt = t.retryAt
	}
	if t.run != nil {
		i := t.run.process.info()
		s.PID, s.Epoch, s.Rev, s.Layers, s.Leases = i.pid, i.epoch, i.rev, i.layers, t.run.leases
		s.Targets, s.LimitUsedRatio = bound(i.measured)
	}
	return s
}

// bound decodes a control.Status. It drops what a worker that
// keeps to the protocol does not send: repeated targets, unknown states, more than
// control.MaxTargets. Names that are too long are cut.
func bound(measured []byte) (targets []control.TargetStatus, nearest float64) {
	const longest = 256 // bytes
	if measured == nil {
		return nil, 0
	}
	st, err := control.Decode[control.Status](measured)
	if err != nil {
		return nil, 0
	}
	if n := st.MostUtilized; n != nil && (n.ResetsAt.IsZero() || time.Now().Before(n.ResetsAt)) {
		nearest = min(max(n.Utilization, 0), 1)
	}
	cut := func(s string) string { return strings.ToValidUTF8(s[:min(len(s), longest)], "") }
	seen := map[[2]string]bool{}
	for _, t := range st.Targets[:min(len(st.Targets), control.MaxTargets)] {
		t.Provider, t.Model = cut(t.Provider), cut(t.Model)
		id := [...]string{t.Provider, t.Model}
		if !seen[id] && slices.Contains(control.TargetStates(), t.State) {
			seen[id] = true
			targets = append(targets, t)
		}
	}
	return targets, nearest
}
