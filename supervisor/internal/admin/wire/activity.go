package wire

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Activity is one frame of GET /activity: the tenants that the caller may see, at one moment.
type Activity struct {
	At      time.Time        `json:"at"`
	Tenants []TenantActivity `json:"tenants" doc:"those with requests since the first frame come first, then the dearest"`
	More    int              `json:"more" doc:"tenants that are left out"`
}

// TenantActivity is a tenant's booked usage of today, in its time zone.
type TenantActivity struct {
	Tenant       bulkhead.TenantID    `json:"tenant"`
	Suspended    bool                 `json:"suspended"`
	Rate         float64              `json:"rate" doc:"requests a second since the frame before; 0 in the first"`
	Requests     int64                `json:"requests"`
	Failed       int64                `json:"failed" doc:"failed upstream or timed out"`
	Refused      int64                `json:"refused" doc:"by a limit, a policy or authentication"`
	Cost         map[string]string    `json:"cost,omitempty" doc:"decimal amounts by currency"`
	Limit        *control.LimitStatus `json:"limit,omitempty" doc:"the nearest; not asked for without a request today"`
	Unresponsive bool                 `json:"silent,omitempty" doc:"the worker did not tell its limits in time"`
}
