package admin_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// Bearer tokens of the users that every fixture knows. A user's email address is TOKEN@bank.example. Roles
// are in the tenant acme unless the name says otherwise.
const (
	platformAdmin    = "platform-admin"
	platformAuditor  = "platform-auditor"
	acmeOwner        = "owner"
	acmePowerUser    = "power-user"
	acmeUser         = "user"
	tenantAuditor    = "tenant-auditor"
	globexOwner      = "globex-owner"
	userWithoutRole  = "no-role"
	userOfTwoTenants = "two-tenants" // owner of acme and user of globex
)

const (
	apiPrefix = "/admin/v1"
	clientIP  = "192.0.2.7"
	day       = 24 * time.Hour

	// providerSecret is the credential of every provider that has one.
	providerSecret = "sk-canary-0123456789"
)

// acmeManifest defines one tenant with five objects.
const acmeManifest = `
kind: Tenant
metadata: {name: acme}
spec: {owner: owner@acme.example, cost_center: CC-1, time_zone: Europe/Berlin}
---
kind: Project
metadata: {name: web, tenant: acme}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@acme.example}
---
kind: Provider
metadata: {name: main, tenant: acme}
spec: {adapter: openai, base_url: "https://upstream.example/v1", credential: {env: KEY}}
---
kind: Route
metadata: {name: org/fast, tenant: acme}
spec: {targets: [{provider: main, model: tiny}]}
`

// multiTenantManifest defines the tenants acme and globex, and the empty tenant spare.
const multiTenantManifest = `
kind: Tenant
metadata: {name: acme}
spec: {owner: owner@bank.example, cost_center: CC-1}
---
kind: Project
metadata: {name: web, tenant: acme}
spec: {environments: {prod: {}, test: {}, sandbox: {}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@bank.example}
---
kind: Provider
metadata: {name: main, tenant: acme}
spec: {adapter: openai, base_url: "https://upstream.example/v1"}
---
kind: Route
metadata: {name: fast, tenant: acme}
spec: {targets: [{provider: main, model: tiny}]}
---
kind: SliceClaim
metadata: {name: cpu, tenant: acme}
spec: {cpu: 1}
---
kind: Weights
metadata: {name: tiny}
spec: {files: [{name: tiny.gguf, sha256: "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb", size: 9}]}
---
kind: Tenant
metadata: {name: globex}
spec: {owner: globex-owner@bank.example, cost_center: CC-2}
---
kind: Project
metadata: {name: shop, tenant: globex}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: globex, project: shop}
spec: {owner: dev@bank.example}
---
kind: Tenant
metadata: {name: spare}
spec: {owner: spare@bank.example, cost_center: CC-3}
`

// tenantRoles is the type of access.Principal.Tenants.
type tenantRoles = map[bulkhead.TenantID]access.Role

// fakeUsers is an authz.Authenticator that looks tokens up in a map. It also counts failed authentications.
type fakeUsers struct {
	byToken map[string]access.Principal
	err     error // if not nil, the result of every call of Identify

	mu              sync.Mutex
	failedAuthCount int
}

func newFakeUsers() *fakeUsers {
	u := &fakeUsers{byToken: map[string]access.Principal{}}
	u.add(platformAdmin, nil, access.PlatformAdmin)
	u.add(platformAuditor, nil, access.Auditor)
	u.add(acmeOwner, tenantRoles{"acme": access.Owner})
	u.add(acmePowerUser, tenantRoles{"acme": access.PowerUser})
	u.add(acmeUser, tenantRoles{"acme": access.User})
	u.add(tenantAuditor, tenantRoles{"acme": access.Auditor})
	u.add(globexOwner, tenantRoles{"globex": access.Owner})
	u.add(userWithoutRole, nil)
	u.add(userOfTwoTenants, tenantRoles{"acme": access.Owner, "globex": access.User})
	return u
}

func (u *fakeUsers) add(token string, tenants tenantRoles, platform ...access.Role) {
	u.byToken[token] = access.Principal{
		Subject:  "sub-" + token,
		Email:    token + "@bank.example",
		Issuer:   "https://idp.example",
		Method:   access.MethodOIDC,
		Platform: platform,
		Tenants:  tenants,
	}
}

func (u *fakeUsers) Identify(_ context.Context, token string) (access.Principal, error) {
	if u.err != nil {
		return access.Principal{}, u.err
	}
	principal, ok := u.byToken[token]
	if !ok {
		return principal, bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")
	}
	return principal, nil
}

func (u *fakeUsers) countFailure(netip.Addr) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.failedAuthCount++
}

