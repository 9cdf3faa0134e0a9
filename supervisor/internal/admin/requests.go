package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/danielgtaylor/huma/v2"
	"golang.org/x/sync/errgroup"
)

type requestsInput struct {
	Tenant  string    `query:"tenant" doc:"only this tenant's" maxLength:"63"`
	Recent  bool      `query:"recent" doc:"without tenant and request: ask only the 16 tenants whose keys were used last, and leave the other workers asleep"`
	Env     string    `query:"env" enum:"prod,test,sandbox"`
	Model   string    `query:"model" maxLength:"128"`
	Request string    `query:"request" doc:"only this request, or those whose ids begin so" maxLength:"64"`
	Failed  bool      `query:"failed" doc:"only requests that were neither served nor given up by their clients"`
	From    time.Time `query:"from" doc:"not before; default: an hour ago, or the time in the request's id"`
	To      time.Time `query:"to" doc:"before"`
	Limit   int       `query:"limit" minimum:"1" maximum:"10000" default:"1000" doc:"at most so many, the newest"`
}

const (
	askAtOnce   = 16               // workers that listRequests asks at the same time
	askPatience = 10 * time.Second // for one worker, which may have to start
)

// listRequests asks the logs of all tenants that were used since in.From. It answers nothing of
// what was in a request, so it needs no grant.
func (a *API) listRequests(ctx context.Context, in *requestsInput) (*reply[wire.Requests], error) {
	if a.cfg.Flush != nil {
		a.cfg.Flush() // the ledger tells which tenants were used
	}
	ids, q := a.selected(in)
	return answer(a.gather(ctx, ids, q, in.Limit)), nil
}

func aboutRequests(_ context.Context, in *requestsInput) (subject, error) {
	return subject{object: "requests of " + cmp.Or(in.Tenant, "all tenants"), after: in}, checkRequest(in.Request)
}

func (in *requestsInput) covers(id bulkhead.TenantID) bool {
	return in.Tenant == "" || in.Tenant == string(id)
}

// selected returns the tenants whose logs may have requests that match in, and the query for
// their workers.
func (a *API) selected(in *requestsInput) ([]bulkhead.TenantID, url.Values) {
	all := logsInput{Env: in.Env, Model: in.Model, Request: in.Request, Failed: in.Failed, From: in.From, To: in.To, Limit: in.Limit + 1}
	if in.Request != "" {
		all.From = bulkhead.RequestID((in.Request + strings.Repeat("0", 36))[:36]).Time().Add(-time.Minute)
	} else if all.From.IsZero() {
		all.From = time.Now().Add(-time.Hour)
	}
	if in.Recent && in.Tenant == "" && in.Request == "" {
		return a.usedLast(all.From, in.covers), all.query()
	}
	view := a.cfg.Cluster.State().View()
	return slices.DeleteFunc(view.Tenants(), func(id bulkhead.TenantID) bool {
		t, _ := view.Tenant(id)
		return !in.covers(id) || t.Epoch == 0 || !usedSince(view, id, all.From)
	}), all.query()
}

// usedLast returns at most askAtOnce of the covered tenants: those whose keys were used last,
// and not before from.
func (a *API) usedLast(from time.Time, covered func(bulkhead.TenantID) bool) []bulkhead.TenantID {
	view, last := a.cfg.Cluster.State().View(), map[bulkhead.TenantID]int64{}
	view.RangeKeys(func(k *command.Key) bool {
		if ms, _ := view.LastUsed(k.ID); ms >= from.UnixMilli() && covered(k.Tenant) {
			last[k.Tenant] = max(last[k.Tenant], ms)
		}
		return true
	})
	ids := slices.SortedFunc(maps.Keys(last), func(x, y bulkhead.TenantID) int { return cmp.Or(cmp.Compare(last[y], last[x]), cmp.Compare(x, y)) })
	return ids[:min(len(ids), askAtOnce)]
}

