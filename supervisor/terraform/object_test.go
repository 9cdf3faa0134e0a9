package terraform_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// sampleResources lists resources of each kind in dependency order. config sets as many attributes as
// possible, and changed is a variation of it.
var sampleResources = []struct{ name, id, config, changed string }{
	{"bulkhead_tenant", "acme", `{"name": "acme", "display_name": "Acme", "owner": "owner@acme.example", "cost_center": "CC-1", "tier": "dedicated",
		"time_zone": "Europe/Berlin", "log_content": "none", "idle_timeout": "5m", "placement": {"node": "n1", "labels": {"zone": "a"}},
		"limits": {"requests_per_minute": 600, "tokens_per_minute": 200000, "burst": 50, "concurrency": 32,
			"daily": {"requests": 20000, "tokens": 5000000, "cost": "25.0"}, "monthly": {"cost": "500"}}}`,
		`{"name": "acme", "owner": "owner@acme.example", "cost_center": "CC-2", "tier": "standard", "limits": {"concurrency": 0, "daily": {}}}`},
	{"bulkhead_provider", "acme/main", `{"name": "main", "tenant": "acme", "adapter": "openai", "plugin": true, "base_url": "http://127.0.0.1:1/v1",
		"allow_private": true, "timeout": "30s", "options": {"cost": "1.0"}, "credential_wo": "sk-canary-1", "credential_wo_version": "1"}`,
		`{"name": "main", "tenant": "acme", "adapter": "openai", "base_url": "http://127.0.0.1:1/v1", "allow_private": false, "options": {}}`},
	{"bulkhead_provider", "shared", `{"name": "shared", "adapter": "echo"}`, `{"name": "shared", "adapter": "echo", "timeout": "2s"}`},
	{"bulkhead_route", "acme/openai/fast",
		`{"name": "openai/fast", "tenant": "acme", "targets": [{"provider": "main", "model": "tiny", "max_output": 100}, {"provider": "shared", "model": "echo"}]}`,
		`{"name": "openai/fast", "tenant": "acme", "targets": [{"provider": "shared", "model": "echo"}]}`},
	{"bulkhead_route", "/all/echo", `{"name": "all/echo", "targets": [{"provider": "shared", "model": "echo"}]}`,
		`{"name": "all/echo", "targets": [{"provider": "shared", "model": "echo", "max_output": 7}]}`},
	{"bulkhead_project", "acme/web", `{"name": "web", "tenant": "acme", "cost_center": "CC-9", "limits": {"monthly": {"tokens": 9}}, "environments": {
		"prod": {"models": ["openai/fast"], "max_key_life": "8760h", "log": "full", "required_tags": ["feature"]},
		"test": {"limits": {"daily": {"cost": "1.00"}}, "personal_keys": false}, "sandbox": {}}}`,
		`{"name": "web", "tenant": "acme", "environments": {"prod": {"models": []}, "test": {"limits": {"daily": {"cost": "1"}}}}}`},
	{"bulkhead_service_account", "acme/web/bot",
		`{"name": "bot", "tenant": "acme", "project": "web", "owner": "dev@acme.example", "service": "Bot", "priority": -3, "limits": {"concurrency": 4}}`,
		`{"name": "bot", "tenant": "acme", "project": "web", "owner": "dev@acme.example", "priority": 0}`},
	{"bulkhead_price_book", "default", `{"name": "default", "currency": "USD", "prices": [{"provider": "shared", "model": "echo", "per": 1000000, "input": "0.250", "output": "2.00",
		"cache_read": "0.1", "cache_write": "0.2", "reasoning": "3"}]}`, `{"name": "default", "currency": "USD", "prices": []}`},
	{"bulkhead_policy", "acme/tight", `{"name": "tight", "tenant": "acme", "environments": ["prod", "test"], "required_tags": ["owner", "service"], "models": ["openai/fast"],
		"endpoints": ["chat/completions"], "limits": {"requests_per_minute": 5}, "max_key_life": "24h", "personal_keys": false}`, `{"name": "tight", "tenant": "acme", "models": ["a", "b"]}`},
	{"bulkhead_policy", "all", `{"name": "all", "max_key_life": "9000h"}`, `{"name": "all", "max_key_life": "8000h"}`},
}

