package pricing

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Plan describes how a change of the desired state affects prices. It is not safe for concurrent use.
type Plan struct {
	before, after *Resolver
	changed       []manifest.Ref
	now           time.Time
	uses          []modelUse // the callable models after the change
	lost          modelSets  // callable models that lose their price
}

// modelSets holds a set of model names for each provider.
type modelSets map[manifest.Ref]map[string]bool

func (s modelSets) add(provider manifest.Ref, model string) {
	if s[provider] == nil {
		s[provider] = map[string]bool{}
	}
	s[provider][model] = true
}

// describe returns one message for each provider, in sorted order. message gets the provider's sorted models.
func (s modelSets) describe(message func(provider manifest.Ref, models []string) string) []string {
	var messages []string
	for _, provider := range slices.SortedFunc(maps.Keys(s), manifest.CompareRefs) {
		messages = append(messages, message(provider, slices.Sorted(maps.Keys(s[provider]))))
	}
	return messages
}

// NewPlan compares the prices in two views. changed lists the objects that were created, updated or deleted between them.
func NewPlan(before, after *state.View, changed []manifest.Ref, now time.Time) *Plan {
	p := &Plan{before: NewResolver(before), after: NewResolver(after), changed: changed, now: now, lost: modelSets{}}
	p.uses = p.after.modelUses()

	// Only these kinds determine prices, and a tenant's objects affect only that tenant's providers.
	affected := map[bulkhead.TenantID]bool{}
	for _, ref := range changed {
		if ref.Kind == manifest.KindPriceBook || ref.Kind == manifest.KindProvider || ref.Kind == manifest.KindModel {
			affected[ref.Tenant] = true
		}
	}
	compared := modelSets{}
	for i := range p.uses {
		use := &p.uses[i]
		isAffected := affected[platform] || affected[use.provider.Tenant]
		if isAffected && p.before.exists(use.provider) {
			p.findLostPrices(use, compared)
		}
	}
	return p
}

// findLostPrices records the models that use reaches and that lose their price, now or at a later time. It skips the models
// in compared and adds the others, because a comparison is expensive and any number of routes can reach the same model.
func (p *Plan) findLostPrices(use *modelUse, compared modelSets) {
	before, after := p.before.Prices(use.provider), p.after.Prices(use.provider)

	// If use has a wildcard, use.model stands for the models without an entry, which only a free provider prices.
	models := []string{use.model}
	if use.wildcard {
		for model := range before {
			if model != control.AnyModel && use.matches(model) {
				models = append(models, model)
			}
		}
	}

	isCurrentOrFuture := func(price control.Price) bool { return validUntil(price) > p.now.UnixMilli() }
	for _, model := range models {
		if compared[use.provider][model] {
			continue
		}
		compared.add(use.provider, model)

		oldPrices := slices.Concat(before[model], before[control.AnyModel])
		newPrices := slices.Concat(after[model], after[control.AnyModel])
		if slices.ContainsFunc(uncovered(oldPrices, newPrices), isCurrentOrFuture) {
			p.lost.add(use.provider, model)
		}
	}
}

// LostPrices returns an identifier for each provider whose callable models lose a price. It names all such models, so
// that a confirmation can be bound to them.
func (p *Plan) LostPrices() []string {
	return p.lost.describe(func(provider manifest.Ref, models []string) string {
		return fmt.Sprintf("%s %q", provider, models)
	})
}

// Effects describes, for a human reader, the callable models that lose their price.
func (p *Plan) Effects() []string {
	return p.lost.describe(func(provider manifest.Ref, models []string) string {
		return fmt.Sprintf("removes prices that are in use from %s (%s): requests under a budget will be rejected, "+
			"and other requests will not be billed", provider, listModels(models))
	})
}

// providerModel identifies a model in a price book.
type providerModel struct{ provider, model string }

