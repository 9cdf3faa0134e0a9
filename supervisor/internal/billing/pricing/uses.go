package pricing

import (
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
)

// modelUse records that an object makes a provider's model callable.
type modelUse struct {
	referrer manifest.Ref // a Provider that offers the model, a Route, or a Policy with a guardrail service
	provider manifest.Ref
	model    string
	wildcard bool // the first "*" in model stands for any text
	implied  bool // the use follows from a preset or a platform route, and no manifest names it
}

// matches reports whether the use reaches a model of its provider.
func (u *modelUse) matches(model string) bool {
	if !u.wildcard {
		return model == u.model
	}
	prefix, suffix, _ := strings.Cut(u.model, "*")
	rest, ok := strings.CutPrefix(model, prefix)
	return ok && strings.HasSuffix(rest, suffix)
}

// modelUses returns every way in which clients can reach a provider's model.
func (r *Resolver) modelUses() []modelUse {
	var uses []modelUse
	tenantProviders := map[string][]manifest.Ref{} // by name
	for _, provider := range r.allProviders() {
		if provider.Tenant != platform {
			tenantProviders[provider.Name] = append(tenantProviders[provider.Name], provider.Ref)
		}
		if spec, ok := provider.Spec.(*manifest.Provider); ok {
			for _, model := range providers.OfferedModels(spec) {
				use := modelUse{referrer: provider.Ref, provider: provider.Ref, model: model, implied: spec.OffersPresetModels()}
				uses = append(uses, use)
			}
		}
	}

	for _, route := range r.view.Objects(manifest.KindRoute) {
		for _, target := range route.Spec.(*manifest.Route).Targets {
			use := modelUse{referrer: route.Ref, provider: r.FindProvider(route.Tenant, target.Provider), model: target.Model}
			use.wildcard = strings.HasSuffix(route.Name, "*") && strings.Contains(target.Model, "*")
			uses = append(uses, use)
			if route.Tenant != platform {
				continue
			}
			// A tenant's provider takes the place of the platform's provider of the same name.
			for _, provider := range tenantProviders[target.Provider] {
				use.provider, use.implied = provider, true
				uses = append(uses, use)
			}
		}
	}

	for _, policy := range r.view.Objects(manifest.KindPolicy) {
		if check := policy.Spec.(*manifest.Policy).Check; check != nil {
			provider := r.FindProvider(policy.Tenant, check.Provider)
			uses = append(uses, modelUse{referrer: policy.Ref, provider: provider, model: check.ModelName()})
		}
	}
	return uses
}

// allProviders returns the providers and hosted models of the platform and of all tenants.
func (r *Resolver) allProviders() []manifest.Object {
	return slices.Concat(r.view.Objects(manifest.KindProvider), r.view.Objects(manifest.KindModel))
}

// Providers returns the providers and hosted models of a tenant, and the platform's providers whose models that tenant
// can call. If tenant is empty, it returns those of the platform and of all tenants.
func (r *Resolver) Providers(tenant bulkhead.TenantID) []manifest.Ref {
	callable := map[manifest.Ref]bool{}
	for _, use := range r.modelUses() {
		isVisible := use.referrer.Tenant == platform || use.referrer.Tenant == tenant
		if isVisible && use.provider == r.FindProvider(tenant, use.provider.Name) {
			callable[use.provider] = true
		}
	}

	var refs []manifest.Ref
	for _, provider := range r.allProviders() {
		if tenant == "" || provider.Tenant == tenant || callable[provider.Ref] {
			refs = append(refs, provider.Ref)
		}
	}
	return refs
}
