package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/danielgtaylor/huma/v2"
)

// liveUsageUpdateInterval is the time between two updates of the live activity stream. It is also the timeout for
// asking a worker how much of its limits is used.
const liveUsageUpdateInterval = 2 * time.Second

func (h *usageHandlers) authzResourceForActivity(ctx context.Context, query *wire.ActivityQuery) (authz.Resource, error) {
	return h.authzResourceForListOrNotFound(ctx, query.Tenant, "activity")
}

// watchActivity streams periodic snapshots (frames) of the tenants' request rates, usage and limits. It computes
// the first frame before responding, so that an error can still be sent as a problem document.
func (h *usageHandlers) watchActivity(ctx context.Context, query *wire.ActivityQuery) (*huma.StreamResponse, error) {
	stream := &liveUsageStream{
		handlers:          h,
		query:             query,
		lastRequestCounts: map[bulkhead.TenantID]int64{},
		wasActive:         map[bulkhead.TenantID]bool{},
	}
	frame, err := stream.nextUsageUpdate(ctx)
	if err != nil {
		return nil, h.toHTTPError("watch activity", err)
	}

	return h.streamLines("watch activity", func(ctx context.Context, out lineWriter) error {
		encoder := json.NewEncoder(out)
		for sent := 1; ; sent++ {
			if err := encoder.Encode(frame); err != nil || sent == query.Frames {
				return err
			}
			if err := out.flushToClient(); err != nil {
				return err
			}
			if !sleep(ctx, time.Until(frame.At.Add(liveUsageUpdateInterval))) {
				return nil
			}

			frame, err = stream.nextUsageUpdate(ctx)
			if err != nil {
				return err
			}
		}
	}), nil
}

// liveUsageStream holds the state that one live stream of tenant usage keeps between its periodic updates (frames).
type liveUsageStream struct {
	handlers *usageHandlers
	query    *wire.ActivityQuery

	lastUpdateAt      time.Time
	lastRequestCounts map[bulkhead.TenantID]int64 // each tenant's requests today, as of the previous update
	wasActive         map[bulkhead.TenantID]bool  // true for tenants with requests since the stream started
}

// nextUsageUpdate returns the current activity of the tenants that the caller may see.
func (s *liveUsageStream) nextUsageUpdate(ctx context.Context) (wire.Activity, error) {
	query := ledgerQuery(ctx, wire.UsageFilter{From: "today", To: "today", Tenant: s.query.Tenant})
	query.By = []string{"tenant"}
	rows, err := s.handlers.usage.Report(query)
	if err != nil {
		return wire.Activity{}, err
	}
	today, sortCosts := sumByTenant(rows)

	view := s.handlers.stateSnapshot()
	tenants := []wire.TenantActivity{}
	for _, id := range view.Tenants() {
		if !shouldListTenant(ctx, s.query.Tenant, id) {
			continue
		}
		tenant, _ := view.Tenant(id)
		activity := today[id]
		activity.Tenant = id
		activity.Suspended = tenant.Suspended

		// The difference is negative just after midnight, when the daily count restarts.
		newRequests := activity.Requests - s.lastRequestCounts[id]
		if newRequests > 0 && !s.lastUpdateAt.IsZero() {
			activity.Rate = float64(newRequests) / query.Now.Sub(s.lastUpdateAt).Seconds()
			s.wasActive[id] = true
		}
		s.lastRequestCounts[id] = activity.Requests
		tenants = append(tenants, activity)
	}
	s.lastUpdateAt = query.Now

	slices.SortFunc(tenants, func(a, b wire.TenantActivity) int {
		if s.wasActive[a.Tenant] == s.wasActive[b.Tenant] {
			return cmp.Or(sortCosts[b.Tenant].Cmp(sortCosts[a.Tenant]), cmp.Compare(a.Tenant, b.Tenant))
		}
		if s.wasActive[a.Tenant] {
			return -1
		}
		return 1
	})
	shown := tenants[:min(len(tenants), s.query.Rows)]
	s.handlers.addLimitsClosestToExhaustion(ctx, shown)
	return wire.Activity{At: query.Now, Tenants: shown, More: len(tenants) - len(shown)}, nil
}

// sumByTenant adds up the usage rows of each tenant, which has one row per currency. sortCosts holds each
// tenant's cost summed across currencies without conversion, so it is only good for ordering.
func sumByTenant(rows []ledger.Row) (sums map[bulkhead.TenantID]wire.TenantActivity, sortCosts map[bulkhead.TenantID]bulkhead.Total) {
	sums = map[bulkhead.TenantID]wire.TenantActivity{}
	sortCosts = map[bulkhead.TenantID]bulkhead.Total{}
	for i := range rows {
		row := &rows[i]
		id := bulkhead.TenantID(row.Values[0])
		sum, ok := sums[id]
		if !ok {
			sum.Cost = map[string]string{}
		}

		sum.Requests += row.Requests
		sum.Failed += row.Failed + row.TimedOut
		sum.Refused += row.RefusedLimit + row.RefusedPolicy + row.RefusedAuth
		if row.Currency != "" {
			sum.Cost[row.Currency] = row.Cost.String()
			sortCosts[id] = sortCosts[id].Plus(row.Cost)
		}
		sums[id] = sum
	}
	return sums, sortCosts
}

// addLimitsClosestToExhaustion queries the tenants' workers in parallel for the limit that is closest to exhaustion. It
// does not wake the worker of a tenant that had no request today.
func (h *usageHandlers) addLimitsClosestToExhaustion(ctx context.Context, tenants []wire.TenantActivity) {
	ctx, cancel := context.WithTimeout(ctx, liveUsageUpdateInterval)
	defer cancel()

	var wg sync.WaitGroup
	for i := range tenants {
		activity := &tenants[i]
		if activity.Requests == 0 || activity.Suspended {
			continue
		}
		wg.Go(func() {
			limits, err := QueryLimits(ctx, h.workers, activity.Tenant, nil)
			if err != nil {
				activity.Unresponsive = true
			} else if len(limits) > 0 {
				activity.Limit = &limits[0]
			}
		})
	}
	wg.Wait()
}