// Changes returns a change for each model whose prices differ in a created, updated or deleted price book. Token
// prices are quoted per million tokens. Within a price book, removals come first, so that truncation does not hide them.
func (p *Plan) Changes() []manifest.Change {
	var all []manifest.Change
	for _, book := range p.changed {
		if book.Kind != manifest.KindPriceBook {
			continue
		}
		oldPrices, newPrices := describePriceBook(p.before.view, book), describePriceBook(p.after.view, book)
		models := maps.Clone(oldPrices)
		maps.Copy(models, newPrices)

		var removals, others []manifest.Change
		for _, model := range slices.SortedFunc(maps.Keys(models), compareProviderModels) {
			change := manifest.Change{
				Ref:   book,
				Field: manifest.PriceField(model.provider, model.model),
				Old:   joinDifference(oldPrices[model], newPrices[model]),
				New:   joinDifference(newPrices[model], oldPrices[model]),
			}
			switch {
			case len(newPrices[model]) == 0:
				change.Note = "removed" + p.describeFallback(book, model)
				removals = append(removals, change)
			case len(oldPrices[model]) == 0:
				change.Note = "added" + p.describeOverride(book, model)
				others = append(others, change)
			case change.Old != change.New:
				change.Note = "changed" + p.describeOverride(book, model)
				others = append(others, change)
			}
		}
		all = append(all, manifest.TruncateChanges(append(removals, others...))...)
	}
	return all
}

// describeFallback says which price applies after a model has been removed from a price book. It returns "" if the
// book's owner has no such provider.
func (p *Plan) describeFallback(book manifest.Ref, model providerModel) string {
	provider := p.after.FindProvider(book.Tenant, model.provider)
	if provider.Tenant != book.Tenant || !p.after.exists(provider) {
		return ""
	}
	price := p.after.Prices(provider).Standard(model.model, p.now)
	if price == nil {
		return ", leaves the model without a price"
	}
	return ", falls back to " + describeSource(price)
}

// describeOverride says which other source a model's price in a price book displaces, or which source applies instead of
// it. It returns "" if there is neither.
func (p *Plan) describeOverride(book manifest.Ref, model providerModel) string {
	provider := p.after.FindProvider(book.Tenant, model.provider)
	if provider.Tenant != book.Tenant {
		return ""
	}
	oldPrice := p.before.Prices(provider).Standard(model.model, p.now)
	newPrice := p.after.Prices(provider).Standard(model.model, p.now)
	bookName, _, _ := strings.Cut(state.PriceBookLabel(book, 0), "@")

	switch {
	case newPrice == nil:
		return ""
	case sourceName(newPrice) != bookName:
		return ", but the current price comes from " + describeSource(newPrice)
	case oldPrice == nil || sourceName(oldPrice) == bookName:
		return ""
	case hasCacheDiscount(oldPrice) && !hasCacheDiscount(newPrice):
		return ", overrides " + describeSource(oldPrice) + " including its discount for cached tokens"
	default:
		return ", overrides " + describeSource(oldPrice)
	}
}

func hasCacheDiscount(price *control.Price) bool {
	return price.Rates[bulkhead.ClassCacheRead] < price.Rates[bulkhead.ClassInput]
}

// describePriceBook returns the entries of a price book as text, by model. It is empty if view has no such book.
func describePriceBook(view *state.View, ref manifest.Ref) map[providerModel][]string {
	entries := map[providerModel][]string{}
	object, _, ok := view.Object(ref)
	if !ok {
		return entries
	}
	for _, price := range object.Spec.(*manifest.PriceBook).Prices {
		model := providerModel{price.Provider, price.Model}
		entries[model] = append(entries[model], describePrice(&price))
	}
	return entries
}

// joinDifference joins the elements of entries that others does not contain.
func joinDifference(entries, others []string) string {
	missing := slices.DeleteFunc(slices.Clone(entries), func(entry string) bool { return slices.Contains(others, entry) })
	return strings.Join(missing, " | ")
}

func compareProviderModels(a, b providerModel) int {
	return cmp.Or(cmp.Compare(a.provider, b.provider), cmp.Compare(a.model, b.model))
}
