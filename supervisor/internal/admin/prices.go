package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// authzResourceForPrices returns the resource to authorize for listing price books. If the requested version has the
// form TENANT/NAME, it also restricts the query to that tenant.
func authzResourceForPrices(ctx context.Context, query *wire.PricesQuery) (authz.Resource, error) {
	if tenant, _, ok := strings.Cut(query.Version, "/"); ok {
		query.Tenant = tenant
	}
	resource := authzResourceForList(ctx, query.Tenant, "price books")
	resource.After = query
	return resource, nil
}

func (h *billingHandlers) listPrices(ctx context.Context, query *wire.PricesQuery) (*response[[]wire.PriceBookVersion], error) {
	// The catalog holds public list prices, so every caller may read it.
	if query.Version == manifest.CatalogPriceBook || query.Version == pricing.CatalogVersion() {
		book := pricing.Catalog()
		version := wire.PriceBookVersion{Version: pricing.CatalogVersion(), Currency: book.Currency, Count: len(book.Prices), Spec: book}
		return respond([]wire.PriceBookVersion{version}), nil
	}

	versions := []wire.PriceBookVersion{}
	h.stateSnapshot().RangePriceBooks(func(book state.PriceBookVersion) bool {
		if !shouldListTenant(ctx, query.Tenant, book.Tenant) {
			return true
		}
		version := wire.PriceBookVersion{
			Version:  state.PriceBookLabel(book.Ref, book.Generation),
			Currency: book.Spec.Currency,
			Count:    len(book.Spec.Prices),
			From:     book.From,
			Until:    book.Until,
		}
		if query.Version == "" {
			versions = append(versions, version)
			return true
		}

		// Versions come newest first, so the first match of a price book name without "@VERSION" is the newest
		// version.
		name, _, _ := strings.Cut(version.Version, "@")
		if query.Version != version.Version && query.Version != name {
			return true
		}
		version.Spec = book.Spec
		versions = append(versions, version)
		return false
	})
	return respond(versions), nil
}

func (h *billingHandlers) authzResourceForEffectivePrices(ctx context.Context, query *wire.EffectivePricesQuery) (authz.Resource, error) {
	return h.authzResourceForListOrNotFound(ctx, query.Tenant, "prices")
}

// listEffectivePrices returns the current and future prices of the providers that the caller may see. With a tenant in the
// query, those include the platform's providers that the tenant can call.
func (h *billingHandlers) listEffectivePrices(
	ctx context.Context, query *wire.EffectivePricesQuery,
) (*response[wire.EffectivePrices], error) {
	resolver := pricing.NewResolver(h.stateSnapshot())
	tenant := bulkhead.TenantID(query.Tenant)
	caller := authz.CallerFrom(ctx)
	now := time.Now().UnixMilli()

	out := wire.EffectivePrices{Currency: resolver.Currency(), Prices: []wire.EffectivePrice{}}
	for _, provider := range resolver.Providers(tenant) {
		if !caller.CanSeeTenant(cmp.Or(tenant, provider.Tenant)) || !matchesFilter(query.Provider, provider.Name) {
			continue
		}
		for _, price := range resolver.Prices(provider).Entries() {
			hasExpired := price.Until != 0 && price.Until <= now
			matchesModel := query.Model == "" || price.Model == control.AnyModel || manifest.MatchesModel(query.Model, price.Model)
			if matchesModel && !hasExpired {
				out.Prices = append(out.Prices, newEffectivePrice(provider.Tenant, &price))
			}
		}
	}
	return respond(out), nil
}

// newEffectivePrice converts a price of a provider that belongs to owner.
func newEffectivePrice(owner bulkhead.TenantID, price *control.Price) wire.EffectivePrice {
	amounts := map[string]string{}
	for _, class := range pricing.StatedClasses(&price.Rates) {
		amounts[class.Name()] = pricing.Quote(class, price.Rates[class])
	}
	return wire.EffectivePrice{
		Tenant:   string(owner),
		Provider: price.Provider,
		Model:    cmp.Or(price.Model, "*"),
		Tier:     price.Tier,
		Above:    price.Above,
		From:     timeFromMillis(price.From),
		Until:    timeFromMillis(price.Until),
		Amounts:  amounts,
		Source:   price.PriceBook,
	}
}
