package providers

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func providerObject(tenant bulkhead.TenantID, name string, spec manifest.Provider) manifest.Object {
	return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: tenant, Name: name}, Spec: &spec}
}

func routeObject(tenant bulkhead.TenantID, name, provider, model string) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindRoute, Tenant: tenant, Name: name},
		Spec: &manifest.Route{Targets: []manifest.Target{{Provider: provider, Model: model}}},
	}
}

func TestModelNameGoesToRoutesAndListedModelsBeforePresets(t *testing.T) {
	openai := providerObject("", "openai", manifest.Provider{Preset: "openai"})
	listing := providerObject("", "vllm", manifest.Provider{Preset: "vllm", Models: []string{"gpt-5"}})
	for name, tc := range map[string]struct {
		others []manifest.Object
		want   string
	}{
		"preset alone":           {nil, "openai"},
		"listed model":           {[]manifest.Object{listing}, "vllm"},
		"possible deployment":    {[]manifest.Object{providerObject("", "azure", manifest.Provider{Preset: "azure"})}, "openai"},
		"same preset":            {[]manifest.Object{providerObject("", "backup", manifest.Provider{Preset: "openai"})}, "backup"},
		"tenant's own preset":    {[]manifest.Object{listing, providerObject("acme", "z", manifest.Provider{Preset: "openai"})}, "z"},
		"route":                  {[]manifest.Object{listing, routeObject("", "gpt-5", "routed", "m")}, "routed"},
		"tenant's route":         {[]manifest.Object{routeObject("acme", "gpt-5", "own", "m"), routeObject("", "gpt-5", "shared", "m")}, "own"},
		"wildcard route":         {[]manifest.Object{routeObject("", "gpt-*", "routed", "gpt-*")}, "routed"},
		"listed beside wildcard": {[]manifest.Object{listing, routeObject("", "*", "routed", "*")}, "vllm"},
	} {
		objects := append(slices.Clone(tc.others), openai)
		for range 2 {
			routing := NewRouting(objects)
			if got := routing.Routes[routing.routeName("gpt-5")].Targets[0].Provider; got != tc.want {
				t.Errorf("%s: gpt-5 goes to %s, want %s", name, got, tc.want)
			}
			slices.Reverse(objects)
		}
	}
}

func TestRoutingDoesNotModifyStoredRoutes(t *testing.T) {
	route := routeObject("", "fast", "openai", "gpt-5")
	routing := NewRouting([]manifest.Object{route, providerObject("", "openai", manifest.Provider{Preset: "openai"})})
	if routing.Routes["fast"].Targets[0].Context == 0 || route.Spec.(*manifest.Route).Targets[0].Context != 0 {
		t.Errorf("routing has %+v, and the stored route %+v", routing.Routes["fast"], route.Spec)
	}
}

func TestWildcardModelsAreTheKnownModelsThatTheRouteServes(t *testing.T) {
	models := NewRouting([]manifest.Object{
		providerObject("", "openai", manifest.Provider{Preset: "openai", RoutesOnly: true}),
		providerObject("", "local", manifest.Provider{Preset: "vllm", Models: []string{"qwen3"}}),
		routeObject("", "oai/*", "openai", "gpt-*"),
		routeObject("", "oai/4.1*", "local", "fixed"),
		routeObject("", "oai/5-mini", "local", "fixed"),
		routeObject("", "local/*", "local", "*"),
		routeObject("", "missing/*", "missing", "*"),
	}).WildcardModels()

	if got := models["oai/5"].Targets; len(got) != 1 || got[0].Model != "gpt-5" || got[0].Context != 400000 {
		t.Errorf("oai/5 has the targets %+v", got)
	}
	for name, want := range map[string]bool{"local/qwen3": true, "oai/o3": false, "oai/4.1-mini": false, "oai/5-mini": false} {
		if _, got := models[name]; got != want {
			t.Errorf("%s is listed: %t, want %t", name, got, want)
		}
	}
}

func TestManyWildcardRoutesListABoundedNumberOfModels(t *testing.T) {
	objects := []manifest.Object{providerObject("acme", "aws", manifest.Provider{Preset: "bedrock"})}
	for i := range 50 {
		objects = append(objects, routeObject("acme", fmt.Sprint(i, "/*"), "aws", "*"))
	}
	if got := len(NewRouting(objects).WildcardModels()); got != maxWildcardModels {
		t.Errorf("got %d models, want %d", got, maxWildcardModels)
	}
}

func TestEnvironmentMayAllowOnlyPresetModelsThatExist(t *testing.T) {
	project := func(models ...string) manifest.Object {
		return manifest.Object{
			Ref:  manifest.Ref{Kind: manifest.KindProject, Tenant: "acme", Name: "app"},
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {Models: models}}},
		}
	}
	desired := []manifest.Object{project("gpt-5", "gpt-4o-minii", "claude-haiku-5-5")}
	all := append([]manifest.Object{
		providerObject("", "openai", manifest.Provider{Preset: "openai"}),
		providerObject("globex", "anthropic", manifest.Provider{Preset: "anthropic"}),
	}, desired...)

	problems := CheckEnvironmentModels(desired, all)
	if len(problems) != 2 || !strings.HasSuffix(problems[0].Reason, "did you mean gpt-4o-mini?") {
		t.Errorf("got %v", problems)
	}
	// A model that a later catalog drops must not block changes to other objects.
	if problems := CheckEnvironmentModels(all[:1], all); len(problems) > 0 {
		t.Errorf("a stored project is rejected: %v", problems)
	}
}
