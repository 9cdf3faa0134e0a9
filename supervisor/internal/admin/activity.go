package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/danielgtaylor/huma/v2"
)

// frameInterval is the time between two frames of activity, and the longest wait for a worker's limits.
const frameInterval = 2 * time.Second

// activityInput bounds a stream to a minute, after which the caller is authorized and recorded again.
type activityInput struct {
	Tenant string `query:"tenant" maxLength:"63"`
	Rows   int    `query:"rows" default:"20" minimum:"1" maximum:"100" doc:"most tenants in a frame"`
	Frames int    `query:"frames" default:"1" minimum:"1" maximum:"30" doc:"two seconds apart"`
}

// activityRoute serves frames as a stream, because polling would add an audit event for every frame and tenant.
func (a *API) activityRoute() {
	op := operation("watch-activity", http.MethodGet, "/activity", "Rates, today's usage and nearest limits of the busiest tenants, one JSON object a line")
	op.Responses = a.lines("one frame a line", reflect.TypeFor[wire.Activity](), "")
	guarded(a, op, func(ctx context.Context, in *activityInput) (subject, error) {
		return a.aboutList(ctx, op.OperationID, in.Tenant, "activity")
	}, a.watchActivity)
}

func (a *API) watchActivity(ctx context.Context, in *activityInput) (*huma.StreamResponse, error) {
	w := &activityWatch{api: a, in: in, requests: map[bulkhead.TenantID]int64{}, active: map[bulkhead.TenantID]int{}}
	frame, err := w.next(ctx)
	if err != nil {
		return nil, a.fail("watch activity", err)
	}
	return a.streamLines("watch activity", func(_ context.Context, out *bufio.Writer, flush func() error) error {
		for sent := 1; err == nil && json.NewEncoder(out).Encode(frame) == nil && sent < in.Frames && flush() == nil; sent++ {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(time.Until(frame.At.Add(frameInterval))):
				frame, err = w.next(ctx)
			}
		}
		return err
	}), nil
}

// activityWatch is what one stream remembers between frames.
type activityWatch struct {
	api      *API
	in       *activityInput
	at       time.Time                   // of the last frame
	requests map[bulkhead.TenantID]int64 // in the last frame
	active   map[bulkhead.TenantID]int   // 1 for tenants with requests since the first frame
}

// next returns the present frame for the caller in ctx.
func (w *activityWatch) next(ctx context.Context) (wire.Activity, error) {
	q := w.api.query(ctx, "watch-activity", &UsageFilter{From: "today", To: "today", Tenant: w.in.Tenant})
	q.By = []string{"tenant"}
	rows, err := w.api.cfg.Usage.Report(q)
	if err != nil {
		return wire.Activity{}, err
	}
	today, weight := map[bulkhead.TenantID]wire.TenantActivity{}, map[bulkhead.TenantID]bulkhead.Total{}
	for _, r := range rows { // one for each currency of a tenant
		id := bulkhead.TenantID(r.Values[0])
		t, ok := today[id]
		if !ok {
			t.Cost = map[string]string{}
		}
		t.Requests += r.Requests
		t.Failed += r.Failed + r.TimedOut
		t.Refused += r.RefusedLimit + r.RefusedPolicy + r.RefusedAuth
		if r.Currency != "" {
			t.Cost[r.Currency], weight[id] = r.Cost.String(), weight[id].Plus(r.Cost) // weight only orders, so it may mix currencies
		}
		today[id] = t
	}
	view, list := w.api.cfg.Cluster.State().View(), []wire.TenantActivity{}
	for _, id := range view.Tenants() {
		if q.Tenant != "" && id != q.Tenant || q.AllowedTenants != nil && !slices.Contains(q.AllowedTenants, id) {
			continue
		}
		t := today[id]
		known, _ := view.Tenant(id)
		t.Tenant, t.Suspended = id, known.Suspended
		if more := t.Requests - w.requests[id]; more > 0 && !w.at.IsZero() { // at midnight the count falls
			t.Rate, w.active[id] = float64(more)/q.Now.Sub(w.at).Seconds(), 1
		}
		list, w.requests[id] = append(list, t), t.Requests
	}
	slices.SortFunc(list, func(x, y wire.TenantActivity) int {
		return cmp.Or(w.active[y.Tenant]-w.active[x.Tenant], weight[y.Tenant].Cmp(weight[x.Tenant]), cmp.Compare(x.Tenant, y.Tenant))
	})
	shown := list[:min(len(list), w.in.Rows)]
	w.api.addNearestLimits(ctx, shown)
	w.at = q.Now
	return wire.Activity{At: q.Now, Tenants: shown, More: len(list) - len(shown)}, nil
}

// addNearestLimits asks the workers of list in parallel. It wakes none whose tenant had no request today.
func (a *API) addNearestLimits(ctx context.Context, list []wire.TenantActivity) {
	ctx, cancel := context.WithTimeout(ctx, frameInterval)
	defer cancel()
	var asked sync.WaitGroup
	for i := range list {
		if t := &list[i]; t.Requests > 0 && !t.Suspended {
			asked.Go(func() {
				limits, err := QueryLimits(ctx, a.cfg.Workers, t.Tenant, nil)
				if t.Unresponsive = err != nil; err == nil && len(limits) > 0 {
					t.Limit = &limits[0]
				}
			})
		}
	}
	asked.Wait()
}
