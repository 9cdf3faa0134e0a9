package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Alert is something unusual about a tenant's usage, or a limit that is near.
type Alert struct {
	Tenant     bulkhead.TenantID `json:"tenant"`
	ID         string            `json:"id"`
	Rule       string            `json:"rule"`
	Subject    string            `json:"subject" doc:"whose usage it is"`
	Text       string            `json:"text"`
	At         time.Time         `json:"at"`
	EndsAt     time.Time         `json:"ends_at" doc:"end of the tenant's day, and of the limits"`
	Limits     *manifest.Limits  `json:"limits,omitempty" doc:"put on the tenant because of it"`
	Unsent     []string          `json:"unsent,omitempty" doc:"Watches whose address has not accepted it yet"`
	SeenBy     string            `json:"seen_by,omitempty"`
	SeenReason string            `json:"seen_reason,omitempty"`
}

// Digest is the daily report to a tenant's owner.
type Digest struct {
	Text string `json:"text"`
}

// Overview sums up today for the tenants that the caller may see. Each tenant's day is that
// of its own time zone.
type Overview struct {
	Tenants  int        `json:"tenants"`
	Budgeted int        `json:"budgeted" doc:"tenants with a limit of cost per day"`
	Totals   []Spending `json:"totals" doc:"one for each currency, and at least one"`
	Top      []Spending `json:"top" doc:"the ten tenants that spent most"`
}

// Spending is today's usage of one tenant, or of all. Figures that are 0 are left out.
type Spending struct {
	Tenant     bulkhead.TenantID `json:"tenant,omitempty"`
	Currency   string            `json:"currency"`
	CostBefore bulkhead.Total    `json:"cost_before" doc:"of yesterday, up to the end of the same hour"`
	Budget     *bulkhead.Total   `json:"budget,omitempty" doc:"the limits of cost per day in the tenants' own specs; absent if there is none, and from totals in several currencies"`
	BudgetUsed bulkhead.Total    `json:"budget_used" doc:"cost of the tenants that have such a limit"`
	receipt.Totals
}

// Latency has percentiles (nearest rank) of the time from a request's arrival to its last byte.
type Latency struct {
	Requests     int                 `json:"requests" doc:"size of the sample: the newest 1,000 served in the last 15 minutes, of the 16 tenants whose keys were used last"`
	P50MS        int64               `json:"p50_ms"`
	P99MS        int64               `json:"p99_ms"`
	Unresponsive []bulkhead.TenantID `json:"silent,omitempty" doc:"tenants that are missing from the sample, since their workers did not answer"`
}
