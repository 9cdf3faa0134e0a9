package tenants

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// providerModel identifies a model of a provider.
type providerModel struct{ provider, model string }

// routes returns the routes by the model names that clients may use. A model that providers list without
// an explicit route goes to the first such provider by name, preferring the tenant's own providers.
func (b *configBuilder) routes() map[string]manifest.Route {
	visibleProviders := visibleObjects(b.view, manifest.KindProvider, b.tenant)
	providerNames := slices.Sorted(maps.Keys(visibleProviders))

	// Later entries overwrite earlier ones, so routes are added in ascending order of precedence.
	routes := map[string]manifest.Route{}
	for _, owner := range []bulkhead.TenantID{platformTenantID, b.tenant} {
		for _, name := range slices.Backward(providerNames) {
			if visibleProviders[name].Tenant != owner {
				continue
			}
			for _, model := range providers.OfferedModels(visibleProviders[name].Spec.(*manifest.Provider)) {
				routes[model] = manifest.Route{Targets: []manifest.Target{{Provider: name, Model: model}}}
			}
		}
	}
	for name, object := range visibleObjects(b.view, manifest.KindRoute, b.tenant) {
		route := *object.Spec.(*manifest.Route)
		// Copied, because the loop below must not modify the shared original.
		route.Targets = slices.Clone(route.Targets)
		routes[name] = route
	}

	for _, route := range routes {
		for i, target := range route.Targets {
			if provider, ok := visibleProviders[target.Provider]; ok {
				route.Targets[i] = providers.WithModelDefaults(provider.Spec.(*manifest.Provider), target)
			}
		}
	}
	return routes
}

// routedProviders returns the providers that a route reaches. It leaves out all others, so that the
// worker gets no credential that it does not need.
func (b *configBuilder) routedProviders(routes map[string]manifest.Route) []control.Provider {
	routed := map[string]bool{}
	for _, route := range routes {
		for _, target := range route.Targets {
			routed[target.Provider] = true
		}
	}

	visibleProviders := visibleObjects(b.view, manifest.KindProvider, b.tenant)
	hostedModels := visibleObjects(b.view, manifest.KindModel, b.tenant)
	var list []control.Provider
	for _, name := range slices.Sorted(maps.Keys(routed)) {
		if model, ok := hostedModels[name]; ok {
			list = append(list, hostedModelProvider(model))
			b.egressAllowlist[name] = egress.Target{Hosted: true}
		} else if provider, ok := visibleProviders[name]; ok {
			list = b.appendProvider(list, name, provider)
		} else {
			b.addProblem("provider %s: is in a route but does not exist", name)
		}
	}
	return list
}

// guardrailProviders returns the providers of the external guardrail services that the policies call. Each is
// looked up as seen by the policy's owner, so that a tenant cannot replace the provider of a platform policy.
func (b *configBuilder) guardrailProviders(policies []control.Policy) []control.Provider {
	var list []control.Provider
	for _, policy := range policies {
		if policy.Spec.Check == nil {
			continue
		}
		if provider, ok := visibleObjects(b.view, manifest.KindProvider, policy.Tenant)[policy.Spec.Check.Provider]; ok {
			list = b.appendProvider(list, policy.CheckProviderName(), provider)
		}
	}
	return list
}

// appendProvider appends a provider to list under the given name, and adds its host and its token
// endpoints to the egress allowlist. If the provider cannot be used, it records a problem instead.
func (b *configBuilder) appendProvider(list []control.Provider, name string, object manifest.Object) []control.Provider {
	provider, target, err := b.resolveProvider(object)
	if err != nil {
		b.addProblem("provider %s: %w", name, err)
		return list
	}
	provider.Name = name
	b.egressAllowlist[name] = target

	for i, credential := range provider.Credentials {
		tokenTarget, err := egress.ParseTarget(credential.TokenURL)
		if err != nil || credential.TokenURL == "" {
			continue
		}
		// An administrator has allowed a private address only for the provider's own host.
		sameHost := tokenTarget.Host == target.Host && tokenTarget.Port == target.Port
		tokenTarget.AllowPrivate = target.AllowPrivate && sameHost
		tokenTarget.Proxy = target.Proxy
		b.egressAllowlist[control.TokenHost(name, i)] = tokenTarget
	}
	return append(list, provider)
}

// resolveProvider converts a Provider object to its form for the worker, with decrypted credentials, and
// returns its egress target.
func (b *configBuilder) resolveProvider(object manifest.Object) (control.Provider, egress.Target, error) {
	spec := providers.Effective(object.Spec.(*manifest.Provider))
	target, err := egress.ParseTarget(spec.BaseURL)
	if err != nil {
		return control.Provider{}, target, err
	}

	provider := control.Provider{
		Name:       object.Name,
		Tenant:     object.Tenant,
		Adapter:    spec.Adapter,
		Plugin:     spec.Plugin,
		BaseURL:    spec.BaseURL,
		Private:    spec.AllowPrivate,
		SelfHosted: spec.SelfHosted(),
		Options:    spec.Options,
		CA:         spec.CA,
		ServerName: spec.ServerName,
	}
	if spec.Timeout != "" {
		provider.Timeout, err = time.ParseDuration(spec.Timeout)
		if err != nil {
			return provider, target, fmt.Errorf("timeout: %w", err)
		}
	}
	if err := b.resolvePlugin(&provider); err != nil {
		return provider, target, err
	}
	if spec.Credential != nil {
		secret, err := b.openCredential(object.Tenant, object.Name, spec.Credential.Sealed)
		if err != nil {
			return provider, target, err
		}
		provider.Credentials, err = control.ParseCredentials(spec.Auth, string(secret))
		if err != nil {
			return provider, target, err
		}
	}

	target.AllowPrivate = spec.AllowPrivate
	target.Proxy = spec.Proxy
	target.Plugin = provider.Plugin
	target.Adapter = provider.Adapter
	target.Digest = provider.Digest
	return provider, target, nil
}