// fixture is an admin API on node n1 of a fake three-node cluster, together with the headers that requests
// to it carry. By default these are the admin token and a reason for the audit log.
type fixture struct {
	*admintest.Fixture
	t          *testing.T
	header     http.Header
	users      *fakeUsers
	membership *admintest.Membership
	log        *observer.ObservedLogs

	// idsByName maps names to the IDs that newMultiTenantFixture created. "{NAME}" in a request path is replaced with the ID.
	idsByName map[string]string
}

// newFixture starts an API with an empty state. Each of options can adjust its configuration.
func newFixture(t *testing.T, options ...func(*admin.Config)) *fixture {
	t.Helper()
	core, log := observer.New(zap.DebugLevel)
	f := &fixture{t: t, header: defaultHeader(), users: newFakeUsers(), membership: admintest.NewMembership(), log: log}
	f.Fixture = admintest.Start(t, zap.New(core), f.membership, func(cfg *admin.Config) {
		cfg.Auth.Users = f.users
		cfg.Auth.OnAuthFailure = f.users.countFailure
		for _, option := range options {
			option(cfg)
		}
	})
	return f
}

func defaultHeader() http.Header {
	header := http.Header{}
	header.Set("Authorization", "Bearer "+admintest.Token)
	header.Set("Content-Type", "application/json")
	header.Set(wire.HeaderReason, "test")
	return header
}

// newAcmeFixture starts an API with the objects of acmeManifest.
func newAcmeFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	f.apply(acmeManifest)
	f.clearRecordedEventsAndCalls()
	return f
}

// newMultiTenantFixture starts an API with the objects of multiTenantManifest, four API keys and a time-limited
// grant of access to a request log.
func newMultiTenantFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	f.apply(multiTenantManifest)

	personal := serviceAccountKeyRequest("test")
	personal.Personal = true
	globex := wire.CreateKey{Tenant: "globex", Project: "shop", Env: "prod", ServiceAccount: "bot"}
	var grant wire.Grant
	newGrant := wire.CreateGrant{To: "guest@bank.example", Reason: "incident 7", ExpiresIn: 3600}
	f.withToken(acmeOwner).expect(201, "POST", "/tenants/acme/grants", newGrant).decode(&grant)

	f.idsByName = map[string]string{
		"prod-key":     string(f.withToken(acmeOwner).createKey(serviceAccountKeyRequest("prod")).ID),
		"test-key":     string(f.withToken(acmeOwner).createKey(serviceAccountKeyRequest("test")).ID),
		"personal-key": string(f.withToken(acmeUser).createKey(personal).ID),
		"globex-key":   string(f.withToken(globexOwner).createKey(globex).ID),
		"grant":        grant.ID,
	}
	f.clearRecordedEventsAndCalls()
	return f
}

// clearRecordedEventsAndCalls discards the audit events and the calls that the fakes have recorded.
func (f *fixture) clearRecordedEventsAndCalls() {
	f.AuditRecorder.TakeEvents()
	f.Cluster.Awaited()
	f.membership.Calls()
}

// withHeader returns a copy of f whose requests carry the given header, or omit it if value is empty.
func (f *fixture) withHeader(name, value string) *fixture {
	clone := *f
	clone.header = f.header.Clone()
	clone.header.Del(name)
	if value != "" {
		clone.header.Set(name, value)
	}
	return &clone
}

// withToken returns a copy of f whose requests carry the given bearer token.
func (f *fixture) withToken(token string) *fixture {
	return f.withHeader("Authorization", "Bearer "+token)
}

func (f *fixture) withReason(reason string) *fixture { return f.withHeader(wire.HeaderReason, reason) }

// withBinaryBody returns a copy of f whose requests have a binary body.
func (f *fixture) withBinaryBody() *fixture {
	return f.withHeader("Content-Type", "application/octet-stream")
}

// response is a complete or aborted response of the API.
type response struct {
	t       *testing.T
	status  int
	header  http.Header
	body    string
	flushed bool
	aborted bool // the handler aborted the connection
}

func (r response) String() string { return fmt.Sprintf("%d %.500s", r.status, r.body) }

// decode unmarshals the JSON body into out.
func (r response) decode(out any) {
	r.t.Helper()
	if err := json.Unmarshal([]byte(r.body), out); err != nil {
		r.t.Fatalf("%v in %s", err, r.body)
	}
}

// mustContain reports an error unless the body contains text.
func (r response) mustContain(text string) {
	r.t.Helper()
	if !strings.Contains(r.body, text) {
		r.t.Errorf("response %v does not contain %q", r, text)
	}
}