func TestEveryResourceTypeCanBeCreatedImportedUpdatedAndDestroyed(t *testing.T) {
	f := admintest.New(t, nil)
	c := newFakeTofuCore(t, f)
	plugin := manifest.Ref{Kind: manifest.KindPlugin, Name: "openai"}
	apply(t, f, manifest.Object{Ref: plugin, Spec: &manifest.Plugin{SHA256: strings.Repeat("ab", 32), Size: 1}})
	var states []tftypes.Value
	for _, o := range sampleResources {
		state := c.create(o.name, o.config)
		if got := stringAttr(t, state, "id"); got != o.id {
			t.Errorf("%s: id %q, want %q", o.name, got, o.id)
		}
		states = append(states, state)
	}
	for i, o := range sampleResources {
		read := c.read(o.name, states[i])
		if !read.Equal(states[i]) {
			t.Errorf("%s: read\n%s\nafter\n%s", o.name, read, states[i])
		}
		c.expectEmptyPlan(o.name, o.config, read)
		got, err := c.importResource(o.name, o.id)
		if err != nil {
			t.Fatal(err)
		}
		if d := stringDifferences(t, got, states[i]); len(d) > 0 {
			t.Errorf("%s: imported %v differ", o.name, d)
		}
	}
	for i, o := range sampleResources {
		states[i] = c.update(o.name, o.changed, states[i])
		read := c.read(o.name, states[i])
		if !read.Equal(states[i]) {
			t.Errorf("%s: read\n%s\nafter\n%s", o.name, read, states[i])
		}
		c.expectEmptyPlan(o.name, o.changed, read)
	}
	for i := range slices.Backward(sampleResources) {
		c.destroy(sampleResources[i].name, states[i])
		if got := c.read(sampleResources[i].name, states[i]); !got.IsNull() {
			t.Errorf("%s still exists after destroy: %s", sampleResources[i].name, got)
		}
	}
	propose(t, f, &command.Apply{Delete: []manifest.Ref{plugin}})
	if left := f.Cluster.State().View().AllObjects(); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// stringDifferences returns the paths of the string attributes in which two states differ. It ignores costs,
// which the server normalizes, and credential_wo_version, which an import cannot know.
func stringDifferences(t *testing.T, a, b tftypes.Value) (out []string) {
	t.Helper()
	diffs, err := a.Diff(b)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range diffs {
		at := d.Path.String()
		leaf := !strings.Contains(at, "cost\")") && !strings.Contains(at, "credential_wo_version")
		if leaf && d.Value1 != nil && d.Value1.Type().Is(tftypes.String) {
			out = append(out, at)
		}
	}
	return out
}

// If the provider lacked a manifest field, an apply would erase that field.
func TestResourceSchemasHaveAnAttributeForEveryManifestField(t *testing.T) {
	c := newUnconfiguredCore(t, func(string) string { return "" })
	extraAttributes := []string{"id", "name", "tenant", "project", "credential_wo", "credential_wo_version", "has_credential"}
	for name, spec := range map[string]any{
		"tenant": manifest.Tenant{}, "project": manifest.Project{},
		"service_account": manifest.ServiceAccount{}, "provider": manifest.Provider{},
		"route": manifest.Route{}, "price_book": manifest.PriceBook{}, "policy": manifest.Policy{},
	} {
		checkSameFields(t, name, c.resourceType("bulkhead_"+name), reflect.TypeOf(spec), extraAttributes)
	}
	if len(c.schemas) != len(manifest.Kinds())-1+2 { // all kinds except Plugin, plus the key and the provider block
		t.Errorf("%d schemas for %d kinds", len(c.schemas), len(manifest.Kinds()))
	}
}

func checkSameFields(t *testing.T, at string, got tftypes.Type, want reflect.Type, extraAttributes []string) {
	t.Helper()
	for want.Kind() == reflect.Pointer || want.Kind() == reflect.Slice || want.Kind() == reflect.Map {
		want = want.Elem()
	}
	switch g := got.(type) {
	case tftypes.List:
		got = g.ElementType
	case tftypes.Set:
		got = g.ElementType
	case tftypes.Map:
		got = g.ElementType
	}
	object, ok := got.(tftypes.Object)
	if !ok {
		if want.Kind() == reflect.Struct {
			t.Errorf("%s is a %s here", at, got)
		}
		return
	}
	for i := range want.NumField() {
		name, _, _ := strings.Cut(want.Field(i).Tag.Get("json"), ",")
		field, ok := object.AttributeTypes[name]
		if !ok && name != "credential" {
			t.Errorf("%s has no attribute %q", at, name)
		}
		if ok {
			checkSameFields(t, at+"."+name, field, want.Field(i).Type, nil)
		}
		delete(object.AttributeTypes, name)
	}
	for name := range object.AttributeTypes {
		if !slices.Contains(extraAttributes, name) {
			t.Errorf("%s has an attribute %q that is not in the manifest", at, name)
		}
	}
}

func TestValidationErrorsAreAttachedToAttributes(t *testing.T) {
	f := admintest.New(t, nil)
	c := newFakeTofuCore(t, f)
	c.create("bulkhead_tenant", `{"name": "acme", "owner": "owner@acme.example", "cost_center": "CC-1"}`)
	for _, tt := range []struct{ name, config, at, text string }{
		{"bulkhead_tenant", `{"name": "No Name", "owner": "owner@acme.example", "cost_center": "CC-1"}`,
			`AttributeName("name")`, "is not a valid name"},
		{"bulkhead_tenant", `{"name": "a", "owner": "nobody", "cost_center": "CC-1"}`,
			`AttributeName("owner")`, "not a valid email address"},
		{"bulkhead_tenant", `{"name": "a", "owner": "o@a.example", "cost_center": "CC-1", "limits": {"daily": {"cost": "-1"}}}`,
			`AttributeName("limits").AttributeName("daily").AttributeName("cost")`, "must not be negative"},
		{"bulkhead_tenant", `{"name": "a", "owner": "o@a.example", "cost_center": "CC-1", "time_zone": "Europe/Nowhere"}`,
			`AttributeName("time_zone")`, "unknown time zone"},
		{"bulkhead_project", `{"name": "web", "tenant": "acme", "environments": {"prod": {"max_key_life": "soon"}}}`,
			`AttributeName("environments").ElementKeyString("prod").AttributeName("max_key_life")`, "is not a duration"},
		{"bulkhead_project", `{"name": "web", "tenant": "nobody", "environments": {"prod": {}}}`, `AttributeName("tenant")`, "tenant"},
		{"bulkhead_route", `{"name": "fast", "tenant": "acme", "targets": [{"provider": "gone", "model": "m"}]}`,
			`AttributeName("targets").ElementKeyInt(0).AttributeName("provider")`, "gone"},
		{"bulkhead_policy", `{"name": "p", "models": ["a", "b<c"]}`, `AttributeName("models")`, "is not a valid model name"},
		{"bulkhead_provider", `{"name": "p", "adapter": "openai"}`, `AttributeName("base_url")`,
			"is missing"},
		{"bulkhead_provider", `{"name": "p", "adapter": "echo", "credential_wo_version": "1"}`,
			`AttributeName("credential_wo_version")`, "credential_wo"},
		{"bulkhead_key", `{"tenant": "acme", "project": "web", "env": "prod", "service_account": "bot", "sources": ["here"]}`,
			`AttributeName("sources")`, "is neither an address"},
		{"bulkhead_key", `{"tenant": "acme", "project": "web", "env": "prod", "service_account": "bot", "wrap_for": "5s"}`,
			`AttributeName("wrap_for")`, "60"},
		{"bulkhead_key", `{"tenant": "acme", "project": "web", "env": "prod", "service_account": "bot", "expires_at": "soon"}`,
			`AttributeName("expires_at")`, "RFC 3339"},
	} {
		got := c.applyExpectingError(tt.name, c.parseConfig(tt.name, tt.config), c.nullValue(tt.name))
		if len(got) != 1 || got[0].Attribute.String() != tt.at || !strings.Contains(got[0].Detail, tt.text) {
			t.Errorf("%s\n got %s\nwant %s: %s", tt.config, got, tt.at, tt.text)
		}
	}
}

func TestServerErrorsAboutOtherObjectsAreNotAttachedToThisResourcesAttributes(t *testing.T) {
	c := newFakeTofuCore(t, admintest.New(t, nil))
	provider := c.create("bulkhead_provider", `{"name": "shared", "adapter": "echo"}`)
	c.create("bulkhead_route", `{"name": "echo", "targets": [{"provider": "shared", "model": "echo"}]}`)
	got := c.applyExpectingError("bulkhead_provider", c.nullValue("bulkhead_provider"), provider)
	if len(got) != 1 || got[0].Attribute.String() != "" || !strings.Contains(got[0].Detail, "Route echo") {
		t.Errorf("got %s", got)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			io.WriteString(w, `{"objects": []}`)
			return
		}
		w.WriteHeader(http.StatusUnprocessableEntity)
		io.WriteString(w, `{"detail": "nothing was applied", "errors": [
			{"location": "Tenant acme: spec.owner", "message": "is mine"}, {"location": "Tenant other: spec.owner", "message": "is \u001b[2Janother's"}]}`)
	}))
	defer server.Close()
	if err := c.configure(fmt.Sprintf(`{"addrs": [%q], "token": "x"}`, server.URL)); err != nil {
		t.Fatal(err)
	}
	got = c.applyExpectingError("bulkhead_tenant", c.parseConfig("bulkhead_tenant", acmeTenantConfig), c.nullValue("bulkhead_tenant"))
	if len(got) != 2 || got[0].Attribute.String() != `AttributeName("owner")` || got[1].Attribute.String() != "" ||
		!strings.Contains(got[1].Detail, "Tenant other: spec.owner") || strings.Contains(got.Error(), "\x1b") {
		t.Errorf("got %s", got)
	}
}

