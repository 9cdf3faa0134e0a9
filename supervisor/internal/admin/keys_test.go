package admin_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/apikey"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// keyPolicyManifest defines two tenants. In acme, production keys last at most 30 days and test keys at most
// 3 days, and the sandbox does not allow personal keys.
const keyPolicyManifest = `
kind: Tenant
metadata: {name: acme}
spec: {owner: owner@acme.example, cost_center: CC-1, time_zone: Europe/Berlin}
---
kind: Project
metadata: {name: web, tenant: acme}
spec: {environments: {prod: {max_key_life: 720h}, test: {}, sandbox: {personal_keys: false}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@acme.example, service: chat-bot}
---
kind: Tenant
metadata: {name: globex}
spec: {owner: owner@globex.example, cost_center: CC-2}
---
kind: Project
metadata: {name: web, tenant: globex}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: globex, project: web}
spec: {owner: dev@globex.example}
---
kind: Policy
metadata: {name: short}
spec: {environments: [test], max_key_life: 72h}
`

// newKeyFixture starts an API with the objects of keyPolicyManifest. The cluster's clock is behind by age, so
// that objects and keys appear to be that old.
func newKeyFixture(t *testing.T, age time.Duration) *fixture {
	t.Helper()
	f := newFixture(t)
	f.Cluster.AdvanceClock(-age)
	f.apply(keyPolicyManifest)
	f.clearRecordedEventsAndCalls()
	return f
}

func (f *fixture) rotateKey(id bulkhead.KeyID, body any) wire.KeyCreated {
	f.t.Helper()
	var successor wire.KeyCreated
	f.expect(201, "POST", keyPath(id, "rotate"), body).decode(&successor)
	return successor
}

func (f *fixture) listKeys(query string) []wire.Key {
	f.t.Helper()
	var list wire.Keys
	f.get("/keys" + query).decode(&list)
	return list.Keys
}

// recordKeyUse commits the receipt of one request with a key of acme.
func (f *fixture) recordKeyUse(id bulkhead.KeyID, at time.Time) {
	f.t.Helper()
	key := f.storedKey(id)
	zone, err := time.LoadLocation("Europe/Berlin")
	requireNoError(f.t, err)
	f.CommitReceipts(f.t, receipt.Receipt{
		Tenant: key.Tenant, Request: bulkhead.NewRequestID(at), Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200,
		StartedAt: at.UnixMilli(), SettledAt: at.UnixMilli() + 5, Day: at.In(zone).Format(time.DateOnly),
		Project: key.Project, Env: key.Env, Account: key.Account, Key: key.ID, KeyOwner: key.Owner,
		Endpoint: "chat/completions", Model: "fast", Provider: "main", UpstreamModel: "tiny",
		Usage: bulkhead.Usage{Input: 1, Output: 1}, Cost: 1, Currency: "USD", PriceBook: "default@1",
	})
}

func isWithinTolerance(got, want, tolerance time.Duration) bool {
	return (got - want).Abs() <= tolerance
}