// do sends a request for a path below apiPrefix. A string body is sent as it is, and any other as JSON.
func (f *fixture) do(method, path string, body any) response {
	f.t.Helper()
	return f.doContext(f.t.Context(), method, path, body)
}

func (f *fixture) doContext(ctx context.Context, method, path string, body any) response {
	f.t.Helper()
	for name, id := range f.idsByName {
		path = strings.ReplaceAll(path, "{"+name+"}", id)
	}
	req := httptest.NewRequestWithContext(ctx, method, apiPrefix+path, f.encodeBody(body))
	req.Header = f.header.Clone()
	return f.serve(req)
}

func (f *fixture) encodeBody(body any) io.Reader {
	f.t.Helper()
	switch body := body.(type) {
	case nil:
		return http.NoBody
	case string:
		return strings.NewReader(body)
	default:
		return strings.NewReader(toJSON(f.t, body))
	}
}

// serve passes req to the API without using the network, and checks that an error is a problem document.
func (f *fixture) serve(req *http.Request) response {
	f.t.Helper()
	req.RemoteAddr = clientIP + ":4711"
	w := httptest.NewRecorder()
	aborted := serveAbortable(f.API, w, req)

	if contentType := w.Header().Get("Content-Type"); w.Code >= 400 && contentType != "application/problem+json" {
		f.t.Errorf("%s %s: status %d with content type %q, want a problem document", req.Method, req.URL, w.Code, contentType)
	}
	return response{t: f.t, status: w.Code, header: w.Header(), body: w.Body.String(), flushed: w.Flushed, aborted: aborted}
}

// serveAbortable calls handler and reports whether it panicked with http.ErrAbortHandler.
func serveAbortable(handler http.Handler, w http.ResponseWriter, req *http.Request) (aborted bool) {
	defer func() {
		recovered := recover()
		err, _ := recovered.(error)
		aborted = errors.Is(err, http.ErrAbortHandler)
		if recovered != nil && !aborted {
			panic(recovered)
		}
	}()
	handler.ServeHTTP(w, req)
	return false
}

// expect is like do, but ends the test unless the response is complete and has the given status.
func (f *fixture) expect(status int, method, path string, body any) response {
	f.t.Helper()
	resp := f.do(method, path, body)
	if resp.status != status || resp.aborted {
		f.t.Fatalf("%s %s: got %v (aborted: %t), want status %d", method, path, resp, resp.aborted, status)
	}
	return resp
}

// get sends a GET request that must succeed.
func (f *fixture) get(path string) response {
	f.t.Helper()
	return f.expect(200, "GET", path, nil)
}

// parseManifest returns the objects of a YAML manifest, with providerSecret sealed into every credential.
func (f *fixture) parseManifest(yaml string) []manifest.Object {
	f.t.Helper()
	objects, err := documents.Objects("test", strings.NewReader(yaml))
	requireNoError(f.t, err)
	for _, object := range objects {
		if provider, ok := object.Spec.(*manifest.Provider); ok && provider.Credential != nil {
			provider.Credential.Sealed = f.sealCredential(object.Tenant, object.Name)
		}
	}
	return objects
}

func (f *fixture) sealCredential(tenant bulkhead.TenantID, provider string) []byte {
	f.t.Helper()
	sealed, err := seal.Seal(f.Box.PublicKey(), seal.CredentialContext(tenant, provider), []byte(providerSecret))
	requireNoError(f.t, err)
	return sealed
}

// apply applies a YAML manifest, which must succeed.
func (f *fixture) apply(yaml string) wire.Applied {
	f.t.Helper()
	return f.applyRequest(wire.Apply{Objects: f.parseManifest(yaml)})
}

// applyRequest sends an apply request that must succeed.
func (f *fixture) applyRequest(req wire.Apply) wire.Applied {
	f.t.Helper()
	var applied wire.Applied
	f.expect(200, "POST", "/apply", req).decode(&applied)
	return applied
}

// expectApply applies a YAML manifest and ends the test unless the response has the given status.
func (f *fixture) expectApply(status int, yaml string) {
	f.t.Helper()
	f.expect(status, "POST", "/apply", wire.Apply{Objects: f.parseManifest(yaml)})
}

// serviceAccountKeyRequest returns a request for a key of the service account acme/web/bot.
func serviceAccountKeyRequest(env string) wire.CreateKey {
	return wire.CreateKey{Tenant: "acme", Project: "web", Env: env, ServiceAccount: "bot"}
}

