package pricing

import (
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
)

// Warnings returns the problems with prices after the change, at most two for each provider and one for each price book:
//
//   - a callable model has no price although a budget applies. The models of a preset count only if they lose their price,
//     because the catalog does not price all of them;
//   - the catalog or a price book does not apply because of its currency.
//
// It examines the objects for which selected returns true, and the models that lose their price.
func (p *Plan) Warnings(selected func(manifest.Ref) bool) []string {
	budgets := ownersOfBudgets(p.after.view)
	unpriced, pricedInOtherCurrency := modelSets{}, modelSets{}
	for _, use := range p.uses {
		isLost := p.lost[use.provider][use.model]
		isRelevant := isLost || selected(use.referrer)
		if !isRelevant || use.wildcard {
			continue
		}
		if price := p.after.Prices(use.provider).Standard(use.model, p.now); price != nil {
			continue
		}

		preset, _ := p.after.defaults(use.provider)
		catalogModel, _ := providers.FindModel(preset, use.model)
		needsPrice := isLost || !use.implied
		switch {
		case len(catalogModel.Prices) > 0 && p.after.currency != CatalogCurrency:
			pricedInOtherCurrency.add(use.provider, use.model)
		case needsPrice && budgetApplies(budgets, &use):
			unpriced.add(use.provider, use.model)
		}
	}

	return slices.Concat(
		p.priceBookCurrencyWarnings(selected),
		pricedInOtherCurrency.describe(func(provider manifest.Ref, models []string) string {
			return fmt.Sprintf(`%s: no price for %s, because the catalog is in %s and the billing currency is %s; `+
				`set prices with "bulkhead prices set"`, provider, listModels(models), CatalogCurrency, p.after.currency)
		}),
		unpriced.describe(func(provider manifest.Ref, models []string) string {
			return fmt.Sprintf(`%s: no price for %s, so requests under a budget are rejected; `+
				`set prices with "bulkhead prices set", or "free: true" for a self-hosted provider`, provider, listModels(models))
		}),
	)
}

// priceBookCurrencyWarnings returns a warning for each price book that is not in the billing currency, if it is
// selected or the billing currency changes.
func (p *Plan) priceBookCurrencyWarnings(selected func(manifest.Ref) bool) []string {
	var warnings []string
	for _, object := range p.after.view.Objects(manifest.KindPriceBook) {
		currency := object.Spec.(*manifest.PriceBook).Currency
		isRelevant := selected(object.Ref) || p.before.currency != p.after.currency
		if isRelevant && currency != p.after.currency {
			warnings = append(warnings, fmt.Sprintf("%s: has no effect, because it is in %s and the billing currency is %s",
				object.Ref, currency, p.after.currency))
		}
	}
	return warnings
}

// budgetApplies reports whether a budget can apply to the requests of use. budgets is a result of ownersOfBudgets.
func budgetApplies(budgets map[bulkhead.TenantID]bool, use *modelUse) bool {
	switch {
	case budgets[platform]:
		return true
	case use.provider.Tenant != platform:
		return budgets[use.provider.Tenant]
	case use.referrer.Tenant != platform:
		return budgets[use.referrer.Tenant]
	default:
		return len(budgets) > 0
	}
}

// ownersOfBudgets returns the tenants in which some object sets a budget. It includes the platform if a platform policy
// sets one.
func ownersOfBudgets(view *state.View) map[bulkhead.TenantID]bool {
	owners := map[bulkhead.TenantID]bool{}
	record := func(owner bulkhead.TenantID, limits *manifest.Limits) {
		values := limits.Values()
		if values["daily.cost"] > 0 || values["monthly.cost"] > 0 {
			owners[owner] = true
		}
	}

	for _, object := range view.AllObjects() {
		switch spec := object.Spec.(type) {
		case *manifest.Tenant:
			record(bulkhead.TenantID(object.Name), spec.Limits)
		case *manifest.Project:
			record(object.Tenant, spec.Limits)
			for _, environment := range spec.Environments {
				record(object.Tenant, environment.Limits)
			}
		case *manifest.ServiceAccount:
			record(object.Tenant, spec.Limits)
		case *manifest.Policy:
			record(object.Tenant, spec.Limits)
		}
	}
	return owners
}