// gather sends q to the tenants' workers and returns the newest limit requests of all answers.
func (a *API) gather(ctx context.Context, ids []bulkhead.TenantID, q url.Values, limit int) wire.Requests {
	q.Set("final", "true")
	out, mu := wire.Requests{Requests: []wire.RequestLine{}}, sync.Mutex{}
	g := new(errgroup.Group)
	g.SetLimit(askAtOnce)
	for _, id := range ids {
		g.Go(func() error {
			lines, err := a.linesOf(ctx, id, q, limit+1)
			mu.Lock()
			defer mu.Unlock()
			out.Requests = append(out.Requests, lines...)
			slices.SortFunc(out.Requests, func(a, b wire.RequestLine) int {
				return cmp.Or(strings.Compare(b.StartedAt, a.StartedAt), strings.Compare(string(b.RequestID), string(a.RequestID)))
			})
			out.Requests = out.Requests[:min(len(out.Requests), limit+1)] // there may be thousands of tenants
			if err != nil {
				out.Unresponsive = append(out.Unresponsive, id)
			}
			return nil
		})
	}
	_ = g.Wait() // what fails is in out.Silent
	slices.Sort(out.Unresponsive)
	out.More = len(out.Requests) > limit
	out.Requests = out.Requests[:min(len(out.Requests), limit)]
	return out
}

// usedSince reports whether the ledger has usage of the tenant since the day before from. Its
// days are those of the tenant's time zone.
func usedSince(view *state.View, id bulkhead.TenantID, from time.Time) (used bool) {
	day := from.Add(-24 * time.Hour).UTC().Format(time.DateOnly)
	view.UsageOf(id, func(r state.UsageRow) bool { used = r.Day >= day; return !used })
	return used || len(view.UsageArchives(id)) > 0 && time.Since(from) > 24*time.Hour
}

// linesOf returns the first limit requests that the tenant's worker answers to q.
func (a *API) linesOf(ctx context.Context, id bulkhead.TenantID, q url.Values, limit int) (lines []wire.RequestLine, err error) {
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	log, err := ask(ctx, a.cfg.Workers, id, "logs", q, nil)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	return lines, eachReceipt(http.MaxBytesReader(nil, log, maxCollected), id, "", func(r *receipt.Record) error {
		if len(lines) == limit {
			return errEnough
		}
		lines = append(lines, wire.RequestLine{
			StartedAt: wire.FormatMillis(r.StartedAt), RequestID: r.Request, Tenant: r.Tenant, Project: r.Project, Env: r.Env, Account: r.Account,
			Endpoint: r.Endpoint, Model: cmp.Or(r.Model, r.RequestedModel), Provider: r.Provider, UpstreamModel: r.UpstreamModel,
			Status: r.Status, Outcome: r.Outcome, Code: r.Code, Attempts: r.Attempt, QueueMS: r.QueueMS, LatencyMS: r.LatencyMS,
		})
		return nil
	})
}

// bookings notices which tenants have new receipts in the ledger, so that whoever follows a log
// leaves idle workers asleep. It holds the number of each tenant's last booked receipt.
type bookings map[bulkhead.TenantID]uint64

// moved reports whether receipts of the tenant were booked since the last call for it.
func (b bookings) moved(view *state.View, id bulkhead.TenantID) bool {
	t, _ := view.Tenant(id)
	was := b[id]
	b[id] = t.AppliedSeq
	return t.AppliedSeq != was
}

// followRequests streams what listRequests answers, the oldest first, and then the newest
// in.Limit requests of every second.
func (a *API) followRequests(_ context.Context, in *requestsInput) (*huma.StreamResponse, error) {
	return a.streamLines("follow requests", func(ctx context.Context, out *bufio.Writer, flush func() error) error {
		booked, sent, enc := bookings{}, map[bulkhead.RequestID]time.Time{}, json.NewEncoder(out)
		moved := func() []bulkhead.TenantID {
			view := a.cfg.Cluster.State().View()
			return slices.DeleteFunc(view.Tenants(), func(id bulkhead.TenantID) bool { return !in.covers(id) || !booked.moved(view, id) })
		}
		moved()
		for ids, q := a.selected(in); ; ids = moved() {
			if err := a.reauthorize(ctx, "follow-requests", subject{}); err != nil {
				return err
			}
			looked := time.Now()
			for _, line := range slices.Backward(a.gather(ctx, ids, q, in.Limit).Requests) {
				if sent[line.RequestID].IsZero() {
					_ = enc.Encode(line) // flush returns the error
				}
				sent[line.RequestID] = looked
			}
			if err := flush(); err != nil {
				return err
			}
			maps.DeleteFunc(sent, func(_ bulkhead.RequestID, at time.Time) bool { return looked.Sub(at) > 2*followBack })
			q.Set("settled", looked.Add(-followBack).Format(time.RFC3339Nano))
			select {
			case <-time.After(followEvery):
			case <-ctx.Done():
				return nil
			}
		}
	}), nil
}
