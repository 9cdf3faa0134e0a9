package admin

import (
	"reflect"
	"slices"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
)

// checkPlatformPricesAreNotEvaded returns an error if a tenant's object changes how an existing provider of the tenant is
// priced although the platform's price books have prices for that provider.
//
// The platform's prices take precedence anyway, but only for the model names that they list. Many servers accept several
// names for one model, so a tenant could otherwise give another name a lower price.
func checkPlatformPricesAreNotEvaded(view *state.View, object manifest.Object) error {
	names := repricedProviders(object.Name, storedSpec(view, object.Ref), object.Spec)
	if len(names) == 0 {
		return nil
	}

	resolver := pricing.NewResolver(view)
	for _, name := range names {
		provider := resolver.FindProvider(object.Tenant, name)
		if provider.Tenant != "" && resolver.IsPricedByPlatform(provider) {
			return authz.Deny("the platform sets the prices of %s, so only a platform administrator may change its prices, "+
				"free or preset", provider)
		}
	}
	return nil
}

// repricedProviders returns the names of the providers whose prices can change if desired replaces stored. name is the
// name of the object, and stored is nil if the object is new.
func repricedProviders(name string, stored, desired manifest.Spec) []string {
	if book, ok := desired.(*manifest.PriceBook); ok {
		oldPrices := pricesByProvider(stored)
		var names []string
		for provider, prices := range pricesByProvider(book) {
			if !reflect.DeepEqual(prices, oldPrices[provider]) {
				names = append(names, provider)
			}
		}
		slices.Sort(names)
		return names
	}

	oldPreset, wasFree := pricing.Defaults(stored)
	newPreset, isFree := pricing.Defaults(desired)
	becomesFree := isFree && !wasFree
	if becomesFree || newPreset != oldPreset {
		return []string{name}
	}
	return nil
}

// pricesByProvider returns the entries of spec by provider name, or nothing if spec is not a price book.
func pricesByProvider(spec manifest.Spec) map[string][]manifest.Price {
	prices := map[string][]manifest.Price{}
	if book, ok := spec.(*manifest.PriceBook); ok {
		for _, price := range book.Prices {
			prices[price.Provider] = append(prices[price.Provider], price)
		}
	}
	return prices
}
