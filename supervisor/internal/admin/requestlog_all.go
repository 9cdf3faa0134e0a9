package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/danielgtaylor/huma/v2"
	"golang.org/x/sync/errgroup"
)

// This file has the operations that merge the request logs of several tenants. They return no users,
// costs or content, so the caller needs no permission from the tenants' owners.

const (
	// maxConcurrentWorkerQueries limits how many workers are queried at a time. It also limits how many tenants
	// recentlyActiveTenants returns.
	maxConcurrentWorkerQueries = 16
	// workerQueryTimeout limits the query of one worker, which may have to start first.
	workerQueryTimeout = 10 * time.Second

	// wire.Latency is computed from at most latencySampleSize requests of the last latencyWindow.
	latencySampleSize = 1000
	latencyWindow     = 15 * time.Minute
)

func authzResourceForRequestList(_ context.Context, query *wire.RequestsQuery) (authz.Resource, error) {
	resource := authz.Resource{Object: "requests of " + cmp.Or(query.Tenant, "all tenants"), After: query}
	return resource, checkRequestIDPrefix(query.Request)
}

func (h *requestLogHandlers) listRequests(ctx context.Context, query *wire.RequestsQuery) (*response[wire.Requests], error) {
	if h.flushLedger != nil {
		h.flushLedger() // The ledger determines which tenants were active.
	}
	tenants, params := tenantsAndParamsForRequestsQuery(h.stateSnapshot(), query)
	return respond(h.mergeTenantRequestLogs(ctx, tenants, params, query.Limit)), nil
}

// tenantsAndParamsForRequestsQuery returns the tenants whose logs may have requests that match query, and the parameters
// with which to query their workers.
func tenantsAndParamsForRequestsQuery(view *state.View, query *wire.RequestsQuery) ([]bulkhead.TenantID, url.Values) {
	from := query.From
	if query.Request != "" {
		from = bulkhead.RequestID(padRequestID(query.Request)).Time().Add(-time.Minute)
	} else if from.IsZero() {
		from = time.Now().Add(-time.Hour)
	}
	params := finalAttemptLogQueryParams(&wire.LogsQuery{
		Env:     query.Env,
		Model:   query.Model,
		Request: query.Request,
		Failed:  query.Failed,
		From:    from,
		To:      query.To,
		Limit:   query.Limit + 1, // Fetch one more than the limit to learn whether the list is truncated.
	})

	if query.Recent && query.Tenant == "" && query.Request == "" {
		return recentlyActiveTenants(view, from, func(bulkhead.TenantID) bool { return true }), params
	}
	var tenants []bulkhead.TenantID
	for _, id := range view.Tenants() {
		tenant, _ := view.Tenant(id)
		if matchesFilter(query.Tenant, id) && tenant.Epoch > 0 && mayHaveUsageSince(view, id, from) {
			tenants = append(tenants, id)
		}
	}
	return tenants, params
}

// recentlyActiveTenants returns up to maxConcurrentWorkerQueries of the included tenants whose keys were used at
// or after from, most recently used first.
func recentlyActiveTenants(view *state.View, from time.Time, include func(bulkhead.TenantID) bool) []bulkhead.TenantID {
	lastUsed := map[bulkhead.TenantID]int64{}
	view.RangeKeys(func(key *command.Key) bool {
		usedAt, _ := view.LastUsed(key.ID)
		if usedAt >= from.UnixMilli() && include(key.Tenant) {
			lastUsed[key.Tenant] = max(lastUsed[key.Tenant], usedAt)
		}
		return true
	})

	tenants := slices.SortedFunc(maps.Keys(lastUsed), func(a, b bulkhead.TenantID) int {
		return cmp.Or(cmp.Compare(lastUsed[b], lastUsed[a]), cmp.Compare(a, b))
	})
	return tenants[:min(len(tenants), maxConcurrentWorkerQueries)]
}

// mayHaveUsageSince reports whether the ledger may have usage of the tenant at or after from. It looks one
// day further back, because the ledger counts days in the tenant's time zone.
func mayHaveUsageSince(view *state.View, tenant bulkhead.TenantID, from time.Time) bool {
	const day = 24 * time.Hour
	firstDay := from.Add(-day).UTC().Format(time.DateOnly)
	found := false
	view.UsageOf(tenant, func(row state.UsageRow) bool {
		found = row.Day >= firstDay
		return !found
	})
	if found {
		return true
	}
	return time.Since(from) > day && len(view.UsageArchives(tenant)) > 0
}

// mergeTenantRequestLogs queries the workers of the tenants and returns the newest limit requests among all of them.
func (h *requestLogHandlers) mergeTenantRequestLogs(ctx context.Context, tenants []bulkhead.TenantID, params url.Values,
	limit int) wire.Requests {
	out := wire.Requests{Requests: []wire.RequestLine{}}
	var mu sync.Mutex // guards out
	var group errgroup.Group
	group.SetLimit(maxConcurrentWorkerQueries)

	for _, tenant := range tenants {
		group.Go(func() error {
			lines, err := h.queryRequests(ctx, tenant, params, limit+1)

			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				out.Unresponsive = append(out.Unresponsive, tenant)
			}
			// Trim after each tenant to bound the memory, because there may be thousands of tenants.
			out.Requests = append(out.Requests, lines...)
			slices.SortFunc(out.Requests, func(a, b wire.RequestLine) int {
				return cmp.Or(cmp.Compare(b.StartedAt, a.StartedAt), cmp.Compare(b.RequestID, a.RequestID))
			})
			out.Requests = out.Requests[:min(len(out.Requests), limit+1)]
			return nil
		})
	}
	_ = group.Wait() // Failures are reported in out.Unresponsive.

	slices.Sort(out.Unresponsive)
	out.More = len(out.Requests) > limit
	out.Requests = out.Requests[:min(len(out.Requests), limit)]
	return out
}

