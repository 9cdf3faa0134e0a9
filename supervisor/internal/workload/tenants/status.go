package tenants

import (
	"cmp"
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
	Tenant    bulkhead.TenantID
	State     State
	Since     time.Time       // time of the last change of State
	PID       int             // 0 if there is no process
	Epoch     bulkhead.Epoch  // 0 if there is no process
	Rev       uint64          // revision of the configuration that the worker has applied
	InFlight  int             // number of requests that are using the worker
	Waiting   int             // number of requests that wait for the worker to become ready
	RetryAt   time.Time       // end of the delay; set only while BackingOff
	LastError string          // error of the last crash or failed start
	Layers    []control.Layer // sandbox layers, as reported by the worker
	Counts    Counts
	Egress    egress.Stats

	// Targets lists the route targets to which the worker has sent requests, as reported by the worker.
	Targets []control.TargetStatus

	// LimitUsedRatio is the used fraction of the tenant's most exhausted limit, from 0 to 1, as last
	// reported by the worker. It is 0 once the limit's window has ended.
	LimitUsedRatio float64

	// SliceTime is the slice usage charged since the supervisor started, by control.SliceUsage.SliceName.
	SliceTime map[string]time.Duration
}

// Counts holds totals for one tenant since the supervisor started.
type Counts struct {
	Starts        uint64
	StartFailures uint64 // starts that failed before the worker was ready
	Crashes       uint64 // unexpected exits of a serving worker
}

// FailureReason returns why the worker has crashed or does not start, or "" if it is healthy.
func (s *Status) FailureReason() string {
	const maxBytes = 300
	if s.State != Crashed && s.State != BackingOff {
		return ""
	}
	return truncateText(s.LastError, maxBytes)
}

// TargetsInCooldown returns up to eight targets whose circuit breaker is not closed, as PROVIDER/MODEL.
func (s *Status) TargetsInCooldown() []string {
	const maxNames = 8
	var names []string
	for _, target := range s.Targets {
		if target.State != control.TargetServing && len(names) < maxNames {
			names = append(names, target.Provider+"/"+target.Model)
		}
	}
	return names
}

// Status returns the status of one tenant's worker. A tenant without a request so far is hibernating.
func (m *Manager) Status(id bulkhead.TenantID) (Status, error) {
	entry, err := m.entry(id)
	if err != nil {
		return Status{}, err
	}
	return entry.status(), nil
}

// Statuses returns the status of every tenant that was used since the supervisor started, sorted by name.
func (m *Manager) Statuses() []Status {
	var statuses []Status
	for _, entry := range m.allEntries() {
		statuses = append(statuses, entry.status())
	}
	slices.SortFunc(statuses, func(a, b Status) int { return cmp.Compare(a.Tenant, b.Tenant) })
	return statuses
}

func (e *tenantEntry) status() Status {
	status := e.lifecycle.status()
	status.Egress = e.egress.Stats()
	return status
}

// processInfo describes a running process. Only configRev and rawStatus change after it has become ready.
type processInfo struct {
	pid           int
	epoch         bulkhead.Epoch
	configRev     uint64 // revision of the configuration that the process has applied
	sandboxLayers []control.Layer
	replicated    bool   // the process sends its journal to replicas
	requestSocket string // path of the socket for inference requests
	querySocket   string // path of the socket for queries of the request log
	rawStatus     []byte // the last control.Status, not decoded; nil before the first
}

// status returns all fields of Status except Egress.
func (l *lifecycle) status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	status := Status{
		Tenant:    l.id,
		State:     l.state,
		Since:     l.stateSince,
		Waiting:   l.waitingRequests,
		LastError: l.lastErr,
		Counts:    l.counts,
		SliceTime: maps.Clone(l.billedGPUSliceTime),
	}
	if l.state == BackingOff {
		status.RetryAt = l.retryAt
	}
	if l.instance != nil {
		info := l.instance.process.info()
		status.PID = info.pid
		status.Epoch = info.epoch
		status.Rev = info.configRev
		status.Layers = info.sandboxLayers
		status.InFlight = l.instance.openHandles
		status.Targets, status.LimitUsedRatio = decodeWorkerStatus(info.rawStatus)
	}
	return status
}

// decodeWorkerStatus decodes a control.Status from an untrusted worker. It drops duplicate targets,
// targets in unknown states and those beyond control.MaxTargets, and truncates long names.
func decodeWorkerStatus(raw []byte) (targets []control.TargetStatus, limitUsedRatio float64) {
	const maxNameBytes = 256
	if raw == nil {
		return nil, 0
	}
	status, err := control.Decode[control.Status](raw)
	if err != nil {
		return nil, 0
	}

	if limit := status.MostUtilized; limit != nil && (limit.ResetsAt.IsZero() || time.Now().Before(limit.ResetsAt)) {
		limitUsedRatio = min(max(limit.Utilization, 0), 1)
	}
	seen := map[providerModel]bool{}
	for _, target := range status.Targets[:min(len(status.Targets), control.MaxTargets)] {
		target.Provider = truncateText(target.Provider, maxNameBytes)
		target.Model = truncateText(target.Model, maxNameBytes)
		key := providerModel{target.Provider, target.Model}
		if !seen[key] && slices.Contains(control.TargetStates(), target.State) {
			seen[key] = true
			targets = append(targets, target)
		}
	}
	return targets, limitUsedRatio
}

// truncateText returns at most maxBytes bytes of text, without invalid UTF-8.
func truncateText(text string, maxBytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "")
}

// providerModel identifies a model of a provider.
type providerModel struct{ provider, model string }