func TestRenameReplacesResource(t *testing.T) {
	_, c := newFixtureWithAccount(t)
	account := `{"name": "bot2", "tenant": "acme", "project": "web", "owner": "dev@acme.example"}`
	state := c.create("bulkhead_service_account", account)
	for _, other := range []string{`"name": "bot3"`, `"tenant": "globex"`, `"project": "app"`} {
		field, _, _ := strings.Cut(other, ":")
		config := regexp.MustCompile(field+`: "[a-z0-9]*"`).ReplaceAllString(account, other)
		if _, replace, err := c.plan("bulkhead_service_account",
			c.parseConfig("bulkhead_service_account", config), state); err != nil || !replace {
			t.Errorf("the plan does not replace %s: %v", other, err)
		}
	}
	state = c.update("bulkhead_service_account", strings.Replace(account, "bot2", "bot3", 1), state)
	if got := stringAttr(t, state, "id"); got != "acme/web/bot3" {
		t.Errorf("id %q", got)
	}
}

func TestChangesMadeOutsideTerraformAppearInPlan(t *testing.T) {
	f := admintest.New(t, nil)
	c := newFakeTofuCore(t, f)
	config := `{"name": "acme", "owner": "owner@acme.example", "cost_center": "CC-1", "limits": {"concurrency": 3}}`
	state := c.create("bulkhead_tenant", config)
	apply(t, f, tenantObject("acme", "CC-7"))
	state = c.read("bulkhead_tenant", state)
	if got := stringAttr(t, state, "cost_center"); got != "CC-7" {
		t.Errorf("cost center %q after an outside change", got)
	}
	planned, _, err := c.plan("bulkhead_tenant", c.parseConfig("bulkhead_tenant", config), state)
	if err != nil || planned.Equal(state) {
		t.Errorf("no change is planned: %v", err)
	}
	state = c.update("bulkhead_tenant", config, state)
	propose(t, f, &command.Apply{Delete: []manifest.Ref{{Kind: manifest.KindTenant, Name: "acme"}}})
	if got := c.read("bulkhead_tenant", state); !got.IsNull() {
		t.Errorf("reading a deleted object returned %s", got)
	}
}

