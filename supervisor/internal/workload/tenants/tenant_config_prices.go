package tenants

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// prices returns the effective prices of the providers that routes reach, and of the guardrail services that the
// policies call.
func (b *configBuilder) prices(routed, checkProviders []control.Provider, policies []control.Policy) control.Prices {
	var prices control.Prices
	for _, provider := range routed {
		table := b.pricing.Prices(b.pricing.FindProvider(b.tenant, provider.Name))
		prices.Entries = append(prices.Entries, table.Entries()...)
	}
	prices.Entries = append(prices.Entries, b.guardrailPrices(policies, checkProviders)...)

	// Usage has no currency until something is priced, so that the first price book can choose any.
	if len(prices.Entries) > 0 || len(b.view.ObjectsOf(manifest.KindPriceBook, platformTenantID)) > 0 {
		prices.Currency = b.pricing.Currency()
	}
	return prices
}

// guardrailPrices returns the prices of the external guardrail services that the policies call, under the
// names that their providers have in checkProviders.
func (b *configBuilder) guardrailPrices(policies []control.Policy, checkProviders []control.Provider) []control.Price {
	var prices []control.Price
	for _, policy := range policies {
		check := policy.Spec.Check
		if check == nil {
			continue
		}
		i := slices.IndexFunc(checkProviders, func(p control.Provider) bool { return p.Name == policy.CheckProviderName() })
		if i < 0 {
			continue
		}

		table := b.pricing.Prices(manifest.Ref{Kind: manifest.KindProvider, Tenant: checkProviders[i].Tenant, Name: check.Provider})
		for _, price := range slices.Concat(table[check.ModelName()], table[control.AnyModel]) {
			price.Provider = checkProviders[i].Name
			prices = append(prices, price)
		}
	}
	return prices
}

// routesWithUntrustedContext returns the value of control.TenantConfig.UntrustedContext.
func (b *configBuilder) routesWithUntrustedContext(routing providers.Routing) map[string]bool {
	names := map[string]bool{}
	for _, object := range b.view.ObjectsOf(manifest.KindRoute, b.tenant) {
		for _, target := range object.Spec.(*manifest.Route).Targets {
			if target.Context > 0 && b.pricing.IsPricedByPlatform(b.pricing.FindProvider(b.tenant, target.Provider)) {
				names[object.Name] = true
			}
		}
	}

	for name, route := range routing.Routes {
		for _, target := range route.Targets {
			if hasCatalogContext(routing, target) {
				names[name] = true
			}
		}
	}
	return names
}

// hasCatalogContext reports whether the context window of target is the catalog's. A provider may accept longer prompts
// than that, as Anthropic does with a beta header.
func hasCatalogContext(routing providers.Routing, target manifest.Target) bool {
	provider, ok := routing.Providers[target.Provider].Spec.(*manifest.Provider)
	if !ok {
		return false
	}
	model, _ := providers.FindModel(provider.Preset, target.Model)
	return model.Context > 0 && target.Context == model.Context
}