// queryRequests returns the first limit requests from the log of one tenant. If it fails midway, it returns
// the requests that it has read so far with the error.
func (h *requestLogHandlers) queryRequests(
	ctx context.Context, tenant bulkhead.TenantID, params url.Values, limit int,
) ([]wire.RequestLine, error) {
	ctx, cancel := context.WithTimeout(ctx, workerQueryTimeout)
	defer cancel()
	body, err := queryWorker(ctx, h.workers, tenant, "logs", params, nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()

	var lines []wire.RequestLine
	err = forEachLastAttemptRecord(http.MaxBytesReader(nil, body, maxWorkerBufferedBytes), tenant, "", func(record *receipt.Record) error {
		if len(lines) == limit {
			return errStopReading
		}
		lines = append(lines, toRequestLine(record))
		return nil
	})
	return lines, err
}

func toRequestLine(record *receipt.Record) wire.RequestLine {
	return wire.RequestLine{
		StartedAt:     wire.FormatMillis(record.StartedAt),
		RequestID:     record.Request,
		Tenant:        record.Tenant,
		Project:       record.Project,
		Env:           record.Env,
		Account:       record.Account,
		Endpoint:      record.Endpoint,
		Model:         cmp.Or(record.Model, record.RequestedModel),
		Provider:      record.Provider,
		UpstreamModel: record.UpstreamModel,
		Status:        record.Status,
		Outcome:       record.Outcome,
		Code:          record.Code,
		Attempts:      record.Attempt,
		QueueMS:       record.QueueMS,
		LatencyMS:     record.LatencyMS,
	}
}

// followRequests streams the result of listRequests, oldest first, and then up to query.Limit new requests
// per poll until the client disconnects.
func (h *requestLogHandlers) followRequests(_ context.Context, query *wire.RequestsQuery) (*huma.StreamResponse, error) {
	return h.streamLines("follow requests", func(ctx context.Context, out lineWriter) error {
		encoder := json.NewEncoder(out)
		lastSeen := map[bulkhead.RequestID]time.Time{} // Polls overlap, so a request can be returned again.
		cursors := lastSeenUsageSeqByTenant{}
		cursors.advanceAll(h.stateSnapshot(), query.Tenant)
		tenants, params := tenantsAndParamsForRequestsQuery(h.stateSnapshot(), query)

		for {
			if err := authz.CallerFrom(ctx).Reauthorize(ctx, authz.Resource{}); err != nil {
				return err
			}

			polledAt := time.Now()
			for _, line := range slices.Backward(h.mergeTenantRequestLogs(ctx, tenants, params, query.Limit).Requests) {
				if _, isSent := lastSeen[line.RequestID]; !isSent {
					_ = encoder.Encode(line) // flushToClient returns the error.
				}
				lastSeen[line.RequestID] = polledAt
			}
			if err := out.flushToClient(); err != nil {
				return err
			}

			maps.DeleteFunc(lastSeen, func(_ bulkhead.RequestID, seenAt time.Time) bool {
				return polledAt.Sub(seenAt) > 2*logFollowPollOverlap
			})
			setStartTimeFromLastPoll(params, polledAt)
			if !sleep(ctx, logFollowPollInterval) {
				return nil
			}
			tenants = cursors.advanceAll(h.stateSnapshot(), query.Tenant)
		}
	}), nil
}

// advanceAll stores the newest usage sequence number of all tenants that pass the optional filter, and returns the
// tenants that have new receipts since the last call.
func (c lastSeenUsageSeqByTenant) advanceAll(view *state.View, tenantFilter string) []bulkhead.TenantID {
	var moved []bulkhead.TenantID
	for _, id := range view.Tenants() {
		if matchesFilter(tenantFilter, id) && c.advance(view, id) {
			moved = append(moved, id)
		}
	}
	return moved
}

func (h *requestLogHandlers) reportLatency(ctx context.Context, in *tenantFilterInput) (*response[wire.Latency], error) {
	query := &wire.LogsQuery{Outcome: string(bulkhead.Served), From: time.Now().Add(-latencyWindow), Limit: latencySampleSize}
	tenants := recentlyActiveTenants(h.stateSnapshot(), query.From,
		func(id bulkhead.TenantID) bool { return shouldListTenant(ctx, in.Tenant, id) })
	sample := h.mergeTenantRequestLogs(ctx, tenants, finalAttemptLogQueryParams(query), query.Limit)

	out := wire.Latency{Requests: len(sample.Requests), Unresponsive: sample.Unresponsive}
	if len(sample.Requests) > 0 {
		slices.SortFunc(sample.Requests, func(a, b wire.RequestLine) int { return cmp.Compare(a.LatencyMS, b.LatencyMS) })
		out.P50MS = latencyPercentile(sample.Requests, 50)
		out.P99MS = latencyPercentile(sample.Requests, 99)
	}
	return respond(out), nil
}

// latencyPercentile returns the nearest-rank percentile of requests, which are sorted by latency and not empty.
func latencyPercentile(requests []wire.RequestLine, percent int) int64 {
	return requests[(len(requests)*percent-1)/100].LatencyMS
}
