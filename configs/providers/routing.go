package providers

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// maxWildcardModels limits the names that WildcardModels examines, because a tenant can create many wildcard routes
// to the same large catalog.
const maxWildcardModels = 2048

// Routing holds the providers that one tenant can use and the model names that lead to them.
type Routing struct {
	// Providers holds the Provider objects by name. A provider of the tenant hides the platform's of the same name.
	Providers map[string]manifest.Object
	// Routes holds the routes by the model name or wildcard pattern that clients use, including one route for each
	// model that a provider offers by itself. Their targets have the catalog's defaults.
	Routes map[string]manifest.Route
}

// ObjectLister lists stored objects.
type ObjectLister interface {
	// ObjectsOf returns the objects of a kind that belong to a tenant, or to the platform if tenant is empty.
	ObjectsOf(kind manifest.Kind, tenant bulkhead.TenantID) []manifest.Object
}

// RoutingOf returns the routing of a tenant, or that of the platform alone if tenant is empty.
func RoutingOf(stored ObjectLister, tenant bulkhead.TenantID) Routing {
	var objects []manifest.Object
	for _, owner := range slices.Compact([]bulkhead.TenantID{"", tenant}) {
		objects = append(objects, stored.ObjectsOf(manifest.KindProvider, owner)...)
		objects = append(objects, stored.ObjectsOf(manifest.KindRoute, owner)...)
	}
	return NewRouting(objects)
}

// NewRouting returns the routing that results from the objects of the platform and at most one tenant, in any order.
// It ignores objects other than providers and routes.
//
// A model name leads to the first of these:
//
//  1. the route of that name, preferring the tenant's;
//  2. a provider of the tenant, and then one of the platform; see compareProviders for the order among them;
//  3. the longest wildcard route that matches.
//
// A model that is offered only by a preset yields to wildcard routes, so that adding a provider or upgrading the
// catalog never takes requests away from a route.
func NewRouting(objects []manifest.Object) Routing {
	r := Routing{Providers: map[string]manifest.Object{}, Routes: map[string]manifest.Route{}}
	for _, o := range objects {
		switch spec := o.Spec.(type) {
		case *manifest.Provider:
			if _, exists := r.Providers[o.Name]; !exists || o.Tenant != "" {
				r.Providers[o.Name] = o
			}
		case *manifest.Route:
			if _, exists := r.Routes[o.Name]; !exists || o.Tenant != "" {
				r.Routes[o.Name] = *spec
			}
		}
	}

	for _, o := range slices.SortedFunc(maps.Values(r.Providers), compareProviders) {
		r.addOfferedModels(o.Name, o.Spec.(*manifest.Provider))
	}
	for name, route := range r.Routes {
		r.Routes[name] = r.withModelDefaults(route)
	}
	return r
}

// compareProviders orders providers by their precedence for a model that several of them offer. The tenant's come
// before the platform's. Then a provider that lists its models comes before one that offers a preset's, a preset with
// deployments comes last, and the name decides the rest.
func compareProviders(a, b manifest.Object) int {
	rank := func(o manifest.Object) int {
		p := o.Spec.(*manifest.Provider)
		switch {
		case !p.OffersPresetModels():
			return 0
		case !presetsByName()[p.Preset].Deployments:
			return 1
		}
		return 2
	}
	// The platform's tenant ID is empty and therefore sorts last in descending order.
	return cmp.Or(cmp.Compare(b.Tenant, a.Tenant), cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
}

// addOfferedModels adds a route for each model that the named provider offers and that has no route yet.
func (r Routing) addOfferedModels(name string, p *manifest.Provider) {
	for _, model := range OfferedModels(p) {
		_, hasRoute := r.Routes[model]
		if !hasRoute && p.OffersPresetModels() {
			hasRoute = r.routeName(model) != ""
		}
		if !hasRoute {
			r.Routes[model] = manifest.Route{Targets: []manifest.Target{{Provider: name, Model: model}}}
		}
	}
}

// routeName returns the name of the route that serves a model, or "" if there is none.
func (r Routing) routeName(model string) string {
	if _, ok := r.Routes[model]; ok {
		return model
	}
	for length := len(model); length >= 0; length-- {
		if _, ok := r.Routes[model[:length]+"*"]; ok {
			return model[:length] + "*"
		}
	}
	return ""
}

// withModelDefaults returns a copy of route whose targets have the catalog's defaults.
func (r Routing) withModelDefaults(route manifest.Route) manifest.Route {
	route.Targets = slices.Clone(route.Targets)
	for i, target := range route.Targets {
		if provider, ok := r.Providers[target.Provider]; ok {
			route.Targets[i] = WithModelDefaults(provider.Spec.(*manifest.Provider), target)
		}
	}
	return route
}

// WildcardModels returns the model names that reach a known model through a wildcard route. Each has a copy of its
// route in which the wildcard is replaced. A model is known if its provider lists it or the catalog has it. The result
// has at most 2,048 names.
func (r Routing) WildcardModels() map[string]manifest.Route {
	models := map[string]manifest.Route{}
	examined := 0
	for _, pattern := range slices.Sorted(maps.Keys(r.Routes)) {
		prefix, isWildcard := strings.CutSuffix(pattern, "*")
		if !isWildcard {
			continue
		}
		for _, target := range r.Routes[pattern].Targets {
			for match := range r.wildcardMatches(target) {
				if examined == maxWildcardModels {
					return models
				}
				examined++
				if name := prefix + match; bulkhead.ValidModel(name) && r.routeName(name) == pattern {
					models[name] = r.withModelDefaults(replaceWildcard(r.Routes[pattern], match))
				}
			}
		}
	}
	return models
}

// wildcardMatches yields the texts that turn the wildcard in target's model into a known model of its provider.
func (r Routing) wildcardMatches(target manifest.Target) iter.Seq[string] {
	return func(yield func(string) bool) {
		before, after, isWildcard := strings.Cut(target.Model, "*")
		provider, ok := r.Providers[target.Provider].Spec.(*manifest.Provider)
		if !isWildcard || !ok {
			return
		}

		known := slices.Clone(provider.Models)
		for _, m := range KnownModels(provider.Preset) {
			known = append(known, m.Name)
		}
		for _, model := range known {
			rest, hasPrefix := strings.CutPrefix(model, before)
			match, hasSuffix := strings.CutSuffix(rest, after)
			if hasPrefix && hasSuffix && match != "" && !yield(match) {
				return
			}
		}
	}
}

// replaceWildcard returns a copy of route in which match replaces the wildcard in the model of each target.
func replaceWildcard(route manifest.Route, match string) manifest.Route {
	route.Targets = slices.Clone(route.Targets)
	for i := range route.Targets {
		route.Targets[i].Model = strings.Replace(route.Targets[i].Model, "*", match, 1)
	}
	return route
}
