package tenants

import (
	"maps"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// A tenant must not lower the price of the platform's external guardrail service by defining and pricing a provider of
// the same name.
func TestTenantCannotOverridePriceOfPlatformGuardrailService(t *testing.T) {
	var objects []manifest.Object
	for owner, price := range map[bulkhead.TenantID]string{"": "5", "acme": "1"} {
		book := &manifest.PriceBook{Currency: "USD", Prices: []manifest.Price{{Provider: "judge", Model: "m", Per: 1, Input: price, Output: "0"}}}
		policy := &manifest.Policy{Check: &manifest.ExternalCheck{Provider: "judge", Model: "m"}}
		objects = append(objects,
			manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: owner, Name: "judge"}, Spec: &manifest.Provider{Adapter: "echo"}},
			manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: owner, Name: manifest.DefaultPriceBook}, Spec: book},
			manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPolicy, Tenant: owner, Name: "house"}, Spec: policy},
		)
	}

	got := map[string]string{}
	for _, price := range newManagerFixture(t, Config{}, objects...).tenantConfig().Prices.Entries {
		got[price.Provider] = price.Rates[bulkhead.ClassInput].String()
	}
	for owner, want := range map[bulkhead.TenantID]string{"": "5", "acme": "1"} {
		name := control.Policy{Tenant: owner, Name: "house"}.CheckProviderName()
		if money, _ := bulkhead.ParseMoney(want); got[name] != money.String() {
			t.Errorf("%s costs %q per token, want %s", name, got[name], want)
		}
	}
}

func TestWorkerGetsFreeAndCatalogPricesWithoutAPriceBook(t *testing.T) {
	policy := &manifest.Policy{Check: &manifest.ExternalCheck{Provider: "local", Model: "guard"}}
	prices := newManagerFixture(t, Config{},
		manifest.Object{Ref: ref(manifest.KindProvider, "", "cloud"), Spec: &manifest.Provider{Preset: "openai", Models: []string{"gpt-5"}}},
		manifest.Object{Ref: ref(manifest.KindProvider, "", "local"), Spec: &manifest.Provider{Adapter: "echo", Free: true, Models: []string{"m"}}},
		manifest.Object{Ref: ref(manifest.KindPolicy, "", "house"), Spec: policy},
	).tenantConfig().Prices

	sources := map[string]string{}
	for _, price := range prices.Entries {
		sources[price.Provider+"/"+price.Model], _, _ = strings.Cut(price.PriceBook, "@")
	}
	guardrail := control.Policy{Name: "house"}.CheckProviderName()
	for model, want := range map[string]string{"cloud/gpt-5": "catalog", "local/": "free", guardrail + "/": "free"} {
		if sources[model] != want {
			t.Errorf("the price of %s comes from %q, want %q", model, sources[model], want)
		}
	}
	if prices.Currency != "USD" {
		t.Errorf("currency = %q, want USD", prices.Currency)
	}
}

func TestContextWindowInTenantRouteIsUntrustedOnlyIfPlatformPricesTheProvider(t *testing.T) {
	route := func(owner bulkhead.TenantID, name, provider string) manifest.Object {
		spec := &manifest.Route{Targets: []manifest.Target{{Provider: provider, Model: "m", Context: 1}}}
		return manifest.Object{Ref: ref(manifest.KindRoute, owner, name), Spec: spec}
	}
	book := &manifest.PriceBook{Currency: "USD", Prices: []manifest.Price{{Provider: "priced", Model: "m", Per: 1, Input: "1", Output: "1"}}}
	config := newManagerFixture(t, Config{},
		manifest.Object{Ref: ref(manifest.KindProvider, "", "shared"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{Ref: ref(manifest.KindProvider, "acme", "own"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{Ref: ref(manifest.KindProvider, "acme", "priced"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{Ref: ref(manifest.KindPriceBook, "", "default"), Spec: book},
		route("", "of-platform", "shared"), route("acme", "to-shared", "shared"),
		route("acme", "to-own", "own"), route("acme", "to-priced", "priced"),
	).tenantConfig()

	if want := map[string]bool{"to-shared": true, "to-priced": true}; !maps.Equal(config.UntrustedContext, want) {
		t.Errorf("routes with an untrusted context window = %v, want %v", config.UntrustedContext, want)
	}
}

// The catalog gives this model 200,000 tokens, but also has a price for longer prompts.
func TestContextWindowFromTheCatalogDoesNotLimitReportedUsage(t *testing.T) {
	const model = "claude-sonnet-4-5"
	route := func(name string, window int64) manifest.Object {
		spec := &manifest.Route{Targets: []manifest.Target{{Provider: "cloud", Model: model, Context: window}}}
		return manifest.Object{Ref: ref(manifest.KindRoute, "", name), Spec: spec}
	}
	config := newManagerFixture(t, Config{},
		manifest.Object{Ref: ref(manifest.KindProvider, "", "cloud"), Spec: &manifest.Provider{Preset: "anthropic", Models: []string{model}}},
		route("unstated", 0), route("stated", 1_000_001),
	).tenantConfig()

	if want := map[string]bool{model: true, "unstated": true}; !maps.Equal(config.UntrustedContext, want) {
		t.Errorf("routes with an untrusted context window = %v, want %v", config.UntrustedContext, want)
	}
}
