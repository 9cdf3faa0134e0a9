package pricing

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// platform is the tenant ID of objects that belong to no tenant.
const platform bulkhead.TenantID = ""

// Resolver computes the effective prices in one view of the cluster state. It caches its results and is not safe for
// concurrent use.
type Resolver struct {
	view     *state.View
	currency string
	sources  map[bulkhead.TenantID][]*source
	tables   map[manifest.Ref]Table
}

// NewResolver returns a resolver for view.
func NewResolver(view *state.View) *Resolver {
	return &Resolver{
		view:     view,
		currency: manifest.BillingCurrency(view.ObjectsOf(manifest.KindPriceBook, platform)),
		sources:  map[bulkhead.TenantID][]*source{},
		tables:   map[manifest.Ref]Table{},
	}
}

// Currency returns the currency of all effective prices; see manifest.BillingCurrency. Price books in another
// currency do not apply, and neither does the catalog.
func (r *Resolver) Currency() string { return r.currency }

// FindProvider returns the Provider or hosted Model that a name stands for in the routes of a tenant. If the tenant has
// none of that name, the result refers to the platform's Provider, which may not exist.
func (r *Resolver) FindProvider(tenant bulkhead.TenantID, name string) manifest.Ref {
	for _, kind := range []manifest.Kind{manifest.KindModel, manifest.KindProvider} {
		if ref := (manifest.Ref{Kind: kind, Tenant: tenant, Name: name}); r.exists(ref) {
			return ref
		}
	}
	return manifest.Ref{Kind: manifest.KindProvider, Name: name}
}

// Prices returns the effective prices of a Provider or hosted Model. The caller must not modify them.
func (r *Resolver) Prices(provider manifest.Ref) Table {
	if table, ok := r.tables[provider]; ok {
		return table
	}

	table := Table{}
	for _, owner := range r.priceBookOwners(provider) {
		for _, source := range r.priceBooks(owner) {
			table.fillFrom(source.table(provider.Name))
		}
	}

	preset, free := r.defaults(provider)
	switch {
	case free:
		table[control.AnyModel] = control.PriceSchedule{{Model: control.AnyModel, PriceBook: manifest.FreePriceBook}}
	case preset != "" && r.currency == CatalogCurrency:
		table.fillFrom(catalogSource().table(preset))
	}

	for _, schedule := range table {
		for i := range schedule {
			schedule[i].Provider = provider.Name
		}
	}
	r.tables[provider] = table
	return table
}

// IsPricedByPlatform reports whether a provider belongs to the platform or has prices in the platform's price books.
func (r *Resolver) IsPricedByPlatform(provider manifest.Ref) bool {
	if provider.Tenant == platform {
		return true
	}
	if r.hidesPlatformProvider(provider) {
		return false
	}
	for _, source := range r.priceBooks(platform) {
		if len(source.positions[provider.Name]) > 0 {
			return true
		}
	}
	return false
}

// priceBookOwners returns the owners of the price books that apply to a provider, in order of precedence.
func (r *Resolver) priceBookOwners(provider manifest.Ref) []bulkhead.TenantID {
	switch {
	case provider.Tenant == platform:
		return []bulkhead.TenantID{platform}
	case r.hidesPlatformProvider(provider):
		// The platform's prices under this name are meant for its own provider.
		return []bulkhead.TenantID{provider.Tenant}
	default:
		return []bulkhead.TenantID{platform, provider.Tenant}
	}
}

// hidesPlatformProvider reports whether the platform has a provider with the same name as a tenant's provider.
func (r *Resolver) hidesPlatformProvider(provider manifest.Ref) bool {
	return r.exists(manifest.Ref{Kind: manifest.KindProvider, Name: provider.Name})
}

// priceBooks returns the price books of owner that are in the billing currency, in order of precedence.
func (r *Resolver) priceBooks(owner bulkhead.TenantID) []*source {
	if sources, ok := r.sources[owner]; ok {
		return sources
	}

	var sources []*source
	for _, object := range manifest.PriceBooksByPrecedence(r.view.ObjectsOf(manifest.KindPriceBook, owner)) {
		if book := object.Spec.(*manifest.PriceBook); book.Currency == r.currency {
			_, meta, _ := r.view.Object(object.Ref)
			sources = append(sources, newSource(state.PriceBookLabel(object.Ref, meta.Generation), book))
		}
	}
	r.sources[owner] = sources
	return sources
}

// defaults returns the result of Defaults for a stored provider.
func (r *Resolver) defaults(provider manifest.Ref) (preset string, free bool) {
	object, _, _ := r.view.Object(provider)
	return Defaults(object.Spec)
}

// Defaults returns the settings of a Provider or hosted Model that price the models for which no price book has an entry.
// It returns zero values for any other spec.
func Defaults(spec manifest.Spec) (preset string, free bool) {
	switch spec := spec.(type) {
	case *manifest.Provider:
		return spec.Preset, spec.Free
	case *manifest.Model:
		return "", spec.Free
	}
	return "", false
}

func (r *Resolver) exists(ref manifest.Ref) bool {
	_, _, ok := r.view.Object(ref)
	return ok
}
