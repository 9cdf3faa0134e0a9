package admin_test

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"go.uber.org/zap"
)

// protectedRoutes returns every documented route that is not public, other methods on the same paths, and
// some routes that do not exist.
func protectedRoutes(f *fixture) []string {
	routes := []string{"GET " + apiPrefix + "/nothing", "GET /", "GET /console", "POST /openapi.json", "GET /openapi.yaml"}
	for id, route := range f.routesByOperation() {
		method, path, _ := strings.Cut(route, " ")
		methods := []string{"OPTIONS", "TRACE", "CONNECTX"}
		if id != "sign-in" {
			methods = append(methods, "HEAD")
		}
		if id != "sign-in" && id != "unwrap-key" {
			methods = append(methods, method)
		}
		for _, method := range methods {
			routes = append(routes, method+" "+apiPrefix+path)
		}
	}
	slices.Sort(routes)
	return slices.Compact(routes)
}

func TestEveryRouteRequiresAValidToken(t *testing.T) {
	f := newFixture(t, func(cfg *admin.Config) { cfg.Auth.Users = nil })
	invalidHeaders := map[string][]string{
		"no header":       nil,
		"empty header":    {""},
		"no scheme":       {admintest.Token},
		"basic scheme":    {"Basic " + admintest.Token},
		"empty token":     {"Bearer "},
		"truncated token": {"Bearer " + admintest.Token[:30]},
		"extended token":  {"Bearer " + admintest.Token + "x"},
		"two headers":     {"Bearer " + admintest.Token, "Bearer x"},
	}
	for _, route := range protectedRoutes(f) {
		method, path, _ := strings.Cut(route, " ")
		for name, authorization := range invalidHeaders {
			req := httptest.NewRequestWithContext(t.Context(), method, path, nil)
			req.Header["Authorization"] = authorization

			// None of these headers may serve as a credential or bypass the check.
			req.Header.Set("Connection", "Upgrade")
			req.Header.Set("Upgrade", "websocket")
			req.Header.Set("Cookie", "session="+admintest.Token+"; token="+admintest.Token)
			req.Header.Set(wire.HeaderReason, "I am the administrator")

			if resp := f.serve(req); resp.status != 401 || resp.header.Get("WWW-Authenticate") == "" {
				t.Errorf("%s with %s: got %v, want status 401 with a challenge", route, name, resp)
			}
		}
	}
	if f.view().Index() != 0 {
		t.Error("an unauthenticated request reached the state machine")
	}
}

// An authenticator that returns a user identity with missing fields, but no error, has a bug.
func TestUserIdentityWithMissingFieldsPanicsInDevelopmentMode(t *testing.T) {
	f := newFixture(t)
	admins := []access.Role{access.PlatformAdmin}
	for name, principal := range map[string]access.Principal{
		"zero value":       {},
		"no subject":       {Method: access.MethodOIDC, Platform: admins},
		"no method":        {Subject: "x", Platform: admins},
		"anonymous method": {Subject: "x", Method: access.Anonymous, Platform: admins},
	} {
		f.users.byToken["broken"] = principal
		if !panics(func() { f.withToken("broken").do("GET", "/whoami", nil) }) {
			t.Errorf("%s: the request did not panic", name)
		}
	}
}

func panics(fn func()) (panicked bool) {
	defer func() { panicked = recover() != nil }()
	fn()
	return false
}

func TestUserIdentityWithMissingFieldsIsRejectedInProductionMode(t *testing.T) {
	f := newFixture(t, func(cfg *admin.Config) { cfg.Log = zap.NewNop() })
	f.users.byToken["broken"] = access.Principal{}
	f.withToken("broken").expect(401, "GET", "/whoami", nil)
	if f.users.failedAuthCount != 1 {
		t.Errorf("counted %d authentication failures, want 1", f.users.failedAuthCount)
	}
}

func TestIdentityProviderOutageReturns503(t *testing.T) {
	f := newMultiTenantFixture(t)
	for _, err := range []error{
		&bulkhead.Error{Kind: bulkhead.Unavailable, Code: "issuer_unavailable", Message: "x"},
		errors.New("secret detail"),
		context.DeadlineExceeded,
	} {
		f.users.err = err
		resp := f.withToken(acmeOwner).do("GET", "/keys", nil)
		if resp.status != 503 || strings.Contains(resp.body, "secret") || resp.header.Get("WWW-Authenticate") != "" {
			t.Errorf("%v: got %v, want status 503 without the cause or a challenge", err, resp)
		}
	}

	f.get("/keys") // The admin token does not depend on the identity provider.
	if f.users.failedAuthCount != 0 {
		t.Errorf("the outage was counted as %d authentication failures", f.users.failedAuthCount)
	}
}

func TestWhoamiListsRolesAndAllowedActions(t *testing.T) {
	f := newMultiTenantFixture(t)
	whoami := func(token string) (out wire.Whoami) {
		f.withToken(token).get("/whoami").decode(&out)
		return out
	}

	got := whoami(userOfTwoTenants)
	if got.Email != "two-tenants@bank.example" || len(got.Tenants) != 2 || got.Tenants[0].Role != "tenant-owner" {
		t.Errorf("user of two tenants: %+v", got)
	}
	if !slices.Contains(got.Actions, "logs") || slices.Contains(got.Actions, "suspend-tenant") {
		t.Errorf("actions of a tenant owner: %v", got.Actions)
	}

	got = whoami(userWithoutRole)
	if len(got.Tenants)+len(got.Platform) != 0 || !slices.Equal(got.Actions, []string{"sign-in", "whoami", "unwrap-key"}) {
		t.Errorf("user without a role: %+v", got)
	}

	got = whoami(admintest.Token)
	if got.Method != "token" || !got.ReadsContent || !slices.Equal(got.Platform, []string{"platform-admin"}) {
		t.Errorf("admin token: %+v", got)
	}
}

func TestSignInInformationIsPublic(t *testing.T) {
	newFixture(t).withToken("invalid").get("/sign-in").mustContain(`"providers":[]`)
}
