package admin_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

func TestNewRejectsEmptyConfig(t *testing.T) {
	if _, err := admin.New(admin.Config{}); err == nil {
		t.Error("New succeeded without an admin token")
	}
}

// GET, HEAD and OPTIONS must never reach the state machine, whatever the path.
func TestGetHeadAndOptionsRequestsDoNotChangeClusterState(t *testing.T) {
	f := newAcmeFixture(t)
	key := f.createKey(serviceAccountKeyRequest("prod"))
	index := f.view().Index()
	fillParams := strings.NewReplacer("{id}", string(key.ID), "{tenant}", "acme", "{name}", "x")

	routes := slices.Collect(maps.Values(f.routesByOperation()))
	for _, route := range routes {
		_, pattern, _ := strings.Cut(route, " ")
		isReadable := slices.Contains(routes, "GET "+pattern)
		path := fillParams.Replace(pattern) + "?kind=Route&tenant=acme&name=org/fast"
		for _, method := range []string{"GET", "HEAD", "OPTIONS"} {
			resp := f.do(method, path, nil)
			if (method == "OPTIONS" || !isReadable) && resp.status != 405 {
				t.Errorf("%s %s: got %v, want status 405", method, path, resp)
			}
		}
	}
	if got := f.view().Index(); got != index {
		t.Errorf("the requests proposed %d commands", got-index)
	}
}

func TestUnknownRoutesReturnProblemJSONErrors(t *testing.T) {
	f := newFixture(t)
	f.expect(405, "POST", "/status", nil).mustContain("allowed methods are GET")
	f.expect(404, "GET", "/nothing", nil)
}

func TestClusterFailuresAreServerErrorsWithoutDetails(t *testing.T) {
	f := newAcmeFixture(t)
	internal := errors.New("secret detail")
	tests := []struct {
		err    error
		status int
	}{
		{bulkhead.NewError(bulkhead.CodeNoLeader, "The cluster has no leader."), 503},
		{&cluster.UnknownOutcomeError{ID: "x", Err: internal}, 504},
		{internal, 500},
	}
	for _, tt := range tests {
		f.Cluster.SetDown(tt.err)
		resp := f.do("POST", "/tenants/acme/suspend", nil)
		if resp.status != tt.status || strings.Contains(resp.body, internal.Error()) {
			t.Errorf("%v: got %v, want status %d without the cause", tt.err, resp, tt.status)
		}
	}

	var status wire.Status
	f.get("/status").decode(&status)
	if status.Healthy || status.Node != "n1" || status.Tenants != 1 {
		t.Errorf("status = %+v, want the unhealthy node n1 with one tenant", status)
	}
}

func TestRepeatedWriteWithIdempotencyKeyTakesEffectOnce(t *testing.T) {
	f := newAcmeFixture(t)

	// The server does not store the key's secret, so it can return only the ID again.
	create := f.withHeader(wire.HeaderIdempotencyKey, "create-0001")
	key := create.createKey(serviceAccountKeyRequest("prod"))
	repeated := create.expect(409, "POST", "/keys", serviceAccountKeyRequest("prod"))
	if !strings.Contains(repeated.body, string(key.ID)) || strings.Contains(repeated.body, key.Key) {
		t.Errorf("repeated creation: got %v, want the key's ID but not its secret", repeated)
	}
	if n := len(f.view().Keys("acme")); n != 1 {
		t.Errorf("one write created %d keys", n)
	}

	suspend := f.withHeader(wire.HeaderIdempotencyKey, "suspend-0001")
	suspend.expect(200, "POST", "/tenants/acme/suspend", nil)
	suspend.expect(200, "POST", "/tenants/acme/suspend", nil)
	suspend.expect(409, "POST", "/tenants/acme/resume", nil) // a different write with the same key
	f.withHeader(wire.HeaderIdempotencyKey, "short").expect(422, "POST", "/tenants/acme/resume", nil)
}

func TestIdempotencyKeysAreScopedToTheCaller(t *testing.T) {
	f := newMultiTenantFixture(t).withHeader(wire.HeaderIdempotencyKey, "deploy-2026")
	first := f.withToken(acmeOwner).createKey(serviceAccountKeyRequest("prod"))
	second := f.withToken(globexOwner).createKey(wire.CreateKey{Tenant: "globex", Project: "shop", Env: "prod", ServiceAccount: "bot"})
	if first.ID == second.ID || first.Key == second.Key {
		t.Errorf("two users received the same key: %+v and %+v", first, second)
	}
	f.withToken(acmeOwner).expect(409, "POST", "/keys", serviceAccountKeyRequest("prod"))
	f.withToken(platformAdmin).expect(200, "PUT", "/plugins/x", elfMagic)
}

func TestOverlongQueryParametersAreRejected(t *testing.T) {
	f := newMultiTenantFixture(t)
	long := strings.Repeat("%25_", 2500)
	for _, prefix := range []string{
		"/objects?name=", "/objects?tenant=", "/keys?tenant=", "/usage?by=", "/usage?tenant=", "/orphans?tenant=",
		"/logs?tenant=", "/logs?tenant=acme&model=", "/logs?tenant=acme&user=", "/audit?actor=", "/audit?tenant=",
	} {
		if resp := f.do("GET", prefix+long, nil); resp.status != 422 && resp.status != 400 {
			t.Errorf("GET %s...: status %d, want 400 or 422", prefix, resp.status)
		}
	}
}
