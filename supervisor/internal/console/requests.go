package console

import (
	"context"
	"io"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// Bounds of live views.
const (
	maxStreams = 6                // of one session
	heartbeat  = 15 * time.Second // between two checks that the person still has the same roles
)

// ReadsLog reports whether requests come from the tenant's own log, by a role or a grant. Else
// they come from the platform's list, which has no people, costs or content.
func (v *visit) ReadsLog() bool {
	return v.Tenant != "" && (v.May("logs") || v.Q("reason") != "" || !v.May("list-requests"))
}

// Env returns the environment that the query selects. A power user, who may not read all at
// once, begins with test.
func (v *visit) Env() string {
	if v.Q("env") == "" && v.Role() == access.PowerUser && v.Q("reason") == "" {
		return "test"
	}
	return v.Q("env")
}

// requestFilter returns the filter that the list and its live view share, followed by more.
func (v *visit) requestFilter(more ...any) []any {
	return append([]any{"tenant", v.Tenant, "env", v.Env(), "model", v.Q("model"), "failed", v.Q("failed"), "request", v.Q("request"), "limit", pageSize}, more...)
}

// Requests returns the newest requests that match the query, in the form of wire.Requests.
func (v *visit) Requests() (any, error) {
	if !v.ReadsLog() {
		return v.Get("/requests", v.requestFilter("recent", true, "to", v.Q("to"))...)
	}
	lines, err := v.Lines("/logs", v.requestFilter("before", v.Q("before"), "content", v.Q("content"))...)
	return object{"requests": lines, "more": len(lines) == pageSize}, err
}

// live sends a table row for each new request as a server-sent event. It makes one call of the
// API, so the audit trail has one record however long it lasts.
func (v *visit) live() error {
	defer v.session.streams.Add(-1)
	if v.session.streams.Add(1) > maxStreams {
		return problem(http.StatusTooManyRequests, "This session has too many live views.")
	}
	call := get("/requests/follow", v.requestFilter("recent", true)...)
	if v.ReadsLog() {
		call = get("/logs", v.requestFilter("follow", true)...)
	}
	ctx, cancel := context.WithCancel(v.r.Context())
	defer cancel()
	v.r = v.r.WithContext(ctx)
	call.Stream = func(r io.Reader) error {
		lines := make(chan object)
		go func() {
			defer close(lines)
			_ = eachLine(r, func(line object) error { lines <- line; return nil }) // the browser connects again
		}()
		v.relay(lines)
		cancel()
		for range lines { // until the API has noticed
		}
		return nil
	}
	return v.do(call, nil)
}

// relay sends lines as events until they end, the browser stops reading, the session ends or
// the person's roles change.
func (v *visit) relay(lines <-chan object) {
	v.w.Header().Set("Content-Type", "text/event-stream")
	v.w.Header().Set("X-Accel-Buffering", "no")
	conn, beat := http.NewResponseController(v.w), time.NewTicker(heartbeat)
	defer beat.Stop()
	for event := "retry: 10000"; v.findSession(peek) != nil; {
		_ = conn.SetWriteDeadline(time.Now().Add(heartbeat + clientTimeout)) // fails only without a connection
		if _, err := io.WriteString(v.w, event+"\n\n"); err != nil || conn.Flush() != nil {
			return
		}
		select {
		case line, ok := <-lines:
			var row strings.Builder
			if !ok || v.console.pages.ExecuteTemplate(&row, "request-row", []any{v, line}) != nil {
				return
			}
			event = "data: " + strings.Join(strings.Fields(row.String()), " ")
		case <-beat.C:
			var now wire.Whoami
			if v.do(get("/whoami"), &now) != nil || !reflect.DeepEqual(now, v.Me) {
				return
			}
			event = ":"
		}
	}
}