func (f *fixture) createKey(req wire.CreateKey) wire.KeyCreated {
	f.t.Helper()
	var created wire.KeyCreated
	f.expect(201, "POST", "/keys", req).decode(&created)
	return created
}

// keyPath returns the path of an action on a key, such as "revoke".
func keyPath(id bulkhead.KeyID, action string) string { return "/keys/" + string(id) + "/" + action }

// storedKey returns a key as it is in the replicated state.
func (f *fixture) storedKey(id bulkhead.KeyID) command.Key {
	f.t.Helper()
	key, ok := f.view().Key(id)
	if !ok {
		f.t.Fatalf("key %s does not exist", id)
	}
	return key
}

// propose commits a command without going through the API.
func (f *fixture) propose(cmd command.Command) {
	f.t.Helper()
	_, err := f.Cluster.Propose(f.t.Context(), cmd)
	requireNoError(f.t, err)
}

func (f *fixture) view() *state.View { return f.Cluster.State().View() }

// stateHash returns a hash of the whole replicated state.
func (f *fixture) stateHash() [32]byte {
	f.t.Helper()
	sum, err := f.view().Sum()
	requireNoError(f.t, err)
	return sum
}

// takeAuditEventSummaries returns a sorted "LOG PHASE ACTION RESULT" line for each audit event since the last call.
func (f *fixture) takeAuditEventSummaries() []string {
	var lines []string
	for _, event := range f.AuditRecorder.TakeEvents() {
		lines = append(lines, fmt.Sprintf("%s %s %s %s", event.Log, event.Phase, event.Action, event.Result))
	}
	slices.Sort(lines)
	return lines
}

// checkAuditEvents compares the result of takeAuditEventSummaries with want.
func (f *fixture) checkAuditEvents(want ...string) {
	f.t.Helper()
	if got := f.takeAuditEventSummaries(); !slices.Equal(got, want) {
		f.t.Errorf("audit events = %q, want %q", got, want)
	}
}

// checkAPIWaitedForConfigOfTenants checks that, since the last call, the API has waited for a change to take effect in
// exactly the given tenants.
func (f *fixture) checkAPIWaitedForConfigOfTenants(want ...bulkhead.TenantID) {
	f.t.Helper()
	if got := f.Cluster.Awaited(); !slices.Equal(got, want) {
		f.t.Errorf("awaited tenants = %v, want %v", got, want)
	}
}

// logText returns everything that the API has logged.
func (f *fixture) logText() string {
	var text strings.Builder
	for _, entry := range f.log.All() {
		fmt.Fprintln(&text, entry.Message, entry.ContextMap())
	}
	return text.String()
}

// routesByOperation returns the "METHOD /path" of every operation in the OpenAPI document, by operation ID. The
// paths are relative to apiPrefix.
func (f *fixture) routesByOperation() map[string]string {
	f.t.Helper()
	var doc struct {
		OpenAPI string `json:"openapi"`
		Paths   map[string]map[string]struct {
			ID string `json:"operationId"`
		} `json:"paths"`
	}
	// The document needs no token, because it reveals nothing about the installation.
	f.serve(httptest.NewRequestWithContext(f.t.Context(), "GET", "/openapi.json", nil)).decode(&doc)

	routes := map[string]string{}
	for path, methods := range doc.Paths {
		for method, operation := range methods {
			routes[operation.ID] = strings.ToUpper(method) + " " + strings.TrimPrefix(path, apiPrefix)
		}
	}
	if !strings.HasPrefix(doc.OpenAPI, "3.1") || len(routes) < 40 {
		f.t.Fatalf("the OpenAPI document has version %q and only these operations: %v", doc.OpenAPI, routes)
	}
	return routes
}

// successfulRequestUsageRecord returns the receipt of a request that has just been served.
func successfulRequestUsageRecord(tenant bulkhead.TenantID, env string) receipt.Receipt {
	now := time.Now()
	return receipt.Receipt{
		Request: bulkhead.NewRequestID(now), Attempt: 1, Final: true,
		Tenant: tenant, Project: "web", Env: env, Account: "bot", Key: "key_x",
		Model: "fast", Endpoint: "chat/completions", Outcome: bulkhead.Served, Status: 200,
		StartedAt: now.UnixMilli(), Day: now.UTC().Format(time.DateOnly),
	}
}

func toJSON(t *testing.T, value any) string {
	t.Helper()
	raw, err := json.Marshal(value)
	requireNoError(t, err)
	return string(raw)
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
