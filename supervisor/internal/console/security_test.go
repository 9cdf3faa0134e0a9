package console

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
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
)

func TestLiveRequestStreamsEndWhenUsersTokenBecomesInvalid(t *testing.T) {
	for user, path := range map[string]string{"owner": "logs?tenant=fraud&follow=true&content=true", "admin": "requests/follow"} {
		t.Run(user, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/admin/v1/"+path, nil)
			r.Header.Set("Authorization", "Bearer "+user)
			resp := f.openStream(f.API, r)

			f.disableUser(user)
			if _, err := io.ReadAll(resp.Body); resp.StatusCode != 200 || err == nil || ctx.Err() != nil {
				t.Errorf("status %d, read error %v, timeout %v; want an aborted 200", resp.StatusCode, err, ctx.Err())
			}
		})
	}
}

// breakableAuditRecorder is an audit recorder that fails once broken is set.
type breakableAuditRecorder struct {
	authz.Recorder
	broken atomic.Bool
}

func (r *breakableAuditRecorder) Record(ctx context.Context, log string, event audit.Event) error {
	if r.broken.Load() {
		return errors.New("no quorum")
	}
	return r.Recorder.Record(ctx, log, event)
}

func TestClusterStatusPageViewsAreAuditedButStillWorkIfAuditLogIsDown(t *testing.T) {
	var recorder breakableAuditRecorder
	f := newFixture(t, func(cfg *admin.Config) {
		recorder.Recorder = cfg.Auth.Recorder
		cfg.Auth.Recorder = &recorder
	})
	b, owner := f.signIn("admin"), f.signIn("owner")
	readStatus := func() {
		for _, name := range []string{"cluster", "nodes", "tenants"} {
			b.expect(200, b.newGetRequest(name))
		}
		owner.expect(403, owner.newGetRequest("cluster"))
		_, err := f.clientOf("admin").ClusterStatus(t.Context())
		f.requireNoError(err)
	}

	// The automatic refresh of the node list and the direct API call must leave no audit record.
	readStatus()
	for action, want := range map[string]int{"cluster-status": 2, "list-tenants": 1, "whoami": 0} {
		if got := b.countAuditRecords(action); got != want {
			t.Errorf("%d records of %s, want %d", got, action, want)
		}
	}

	recorder.broken.Store(true)
	readStatus()
}

// limitIgnoringWorkers respond to every query with 5,000 copies of a record, regardless of its limit.
type limitIgnoringWorkers struct {
	record    receipt.Record
	readToEnd atomic.Bool
}

func (f *limitIgnoringWorkers) Query(context.Context, bulkhead.TenantID) (*http.Client, func(), error) {
	return inProcessClient(func(w http.ResponseWriter, _ *http.Request) {
		for range 5000 {
			if err := json.NewEncoder(w).Encode(f.record); err != nil {
				return
			}
		}
		f.readToEnd.Store(true)
	}), func() {}, nil
}

func TestRequestListStopsReadingFromWorkerOnceLimitIsReached(t *testing.T) {
	var workers limitIgnoringWorkers
	f := newFixture(t, func(cfg *admin.Config) { cfg.Workloads.Workers = &workers })
	f.recordRequests(f.successfulRequestUsageRecord("fraud/scoring", time.Now(), 1, 0))
	workers.record = f.logs["fraud"][0]

	got, err := f.clientOf("admin").ListRequests(t.Context(), wire.RequestsQuery{Limit: 5})
	f.requireNoError(err)
	if len(got.Requests) != 5 || !got.More || workers.readToEnd.Load() {
		t.Errorf("%d requests, more: %t, read to the end: %t", len(got.Requests), got.More, workers.readToEnd.Load())
	}
}

func TestFullSessionStoreEvictsFromUsersWithMostSessions(t *testing.T) {
	var s Sessions
	expiry := time.Now().Add(maxSessionLifetime)
	oldest := s.add(&session{user: "bystander", expiresAt: expiry})
	for i := range maxSessionsPerNode - 1 {
		user := strconv.Itoa(i / maxSessionsPerUser)
		s.byID[sessionID{byte(i), byte(i >> 8)}] = &session{user: user, expiresAt: expiry, lastUsed: time.Now()}
	}

	s.NewLink("newcomer", "token")
	if len(s.byID) != maxSessionsPerNode {
		t.Errorf("%d sessions, want %d", len(s.byID), maxSessionsPerNode)
	}
	if s.find(oldest, "", sessionLookupReadOnly) == nil {
		t.Error("the bystander's only session was evicted")
	}
}

func TestCrossSiteSignInShowsWarningAndStripsAuditReasonFromRedirect(t *testing.T) {
	b := &fakeBrowser{fixture: newFixture(t)}
	const warning = `id="cross-site-warning"`
	for site, want := range map[string]string{"none": "!" + warning, "cross-site": warning, "same-site": warning} {
		r := b.newGetRequest("sign-in")
		r.Header.Set("Sec-Fetch-Site", site)
		b.expect(200, r, want)
	}

	r := b.newPostRequest("sign-in", "link", b.sessions.NewLink("owner", "owner").Link, "next", "requests?reason=forged")
	if location := b.expect(303, r).Header().Get("Location"); location != "requests" {
		t.Errorf("redirected to %s, want requests", location)
	}
}

func TestOversizedFormAndInvalidTenantAreRejected(t *testing.T) {
	b := newFixture(t).signIn("owner")
	b.expect(400, b.newPostRequest("sign-in", "link", strings.Repeat("x", maxSignInFormBytes)))
	b.expect(404, b.newGetRequest("users?tenant=fraud/../support"), "its name is not valid")
}

func TestPageWithASecretIsNotCompressed(t *testing.T) {
	b := newFixture(t).signIn("owner")
	r := b.newPostRequest("create-key", "account", "scoring/backend", "env", "test")
	r.Header.Set("Accept-Encoding", "gzip")
	if encoding := b.expect(200, r).Header().Get("Content-Encoding"); encoding != "" {
		t.Errorf("Content-Encoding = %s", encoding)
	}
}

func TestBackgroundRequestsDoNotKeepTheSessionAlive(t *testing.T) {
	b := newFixture(t).signIn("owner")
	for _, sess := range b.sessions.byID {
		before := sess.lastUsed
		b.expect(200, b.newGetRequest("latency"))
		if !sess.lastUsed.Equal(before) {
			t.Error("loading a fragment restarted the idle timeout")
		}
	}
}

func TestConcurrentLiveRequestStreamsPerSessionAreLimited(t *testing.T) {
	b := newFixture(t).signIn("owner")
	for i := range maxLiveStreamsPerSession + 1 {
		want := http.StatusOK
		if i == maxLiveStreamsPerSession {
			want = http.StatusTooManyRequests
		}
		if got := b.openStream(b.console, b.newGetRequest("live")).StatusCode; got != want {
			t.Errorf("live view %d: status %d, want %d", i, got, want)
		}
	}
}