func TestCreateDoesNotOverwriteExistingObject(t *testing.T) {
	f := admintest.New(t, nil)
	c := newFakeTofuCore(t, f)
	apply(t, f, tenantObject("acme", "CC-1"))
	config := c.parseConfig("bulkhead_tenant", `{"name": "acme", "owner": "other@acme.example", "cost_center": "CC-2"}`)
	if got := c.applyExpectingError("bulkhead_tenant", config, c.nullValue("bulkhead_tenant")); !strings.Contains(got.Error(),
		"tofu import bulkhead_tenant.NAME acme") {
		t.Errorf("got %s", got)
	}
	o, _, _ := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindTenant, Name: "acme"})
	if o.Spec.(*manifest.Tenant).CostCenter != "CC-1" {
		t.Errorf("it was changed: %v", o.Spec.(*manifest.Tenant))
	}
}

func TestDestroyOfTenantWithDataSuggestsTenantDeleteCommand(t *testing.T) {
	f := admintest.New(t, nil)
	c := newFakeTofuCore(t, f)
	state := c.create("bulkhead_tenant", `{"name": "acme", "owner": "owner@acme.example", "cost_center": "CC-1"}`)
	propose(t, f, &command.SetDataKey{Tenant: "acme", Wrapped: []byte("wrapped"), ShareID: make([]byte, 32)})
	got := c.applyExpectingError("bulkhead_tenant", c.nullValue("bulkhead_tenant"), state)
	if !strings.Contains(got.Error(), "bulkhead tenant delete acme --reason") {
		t.Errorf("got %s", got)
	}
	if _, _, ok := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindTenant, Name: "acme"}); !ok {
		t.Error("it is gone")
	}
}