func TestKeyCanBeCreatedRotatedAndRevoked(t *testing.T) {
	f := newAcmeFixture(t)
	key := f.createKey(serviceAccountKeyRequest("prod"))
	if err := apikey.ParseKey([]byte(key.Key)); err != nil || !strings.HasPrefix(string(key.ID), "key_") {
		t.Fatalf("key %+v is malformed: %v", key, err)
	}
	f.checkAPIWaitedForConfigOfTenants("acme")

	next := f.rotateKey(key.ID, nil)
	old, successor := f.storedKey(key.ID), f.storedKey(next.ID)
	if next.Key == key.Key || old.RevokedAt != 0 || successor.Account != "bot" || successor.Owner != "dev@acme.example" {
		t.Errorf("rotated %+v to %+v", old, successor)
	}
	f.checkAPIWaitedForConfigOfTenants("acme")

	var revoked wire.Key
	f.expect(200, "POST", keyPath(key.ID, "revoke"), nil).decode(&revoked)
	if revoked.RevokedAt.IsZero() {
		t.Errorf("revoked key = %+v, want a revocation time", revoked)
	}
	f.checkAPIWaitedForConfigOfTenants("acme")
	f.expect(200, "POST", keyPath(key.ID, "revoke"), nil)
	f.expect(409, "POST", keyPath(key.ID, "rotate"), nil)
	f.expect(404, "POST", "/keys/key_none/revoke", nil)
	f.expect(404, "POST", "/keys/key_none/rotate", nil)

	keys := f.listKeys("?tenant=acme")
	if len(keys) != 2 {
		t.Errorf("keys = %+v, want 2", keys)
	}
	output := f.get("/keys?tenant=acme").body + f.logText()
	for _, secret := range []string{key.Key, next.Key, providerSecret, admintest.Token} {
		if strings.Contains(output, secret) {
			t.Errorf("the secret %.8s... is in the key list or in the log", secret)
		}
	}
}

func TestNewAPIKeyHasNormalizedSourceCIDRsAndDefaultsToMaximumLifetime(t *testing.T) {
	f := newKeyFixture(t, 0)
	req := serviceAccountKeyRequest("prod")
	req.Label = "ci"
	req.Service = "invoices"
	req.Sources = []string{"10.1.2.3/8", "192.0.2.7", "::ffff:192.0.2.7", "2001:db8::1", "10.0.0.0/8"}
	f.createKey(req)

	key := f.listKeys("?tenant=acme")[0]
	wantSources := []string{"10.0.0.0/8", "192.0.2.7/32", "2001:db8::1/128"}
	if !slices.Equal(key.Sources, wantSources) || key.Label != "ci" || key.Service != "invoices" {
		t.Errorf("key = %+v", key)
	}
	if lifetime := key.ExpiresAt.Sub(key.CreatedAt); !isWithinTolerance(lifetime, 30*day, time.Hour) {
		t.Errorf("lifetime = %s, want the environment's maximum of 30 days", lifetime)
	}
}

func TestInvalidKeyRequestsAreRejected(t *testing.T) {
	f := newKeyFixture(t, 0)
	tests := []struct {
		name   string
		status int
		edit   func(*wire.CreateKey)
	}{
		{"unknown tenant", 404, func(req *wire.CreateKey) { req.Tenant = "ghost" }},
		{"unknown environment", 404, func(req *wire.CreateKey) { req.Env = "dev" }},
		{"unknown model", 422, func(req *wire.CreateKey) { req.Models = []string{"fast"} }},
		{"unknown endpoint", 422, func(req *wire.CreateKey) { req.Endpoints = []string{"chat/complet"} }},
		{"source is not an address", 422, func(req *wire.CreateKey) { req.Sources = []string{"office"} }},
		{"source with a zone", 422, func(req *wire.CreateKey) { req.Sources = []string{"fe80::1%eth0"} }},
		{"IPv4-mapped prefix", 422, func(req *wire.CreateKey) { req.Sources = []string{"::ffff:10.0.0.0/104"} }},
		{"lifetime above the maximum", 422, func(req *wire.CreateKey) { req.ExpiresAt = time.Now().Add(30*day + time.Hour) }},
		{"control character in label", 422, func(req *wire.CreateKey) { req.Label = "a\x1b[2Jb" }},
		{"label too long", 422, func(req *wire.CreateKey) { req.Label = strings.Repeat("x", 129) }},
		{"newline in service", 422, func(req *wire.CreateKey) { req.Service = "a\nb" }},
		{"link lifetime too long", 422, func(req *wire.CreateKey) { req.WrapSeconds = 8 * 24 * 3600 }},
		{"link lifetime too short", 422, func(req *wire.CreateKey) { req.WrapSeconds = 1 }},
		{"owner is not an address", 422, func(req *wire.CreateKey) { req.Owner = "bob" }},
		{"owner is a formula", 422, func(req *wire.CreateKey) { req.Owner = "=cmd|x" }},
	}
	for _, tt := range tests {
		req := serviceAccountKeyRequest("prod")
		tt.edit(&req)
		if resp := f.do("POST", "/keys", req); resp.status != tt.status {
			t.Errorf("%s: got %v, want status %d", tt.name, resp, tt.status)
		}
	}
	if n := len(f.view().Keys("acme")); n != 0 {
		t.Errorf("the rejected requests created %d keys", n)
	}
}

