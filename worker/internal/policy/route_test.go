package policy

import (
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestExactRouteWinsOverLongestWildcard(t *testing.T) {
	p := &control.TenantConfig{Routes: map[string]manifest.Route{}}
	for _, name := range []string{"fast", "vendor/*", "vendor/large*", "vendor/large v2", "*"} {
		p.Routes[name] = manifest.Route{Targets: []manifest.Target{{Provider: "p", Model: "m"}}}
	}
	every := NewView(p)
	delete(p.Routes, "*")
	some := NewView(&control.TenantConfig{Routes: p.Routes})
	for _, c := range []struct{ model, name, wildcard string }{
		{"fast", "fast", ""},
		{"vendor/large v2", "vendor/large v2", ""},
		{"vendor/large v3", "vendor/large*", " v3"},
		{"vendor/large", "vendor/large*", ""},
		{"vendor/small:free", "vendor/*", "small:free"},
		{"vendor", "", ""},
		{"Vendor/small", "", ""},
		{"fast*", "", ""},
	} {
		r, err := some.Route(&control.Key{}, c.model)
		if (err == nil) != (c.name != "") || r.Name != c.name || r.Wildcard != c.wildcard {
			t.Errorf("%s: %q for %q, %v, want %q for %q", c.model, r.Name, r.Wildcard, err, c.name, c.wildcard)
		}
	}
	p.Routes["*"] = manifest.Route{Targets: []manifest.Target{{Provider: "p", Model: "small"}}}
	if r, err := every.Route(&control.Key{}, "anything"); err != nil || r.Name != "*" || r.Wildcard != "anything" {
		t.Errorf("catch-all: %+v, %v", r, err)
	}
	scoped := &control.Key{Models: []string{"vendor/*"}}
	if every.CheckAccess(scoped, "responses", "vendor/small") != nil || every.CheckAccess(scoped, "responses", "fast") == nil {
		t.Error("a wildcard in a key's models is not applied")
	}
}

func TestShortestLatencyLimitOfRouteAndPoliciesApplies(t *testing.T) {
	p := &control.TenantConfig{
		Projects: map[string]manifest.Project{"p": {Environments: map[string]manifest.Environment{"prod": {}, "test": {}}}},
		Routes:   map[string]manifest.Route{"m": {Targets: []manifest.Target{{}}, MaxLatency: "5s"}},
		Policies: []control.Policy{
			{Name: "a", Spec: manifest.Policy{MaxLatency: "8s", MaxTTFT: "2s"}},
			{Name: "b", Spec: manifest.Policy{Environments: []string{"prod"}, MaxLatency: "3s"}},
		},
	}
	for env, want := range map[string]time.Duration{"prod": 3 * time.Second, "test": 5 * time.Second} {
		r, err := NewView(p).Route(&control.Key{Project: "p", Env: env}, "m")
		if err != nil || r.Latency != want || r.TTFT != 2*time.Second {
			t.Errorf("%s: %s and %s, %v", env, r.Latency, r.TTFT, err)
		}
	}
}

func TestToolPermissionDefaultsAndOverrides(t *testing.T) {
	for _, c := range []struct {
		kind, want  string
		hosted      bool
		permissions map[string]string
	}{
		{"function", manifest.Allow, false, nil},
		{"custom", manifest.Allow, false, nil},
		{"namespace", manifest.Allow, false, nil},
		{"bash_20250124", manifest.Allow, false, nil},
		{"computer_use_preview", manifest.Allow, false, nil},
		{"web_search", manifest.Strip, true, nil},
		{"web_search_20250305", manifest.Strip, true, nil},
		{"web_searcher", manifest.Refuse, true, nil},
		{"mcp", manifest.Refuse, true, nil},
		{"mcp_toolset", manifest.Refuse, true, nil},
		{"code_interpreter", manifest.Refuse, true, nil},
		{"", manifest.Refuse, true, nil},
		{"web_search_preview", manifest.Allow, true, map[string]string{"web_search": manifest.Allow}},
		{"web_search_20250305", manifest.Refuse, true, map[string]string{"web_search": manifest.Allow, "web_search_20250305": manifest.Refuse}},
		{"function", manifest.Refuse, false, map[string]string{"function": manifest.Refuse}},
	} {
		r := Route{Route: manifest.Route{Permissions: c.permissions}}
		if got, hosted := r.Permission(c.kind); got != c.want || hosted != c.hosted {
			t.Errorf("%q under %v: %s, hosted %v", c.kind, c.permissions, got, hosted)
		}
	}
}