// resolvePlugin decides whether the provider's adapter runs as a plugin process, and if so sets the
// digest of the plugin's binary.
func (b *configBuilder) resolvePlugin(provider *control.Provider) error {
	if !provider.Plugin && manifest.LinkedIn(provider.Adapter) {
		return nil
	}
	plugin, _, ok := b.view.Object(manifest.Ref{Kind: manifest.KindPlugin, Name: provider.Adapter})
	if !ok {
		return fmt.Errorf("no plugin %s is registered", provider.Adapter)
	}
	provider.Plugin = true
	provider.Digest = plugin.Spec.(*manifest.Plugin).SHA256
	return nil
}

// hostedModelProvider returns the provider through which a hosted model is called. Its adapter requests
// only completions and embeddings, because a model server's other endpoints can control the server.
func hostedModelProvider(model manifest.Object) control.Provider {
	return control.Provider{
		Name:       model.Name,
		Tenant:     model.Tenant,
		Adapter:    "openai",
		BaseURL:    "http://model.internal/v1",
		Private:    true,
		SelfHosted: true,
		Hosted:     true,
		ColdStart:  model.Spec.(*manifest.Model).ColdStart(),
		Options:    map[string]string{"responses": "off"},
	}
}

// prices returns the prices of the given providers' models. The tenant's price book takes precedence over
// the platform's; see priceListAppliesToProvider. A price that does not parse is left out, so that its model counts
// as unpriced and never as free.
func (b *configBuilder) prices(routed []control.Provider) control.Prices {
	var prices control.Prices
	pricedBy := map[providerModel]bulkhead.TenantID{} // owner of the price book that prices each model
	for _, owner := range []bulkhead.TenantID{b.tenant, platformTenantID} {
		object, meta, ok := b.view.Object(manifest.Ref{Kind: manifest.KindPriceBook, Tenant: owner, Name: manifest.DefaultPriceBook})
		if !ok {
			continue
		}
		priceBook := object.Spec.(*manifest.PriceBook)
		prices.Version = state.PriceBookLabel(object.Ref, meta.Generation)
		prices.Currency = priceBook.Currency
		linesPerModel := map[providerModel]int{}
		for _, price := range priceBook.Prices {
			linesPerModel[providerModel{price.Provider, price.Model}]++
		}

		for i, price := range priceBook.Prices {
			model := providerModel{price.Provider, price.Model}
			previousOwner, priced := pricedBy[model]
			overridden := priced && previousOwner != owner
			if overridden || !b.priceListAppliesToProvider(owner, price.Provider, routed) {
				continue
			}
			pricedBy[model] = owner

			entry, err := control.NewPrice(&price)
			if err != nil {
				b.addProblem("price book %s: %w", object.Ref, err)
				continue
			}
			entry.PriceBook = prices.Version
			if linesPerModel[model] > 1 {
				// Append the entry's position, so that a usage receipt identifies the exact price.
				entry.PriceBook += "#" + strconv.Itoa(i+1)
			}
			prices.Entries = append(prices.Entries, entry)
		}
	}
	return prices
}

// priceListAppliesToProvider reports whether the price book of owner applies to the named provider among routed. A
// price book covers its owner's providers. The platform's also covers a tenant's provider, unless the
// platform has a provider of the same name, for which its prices are meant.
func (b *configBuilder) priceListAppliesToProvider(owner bulkhead.TenantID, name string, routed []control.Provider) bool {
	index := slices.IndexFunc(routed, func(provider control.Provider) bool { return provider.Name == name })
	if index < 0 {
		return false
	}
	if routed[index].Tenant == owner {
		return true
	}
	_, _, platformHasProvider := b.view.Object(manifest.Ref{Kind: manifest.KindProvider, Name: name})
	return owner == platformTenantID && !platformHasProvider
}

// guardrailPrices returns the prices of the external guardrail services that the policies call, under the
// names that their providers have in guardrailProviders. A platform provider is priced only by the platform's
// price book, even if the tenant has a provider of the same name.
func (b *configBuilder) guardrailPrices(policies []control.Policy, checkProviders []control.Provider) []control.Price {
	var prices []control.Price
	for _, policy := range policies {
		if policy.Spec.Check == nil {
			continue
		}
		i := slices.IndexFunc(checkProviders, func(p control.Provider) bool { return p.Name == policy.CheckProviderName() })
		if i < 0 {
			continue
		}
		original := control.Provider{Name: policy.Spec.Check.Provider, Tenant: checkProviders[i].Tenant}
		for _, price := range b.prices([]control.Provider{original}).Entries {
			if price.Model == policy.Spec.Check.ModelName() {
				price.Provider = checkProviders[i].Name
				prices = append(prices, price)
			}
		}
	}
	return prices
}