func personalKeyRequest() wire.CreateKey {
	req := serviceAccountKeyRequest("test")
	req.Personal = true
	req.Label = "=cmd|' /C calc'!A0" // A label may look like a spreadsheet formula; exports escape it.
	return req
}

func TestPersonalKeyCreationDependsOnRoleAndEnvironment(t *testing.T) {
	f := newKeyFixture(t, 0)
	unchanged := func(*wire.CreateKey) {}
	forOtherUser := func(req *wire.CreateKey) { req.Owner = "x@bank.example" }
	inProd := func(req *wire.CreateKey) { req.Env = "prod" }

	tests := []struct {
		name, token string
		status      int
		edit        func(*wire.CreateKey)
	}{
		{"own key", acmeUser, 201, unchanged},
		{"own key", acmePowerUser, 201, unchanged},
		{"own key", acmeOwner, 201, unchanged},
		{"own key", tenantAuditor, 403, unchanged},
		{"no owner", admintest.Token, 422, unchanged},
		{"for another user", admintest.Token, 201, forOtherUser},
		{"for another user", acmeOwner, 422, forOtherUser},
		{"for another user", acmeUser, 403, forOtherUser},
		{"own address in other case", acmeUser, 201, func(req *wire.CreateKey) { req.Owner = "USER@bank.example" }},
		{"in production", acmeOwner, 422, inProd},
		{"in production", acmeUser, 403, inProd},
		{"forbidden by the environment", acmeUser, 403, func(req *wire.CreateKey) { req.Env = "sandbox" }},
		{"lifetime above the maximum", acmeUser, 422, func(req *wire.CreateKey) { req.ExpiresAt = time.Now().Add(80 * time.Hour) }},
		{"lifetime of a day", acmeUser, 201, func(req *wire.CreateKey) { req.ExpiresAt = time.Now().Add(day) }},
		{"service key", acmeUser, 403, func(req *wire.CreateKey) { req.Personal = false }},
		{"foreign tenant", acmeUser, 404, func(req *wire.CreateKey) { req.Tenant = "globex" }},
		{"unknown tenant", acmeUser, 404, func(req *wire.CreateKey) { req.Tenant = "ghost" }},
	}
	for _, tt := range tests {
		req := personalKeyRequest()
		tt.edit(&req)
		if resp := f.withToken(tt.token).do("POST", "/keys", req); resp.status != tt.status {
			t.Errorf("%s as %s: got %v, want status %d", tt.name, tt.token, resp, tt.status)
		}
	}
}