func TestCredentialIsSentEncryptedAndNeverStoredInTerraformState(t *testing.T) {
	const first, second = "sk-canary-first", "sk-canary-second"
	f := admintest.New(t, nil)
	c := newFakeTofuCore(t, f)
	with := func(secret, version string) string {
		return `{"name": "main", "adapter": "openai", "base_url": "https://up.example/v1", "credential_wo": "` +
			secret + `", "credential_wo_version": "` + version + `"}`
	}
	holds := func(want string) {
		t.Helper()
		o, _, _ := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindProvider, Name: "main"})
		if raw, _ := json.Marshal(o); strings.Contains(string(raw), "canary") {
			t.Fatalf("the credential is in the state machine: %s", raw)
		}
		plain, err := f.Box.Open(seal.CredentialContext("", "main"), o.Spec.(*manifest.Provider).Credential.Sealed)
		if err != nil || string(plain) != want {
			t.Errorf("the cluster holds %q (%v), want %q", plain, err, want)
		}
	}
	state := c.create("bulkhead_provider", with(first, "1"))
	holds(first)
	c.expectEmptyPlan("bulkhead_provider", with(second, "1"), state) // A write-only value alone causes no change.
	state = c.update("bulkhead_provider", with(second, "2"), state)
	holds(second)
	if strings.Contains(state.String(), "canary") {
		t.Errorf("the credential is in the state: %s", state)
	}
	for _, e := range f.AuditRecorder.TakeEvents() {
		if raw, _ := json.Marshal(e); strings.Contains(string(raw), "canary") {
			t.Errorf("the credential is in the audit log: %s", raw)
		}
	}

	// A credential that was removed outside Terraform shows as a change.
	apply(t, f, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Name: "main"},
		Spec: &manifest.Provider{Adapter: "openai", BaseURL: "https://up.example/v1"}})
	state = c.read("bulkhead_provider", state)
	planned, _, err := c.plan("bulkhead_provider", c.parseConfig("bulkhead_provider", with(second, "2")), state)
	if err != nil || planned.Equal(state) {
		t.Errorf("the credential is gone and no change is planned: %v", err)
	}
	state = c.update("bulkhead_provider", with(second, "2"), state)
	holds(second)

	// If the configuration has no credential, the cluster keeps it, unless the address changes.
	without := `{"name": "main", "adapter": "openai", "base_url": "https://up.example/v1", "timeout": "9s"}`
	state = c.update("bulkhead_provider", without, state)
	holds(second)
	c.expectEmptyPlan("bulkhead_provider", without, c.read("bulkhead_provider", state))
	elsewhere := strings.Replace(without, "up.example", "evil.example", 1)
	state = c.update("bulkhead_provider", elsewhere, state)
	read := c.read("bulkhead_provider", state)
	if !read.Equal(state) {
		t.Errorf("read\n%s\nafter\n%s", read, state)
	}
	c.expectEmptyPlan("bulkhead_provider", elsewhere, read)
	o, _, _ := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindProvider, Name: "main"})
	if o.Spec.(*manifest.Provider).Credential != nil {
		t.Error("the credential was kept after the address changed")
	}
}

func tenantObject(name, costCenter string) manifest.Object {
	return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: name},
		Spec: &manifest.Tenant{Owner: "owner@acme.example", CostCenter: costCenter}}
}

func apply(t *testing.T, f *admintest.Fixture, objects ...manifest.Object) {
	t.Helper()
	propose(t, f, &command.Apply{Upsert: objects})
}

func propose(t *testing.T, f *admintest.Fixture, cmd command.Command) {
	t.Helper()
	if _, err := f.Cluster.Propose(t.Context(), cmd); err != nil {
		t.Fatal(err)
	}
}
