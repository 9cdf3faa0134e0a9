package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"go.uber.org/zap"
)

// stream returns the response of h to r while h is still writing it. It ends with the test.
func (b *bank) stream(h http.Handler, r *http.Request) *http.Response {
	resp, err := (&inProcess{api: h, peer: r.RemoteAddr, log: zap.NewNop()}).RoundTrip(r)
	b.must(err)
	b.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func TestStreamsEndWithTheToken(t *testing.T) {
	for who, path := range map[string]string{"owner": "logs?tenant=fraud&follow=true&content=true", "admin": "requests/follow"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			b := newBank(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r := httptest.NewRequestWithContext(ctx, "GET", "/admin/v1/"+path, nil)
			r.Header.Set("Authorization", "Bearer "+who)
			resp := b.stream(b.API, r)
			b.mu.Lock()
			b.left = who
			b.mu.Unlock()
			if _, err := io.ReadAll(resp.Body); resp.StatusCode != 200 || err == nil || ctx.Err() != nil {
				t.Errorf("status %d, stream: %v, wait: %v", resp.StatusCode, err, ctx.Err())
			}
		})
	}
}

// brittleTrail fails once broken is set.
type brittleTrail struct {
	authz.Recorder
	broken atomic.Bool
}

func (b *brittleTrail) Record(ctx context.Context, log string, e audit.Event) error {
	if b.broken.Load() {
		return errors.New("no quorum")
	}
	return b.Recorder.Record(ctx, log, e)
}

func TestStatusScreensAreRecordedButNeedNoTrail(t *testing.T) {
	var trail brittleTrail
	b := newBank(t, func(cfg *admin.Config) { trail.Recorder, cfg.Auth.Recorder = cfg.Auth.Recorder, &trail })
	x, owner := b.signIn("admin"), b.signIn("owner")
	look := func() {
		for _, name := range []string{"cluster", "nodes", "tenants"} {
			x.want(200, x.page(name))
		}
		owner.want(403, owner.page("cluster"))
		b.do("admin", get("/cluster"), new(wire.ClusterStatus))
	}
	look()
	for action, want := range map[string]int{"cluster-status": 2, "list-tenants": 1, "whoami": 0} {
		if n := strings.Count(x.want(200, x.page("audit?all=true&action="+action)).Body.String(), "<data"); n != want {
			t.Errorf("%d records of %s, want %d", n, action, want)
		}
	}
	trail.broken.Store(true)
	look()
}

// verboseWorkers answer every query with 5,000 copies of a record, whatever its limit.
type verboseWorkers struct {
	record   receipt.Record
	finished atomic.Bool // an answer was read to its end
}

func (v *verboseWorkers) Query(context.Context, bulkhead.TenantID) (*http.Client, func(), error) {
	return &http.Client{Transport: &inProcess{log: zap.NewNop(), api: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for range 5000 {
			if json.NewEncoder(w).Encode(v.record) != nil {
				return
			}
		}
		v.finished.Store(true)
	})}}, func() {}, nil
}

func TestWorkerIsHeldToTheLimit(t *testing.T) {
	var workers verboseWorkers
	b := newBank(t, func(cfg *admin.Config) { cfg.Workloads.Workers = &workers })
	b.book(b.served("fraud/scoring", time.Now(), 1, 0))
	workers.record = b.logs["fraud"][0]
	var got wire.Requests
	if b.do("admin", get("/requests", "limit", 5), &got); len(got.Requests) != 5 || !got.More || workers.finished.Load() {
		t.Errorf("%d requests, more: %t, read to the end: %t", len(got.Requests), got.More, workers.finished.Load())
	}
}

func TestCrowdEndsItsOwnSessions(t *testing.T) {
	var s Sessions
	ends := time.Now().Add(sessionLife)
	victim := s.add(&session{who: "victim", ends: ends})
	for i := range maxAll - 1 {
		s.all[[32]byte{byte(i), byte(i >> 8)}] = &session{who: fmt.Sprint(i / maxEach), ends: ends, used: time.Now()}
	}
	if s.NewLink("another", "token"); len(s.all) != maxAll || s.find(victim, "", peek) == nil {
		t.Errorf("%d sessions, or the victim's has ended", len(s.all))
	}
}

func TestSignInFromAnotherSite(t *testing.T) {
	x := &tab{bank: newBank(t)}
	for site, want := range map[string]string{"none": `!id="elsewhere"`, "cross-site": `id="elsewhere"`, "same-site": `id="elsewhere"`} {
		r := x.page("sign-in")
		r.Header.Set("Sec-Fetch-Site", site)
		x.want(200, r, want)
	}
	r := x.form("sign-in", "link", x.sessions.NewLink("owner", "owner").Link, "next", "requests?reason=forged")
	if to := x.want(303, r).Header().Get("Location"); to != "requests" {
		t.Errorf("sent to %s", to)
	}
}

func TestBoundsOfABrowser(t *testing.T) {
	x := newBank(t).signIn("owner")
	x.want(400, x.form("sign-in", "link", strings.Repeat("x", maxSignIn)))
	x.want(404, x.page("people?tenant=fraud/../support"), "not the name of a tenant")
	r := x.form("create-key", "account", "scoring/backend", "env", "test")
	r.Header.Set("Accept-Encoding", "gzip")
	if x.want(200, r).Header().Get("Content-Encoding") != "" {
		t.Error("a page with a secret is compressed")
	}
	for _, s := range x.sessions.all {
		before := s.used
		if x.want(200, x.page("latency")); !s.used.Equal(before) {
			t.Error("the page's script keeps the session from going idle")
		}
	}
	for i := range maxStreams + 1 {
		if got := x.stream(x.console, x.page("live")).StatusCode; got == 429 != (i == maxStreams) {
			t.Errorf("live view %d: %d", i, got)
		}
	}
}