func TestPersonalKeyIsShortLivedAndManagedByItsUser(t *testing.T) {
	f := newKeyFixture(t, 0)
	principal := f.users.byToken[acmeUser]
	principal.Email = "User@bank.example" // Addresses must be compared without regard to case.
	f.users.byToken[acmeUser] = principal

	created := f.withToken(acmeUser).createKey(personalKeyRequest())
	key := f.storedKey(created.ID)
	if !key.Personal || key.Owner != "User@bank.example" || key.CreatedBy != "user@bank.example" || key.Service != "chat-bot" {
		t.Errorf("key = %+v", key)
	}
	lifetime := time.Duration(key.ExpiresAt-key.CreatedAt) * time.Millisecond
	if !isWithinTolerance(lifetime, 8*time.Hour, time.Minute) || created.KeyExpiresAt.Unix() != key.ExpiresAt/1000 {
		t.Errorf("lifetime = %s with reported expiry %s, want 8 hours", lifetime, created.KeyExpiresAt)
	}

	f.withToken(acmeOwner).expect(403, "POST", keyPath(key.ID, "rotate"), nil)
	f.withToken(tenantAuditor).expect(403, "POST", keyPath(key.ID, "revoke"), nil)
	f.withToken(acmeUser).expect(201, "POST", keyPath(key.ID, "rotate"), nil)
	f.withToken(acmeUser).expect(200, "POST", keyPath(key.ID, "revoke"), nil)

	f.withToken(acmePowerUser).createKey(personalKeyRequest())
	own, all := f.withToken(acmeUser).listKeys(""), f.withToken(tenantAuditor).listKeys("?tenant=acme")
	isForeign := func(listed wire.Key) bool { return !strings.EqualFold(listed.Owner, principal.Email) }
	if len(own) != 2 || len(all) != 3 || slices.ContainsFunc(own, isForeign) {
		t.Errorf("the user sees %+v of %d keys, want only the user's own two", own, len(all))
	}
}

func TestKeyRotationCopiesRestrictionsAndKeepsOldKeyValidForGracePeriod(t *testing.T) {
	f := newKeyFixture(t, 0)
	f.apply("kind: Provider\nmetadata: {name: up, tenant: acme}\nspec: {adapter: echo, models: [fast]}\n")
	req := serviceAccountKeyRequest("prod")
	req.Label = "ci"
	req.Sources = []string{"10.0.0.0/8"}
	req.Models = []string{"fast"}

	first := f.createKey(req)
	next := f.rotateKey(first.ID, nil)
	old, successor := f.storedKey(first.ID), f.storedKey(next.ID)
	if overlap := time.Until(time.UnixMilli(old.ExpiresAt)); !isWithinTolerance(overlap, day, time.Hour) {
		t.Errorf("default overlap = %s, want a day", overlap)
	}
	if old.RevokedAt != 0 || old.Successor != next.ID || successor.Predecessor != first.ID {
		t.Errorf("old key %+v is not linked to its successor %+v", old, successor)
	}
	if successor.Label != "ci" || !slices.Equal(successor.Sources, req.Sources) || !slices.Equal(successor.Models, req.Models) {
		t.Errorf("successor = %+v, want the label and restrictions of the old key", successor)
	}

	f.expect(409, "POST", keyPath(first.ID, "rotate"), nil)
	f.expect(422, "POST", keyPath(next.ID, "rotate"), `{"overlap_seconds": 7776001}`)
	f.expect(422, "POST", keyPath(next.ID, "rotate"), `{"overlap_seconds": -1}`)

	f.rotateKey(next.ID, wire.RotateKey{OverlapSeconds: new(int64(0))})
	if f.storedKey(next.ID).RevokedAt == 0 {
		t.Error("a rotation without an overlap did not revoke the old key")
	}
}

