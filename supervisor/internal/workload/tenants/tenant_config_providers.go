package tenants

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// wildcardModels returns the context window of each known model behind a wildcard route.
func wildcardModels(routing providers.Routing) map[string]int64 {
	windows := map[string]int64{}
	for name, route := range routing.WildcardModels() {
		windows[name] = route.ContextWindow()
	}
	return windows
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
