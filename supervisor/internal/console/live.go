package console

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

const (
	// maxLiveStreamsPerSession limits the live-updating request lists that one session can have open.
	maxLiveStreamsPerSession = 6
	// liveStreamHeartbeatInterval is how often a live-updating request list checks that the user's roles are unchanged.
	liveStreamHeartbeatInterval = 15 * time.Second
)

// UsesTenantLog reports whether the page reads requests from the tenant's own request log, which the user's role
// or a grant from the tenant's owner must allow. Otherwise they come from the cross-tenant list of requests,
// which has no users, costs or content.
func (p *pageContext) UsesTenantLog() bool {
	usesGrant := p.Param("reason") != ""
	return p.Tenant != "" && (p.Can("logs") || usesGrant || !p.Can("list-requests"))
}

// Env returns the environment that the request log is filtered by. For users with the role power user, who may not
// read all environments, it defaults to the first of EnvironmentNames.
func (p *pageContext) Env() string {
	if p.Param("env") == "" && p.Role() == access.PowerUser && p.Param("reason") == "" {
		names, _ := p.EnvironmentNames() // Without a default, the API explains why the log cannot be read.
		p.form.Set("env", cmp.Or(names...))
	}
	return p.Param("env")
}

// EnvironmentNames returns the names of the environments of all projects of the selected tenant. They are ordered
// by class, starting with test, so that a form does not default to production.
func (p *pageContext) EnvironmentNames() ([]string, error) {
	list, err := p.client().ListObjects(p.ctx(), wire.ObjectsQuery{Kind: string(manifest.KindProject), Tenant: p.Tenant})
	if err != nil {
		return nil, err
	}

	var names []string
	for _, class := range []manifest.Class{manifest.ClassTest, manifest.ClassSandbox, manifest.ClassProd} {
		for _, object := range list.Objects {
			project := object.Spec.(*manifest.Project)
			for _, name := range project.EnvironmentNames() {
				if project.Environments[name].ClassFor(name) == class && !slices.Contains(names, name) {
					names = append(names, name)
				}
			}
		}
	}
	return names, nil
}

// logsQuery returns the page's filters as a query of the tenant's request log.
func (p *pageContext) logsQuery() wire.LogsQuery {
	return wire.LogsQuery{
		Tenant:  p.Tenant,
		Env:     p.Env(),
		Model:   p.Param("model"),
		Request: p.Param("request"),
		Failed:  p.Param("failed") == "true",
		Limit:   pageSize,
	}
}

// requestsQuery returns the page's filters as a query of the platform's list of requests.
func (p *pageContext) requestsQuery() wire.RequestsQuery {
	filter := p.logsQuery()
	return wire.RequestsQuery{
		Tenant:  filter.Tenant,
		Env:     filter.Env,
		Model:   filter.Model,
		Request: filter.Request,
		Failed:  filter.Failed,
		Limit:   filter.Limit,
		Recent:  true,
	}
}

// Requests returns the newest requests that match the page's filters, in the JSON form of wire.Requests.
func (a templateAPI) Requests() (any, error) {
	if a.page.UsesTenantLog() {
		return a.requestsFromTenantLog()
	}

	query := a.page.requestsQuery()
	if to := a.page.Param("to"); to != "" {
		var err error
		query.To, err = time.Parse(time.RFC3339Nano, to)
		if err != nil {
			return nil, userError(http.StatusUnprocessableEntity, "%.40q is not a time.", to)
		}
	}
	return asJSON(a.page.client().ListRequests(a.page.ctx(), query))
}

func (a templateAPI) requestsFromTenantLog() (any, error) {
	before, err := a.page.parsePaginationCursor()
	if err != nil {
		return nil, err
	}
	query := a.page.logsQuery()
	query.Before = before
	query.Content = a.page.Param("content") == "true"

	var lines []any
	err = a.page.client().Logs(a.page.ctx(), query, collectJSONLines(&lines))
	return jsonObject{"requests": lines, "more": len(lines) == pageSize}, err
}

// streamLiveRequests sends a table row for each new request as a server-sent event. It makes a single API call,
// so a live view leaves one audit record however long it stays open.
func (p *pageContext) streamLiveRequests() error {
	open := p.session.liveStreamCount.Add(1)
	defer p.session.liveStreamCount.Add(-1)
	if open > maxLiveStreamsPerSession {
		return userError(http.StatusTooManyRequests, "A session can have at most %d live views. Close one.", maxLiveStreamsPerSession)
	}

	ctx, cancel := context.WithCancel(p.ctx())
	defer cancel()
	forward := func(body io.Reader) error {
		requests := make(chan jsonObject)
		go func() {
			defer close(requests)
			_ = forEachJSONLine(body, func(line jsonObject) { requests <- line }) // After an error, the browser reconnects.
		}()
		p.sendEvents(requests)

		// End the API's stream, and drain the channel so that the goroutine can exit.
		cancel()
		for range requests {
			continue
		}
		return nil
	}

	if !p.UsesTenantLog() {
		return p.client().FollowRequests(ctx, p.requestsQuery(), forward)
	}
	query := p.logsQuery()
	query.Follow = true
	return p.client().Logs(ctx, query, forward)
}

// sendEvents sends each request as an event. It returns when the channel is closed, the browser stops reading,
// the session ends or the user's roles change.
func (p *pageContext) sendEvents(requests <-chan jsonObject) {
	p.w.Header().Set("Content-Type", "text/event-stream")
	p.w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise buffer the events.
	conn := http.NewResponseController(p.w)
	heartbeat := time.NewTicker(liveStreamHeartbeatInterval)
	defer heartbeat.Stop()

	event := "retry: 10000" // the browser's reconnection delay in milliseconds
	for p.findSession(sessionLookupReadOnly) != nil {
		_ = conn.SetWriteDeadline(time.Now().Add(liveStreamHeartbeatInterval + browserIOTimeout)) // It fails only without a connection.
		if _, err := io.WriteString(p.w, event+"\n\n"); err != nil {
			return
		}
		if err := conn.Flush(); err != nil {
			return
		}

		select {
		case request, ok := <-requests:
			if !ok {
				return
			}
			var row strings.Builder
			if err := p.console.templates.ExecuteTemplate(&row, "request-row", []any{p, request}); err != nil {
				return
			}
			event = "data: " + strings.Join(strings.Fields(row.String()), " ") // The data must be a single line.
		case <-heartbeat.C:
			current, err := p.client().Whoami(p.ctx())
			if err != nil || !reflect.DeepEqual(current, p.Me) {
				return
			}
			event = ":" // a comment, which keeps the connection open
		}
	}
}
