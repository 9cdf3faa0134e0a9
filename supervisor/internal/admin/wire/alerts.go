package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Alert reports unusual usage of a tenant, or a limit that is almost exhausted.
type Alert struct {
	Tenant     bulkhead.TenantID `json:"tenant"`
	ID         string            `json:"id"`
	Rule       string            `json:"rule"`
	Subject    string            `json:"subject" doc:"The tenant, project or key whose usage caused the alert."`
	Text       string            `json:"text"`
	At         time.Time         `json:"at"`
	EndsAt     time.Time         `json:"ends_at" doc:"End of the tenant's day, when the imposed limits expire."`
	Limits     *manifest.Limits  `json:"limits,omitempty" doc:"Limits that the alert imposed on the tenant."`
	Unsent     []string          `json:"unsent,omitempty" doc:"AlertRules whose destinations have not accepted the notification yet."`
	SeenBy     string            `json:"seen_by,omitempty"`
	SeenReason string            `json:"seen_reason,omitempty"`
}

// Digest is the daily usage report for a tenant's owner.
type Digest struct {
	Text string `json:"text"`
}

// Overview summarizes the current day for the tenants that the caller may see. Each tenant's day
// follows its own time zone.
type Overview struct {
	Tenants  int        `json:"tenants"`
	Budgeted int        `json:"budgeted" doc:"Number of tenants that have a daily budget."`
	Totals   []Spending `json:"totals" doc:"One entry for each currency, and at least one."`
	Top      []Spending `json:"top" doc:"The ten tenants with the highest cost."`
}

// Spending is today's usage of one tenant or of all tenants. Zero counters are omitted.
type Spending struct {
	Tenant     bulkhead.TenantID `json:"tenant,omitempty"`
	Currency   string            `json:"currency"`
	CostBefore bulkhead.Total    `json:"cost_before" doc:"Yesterday's cost up to the end of the same hour."`
	Budget     *bulkhead.Total   `json:"budget,omitempty" doc:"Sum of the tenants' daily budgets. Absent if there is none or if the totals are in several currencies."`
	BudgetUsed bulkhead.Total    `json:"budget_used" doc:"Cost of the tenants that have a daily budget."`
	receipt.Totals
}

// Latency contains nearest-rank percentiles of the time from a request's arrival to the last byte
// of its response.
type Latency struct {
	Requests     int                 `json:"requests" doc:"Sample size. The sample is the newest 1,000 requests served in the last 15 minutes for the 16 most recently active tenants."`
	P50MS        int64               `json:"p50_ms"`
	P99MS        int64               `json:"p99_ms"`
	Unresponsive []bulkhead.TenantID `json:"silent,omitempty" doc:"Tenants that are missing from the sample because their workers did not respond."`
}