func TestListOfRotatedAPIKeysShowsWhetherOldKeysAreStillUsed(t *testing.T) {
	f := newKeyFixture(t, 0)
	listRotations := func(query string) []wire.Rotation {
		var list wire.Rotations
		f.get("/keys/rotations" + query).decode(&list)
		return list.Rotations
	}
	used, idle := f.createKey(serviceAccountKeyRequest("prod")), f.createKey(serviceAccountKeyRequest("prod"))
	successor := f.rotateKey(used.ID, nil)
	f.rotateKey(idle.ID, wire.RotateKey{OverlapSeconds: new(int64(3600))})
	f.rotateKey(f.createKey(serviceAccountKeyRequest("test")).ID, wire.RotateKey{OverlapSeconds: new(int64(0))})
	f.recordKeyUse(used.ID, time.Now().Add(time.Minute))

	rotations := listRotations("")
	if len(rotations) != 2 || rotations[0].ID != idle.ID || rotations[1].ID != used.ID {
		t.Fatalf("rotations = %+v, want the two with an overlap, in the order in which they end", rotations)
	}
	if r := rotations[0]; r.InUse || r.RequestsSince != 0 || !r.LastUsed.IsZero() {
		t.Errorf("idle key: %+v", r)
	}
	if r := rotations[1]; !r.InUse || r.RequestsSince != 1 || r.Successor != successor.ID || r.Owner != "dev@acme.example" || r.EndsAt.IsZero() {
		t.Errorf("used key: %+v", r)
	}

	// Requests are counted separately for each key, and only since its rotation.
	f.rotateKey(successor.ID, nil)
	f.recordKeyUse(successor.ID, time.Now().Add(time.Minute))
	f.recordKeyUse(successor.ID, time.Now().Add(-2*day))
	for _, r := range listRotations("") {
		if wantUsed := r.ID != idle.ID; r.InUse != wantUsed || (r.RequestsSince == 1) != wantUsed {
			t.Errorf("after a second rotation: %+v", r)
		}
	}

	if foreign := listRotations("?tenant=globex"); len(foreign) != 0 {
		t.Errorf("rotations of globex = %+v, want none", foreign)
	}
	f.withToken(acmeOwner).expect(404, "GET", "/keys/rotations?tenant=globex", nil)
}

func TestRevokingAUsersKeysLeavesServiceKeysValidAndListsThem(t *testing.T) {
	f := newKeyFixture(t, 0)
	create := func(req wire.CreateKey, keyOwner string) {
		req.Owner = keyOwner
		f.createKey(req)
	}
	create(personalKeyRequest(), "Leaver@acme.example")
	create(personalKeyRequest(), "leaver@acme.example")
	create(serviceAccountKeyRequest("prod"), "leaver@acme.example")
	create(serviceAccountKeyRequest("test"), "stayer@acme.example")
	f.clearRecordedEventsAndCalls()

	// revoke returns "ENV revoked" or "ENV kept" for each key in the response.
	revoke := func(token string, req wire.RevokeKeys) []string {
		var result wire.RevokedKeys
		f.withToken(token).expect(200, "POST", "/keys/revoke", req).decode(&result)
		var lines []string
		for _, key := range result.Keys {
			if key.RevokedAt.IsZero() {
				lines = append(lines, key.Env+" kept")
			} else {
				lines = append(lines, key.Env+" revoked")
			}
		}
		return lines
	}

	byOwner := wire.RevokeKeys{Tenant: "acme", Owner: "leaver@acme.example"}
	if got := revoke(acmeOwner, byOwner); !slices.Equal(got, []string{"test revoked", "test revoked", "prod kept"}) {
		t.Errorf("revocation by owner: %q", got)
	}
	f.checkAPIWaitedForConfigOfTenants("acme")
	if got := revoke(admintest.Token, byOwner); !slices.Equal(got, []string{"prod kept"}) {
		t.Errorf("repeated revocation by owner: %q", got)
	}

	f.expect(404, "POST", "/keys/revoke", wire.RevokeKeys{Tenant: "acme", Owner: "typo@acme.example"})
	f.expect(422, "POST", "/keys/revoke", wire.RevokeKeys{Tenant: "acme"})
	f.withToken(acmeOwner).expect(404, "POST", "/keys/revoke", wire.RevokeKeys{Tenant: "globex", ServiceAccount: "bot"})
	f.withToken(acmePowerUser).expect(403, "POST", "/keys/revoke", wire.RevokeKeys{Tenant: "acme", ServiceAccount: "bot"})

	got := revoke(admintest.Token, wire.RevokeKeys{Tenant: "acme", Project: "web", ServiceAccount: "bot"})
	slices.Sort(got)
	if !slices.Equal(got, []string{"prod revoked", "test revoked"}) {
		t.Errorf("revocation by service account: %q", got)
	}
}
