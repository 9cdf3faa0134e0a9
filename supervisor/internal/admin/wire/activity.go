package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Activity is one message of the stream GET /activity: the current usage of the tenants that the caller may see.
type Activity struct {
	At      time.Time        `json:"at"`
	Tenants []TenantActivity `json:"tenants" doc:"Tenants with requests since the first frame come first, and then those with the highest cost."`
	More    int              `json:"more" doc:"Number of tenants that were omitted."`
}

// TenantActivity is a tenant's recorded usage for the current day in its time zone.
type TenantActivity struct {
	Tenant       bulkhead.TenantID    `json:"tenant"`
	Suspended    bool                 `json:"suspended"`
	Rate         float64              `json:"rate" doc:"Requests per second since the previous frame. 0 in the first frame."`
	Requests     int64                `json:"requests"`
	Failed       int64                `json:"failed" doc:"Requests that failed upstream or timed out."`
	Refused      int64                `json:"refused" doc:"Requests that were rejected by a limit, a policy or authentication."`
	Cost         map[string]string    `json:"cost,omitempty" doc:"Decimal amounts by currency."`
	Limit        *control.LimitStatus `json:"limit,omitempty" doc:"The limit that is closest to exhaustion. Absent if the tenant had no request today."`
	Unresponsive bool                 `json:"silent,omitempty" doc:"Whether the worker failed to report its limits in time."`
}
